package importer

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config/charset"
)

func lines(o *Options)   { o.Format = Lines }
func objects(o *Options) { o.Format = Objects }

// Each input keeps the records that scripts rely on, and a note names the flag that reads it as
// meant. With the flag there is no note.
func TestDoubtfulInputsNameTheirFlag(t *testing.T) {
	const clean = `{"id":"1","name":"Ann"}`
	for _, c := range []struct {
		input, kept, flag string
		as, with          func(*Options)
	}{
		{"id, name\n1, \"Ann\"\n", `{"id":"1","name":" \"Ann\""}`, "--trim", nil, func(o *Options) { o.Trim = true }},
		{"id, name\n1 , Ann\n", `{"id":"1 ","name":" Ann"}`, "key, which are kept: --trim",
			func(o *Options) { o.KeyColumn = "name" }, func(o *Options) { o.Trim = true }},
		{"[\r\n {\r\n \"id\": \"1\", \"name\": \"Ann\"}\r\n]\r\n", "[\r", "--input objects", lines, objects},
		{"\n" + clean, "", "--skip-blank", lines, func(o *Options) { o.Format, o.SkipBlank = Lines, true }},
	} {
		if got, notes, err := preview(t, c.input, c.as); err != nil || valueOf(t, got[0]) != c.kept || !strings.Contains(notes, c.flag) {
			t.Errorf("%q: %q, %q, %v", c.input, got, notes, err)
		}
		if got, notes, err := preview(t, c.input, c.with); err != nil || valueOf(t, got[0]) != clean || notes != "" {
			t.Errorf("%q with %s: %q, %q, %v", c.input, c.flag, got, notes, err)
		}
	}
}

func TestADoubtfulHeaderStopsTheImport(t *testing.T) {
	for _, c := range []struct {
		input, flag string
		with        func(*Options)
	}{
		{"1,Ann\n2,Bob\n", "--columns", func(o *Options) { o.Columns = []string{"id", "name"} }},
		{"Orders,2026-12-30\nid,name\n1,Ann\n", "--header-line 2", func(o *Options) { o.HeaderLine = 2 }},
		{"Report,Orders\n\nid,name\n1,Ann\n", "--header-line 3", func(o *Options) { o.HeaderLine = 3 }},
	} {
		got, _, err := preview(t, c.input, nil)
		if len(got) > 0 || err == nil || !strings.Contains(err.Error(), c.flag) || !strings.Contains(err.Error(), "--header-line 1") {
			t.Errorf("%q: %q, %v", c.input, got, err)
		}
		if got, notes, err := preview(t, c.input, c.with); err != nil || valueOf(t, got[0]) != `{"id":"1","name":"Ann"}` || notes != "" {
			t.Errorf("%q with %s: %q, %q, %v", c.input, c.flag, got, notes, err)
		}
	}

	for _, valid := range []string{"id,name\r1,Ann\r2,Bob\r", "name,city\nAnn,York\nBob,York\n", "name,age\nAnn,\nBob,7\n", ",a\nx,b\ny,c\n"} {
		if got, notes, err := preview(t, valid, nil); len(got) != 2 || err != nil || notes != "" {
			t.Errorf("%q: %q, %q, %v", valid, got, notes, err)
		}
	}
}

func TestATableOfTextLosesNoRowSilently(t *testing.T) {
	for _, input := range []string{"Ann,York\nBob,Leeds\n", "ann,york\nbob,leeds\n", "DE,BER\nFR,PAR\n", "Ann\nBob\n", "Ann,York\n"} {
		if got, _, err := preview(t, input, nil); len(got) > 0 || err == nil || !strings.Contains(err.Error(), "--columns") {
			t.Errorf("%q: %q, %v", input, got, err)
		}
		if _, _, err := preview(t, input, func(o *Options) { o.HeaderLine = 1 }); err != nil {
			t.Errorf("%q with --header-line: %v", input, err)
		}
	}

	for _, header := range []string{"Name,City", "Vorname,Ort", "who,where", "WHO,WHERE", "Who_Is,Where"} {
		var notes []string
		w := &Reader{
			Options: Options{Format: CSV},
			Note:    func(text string) { notes = append(notes, text) },
			Send:    func(*kgo.Record) error { return nil },
		}
		err := w.ReadAll(pipe(header + "\nAnn,York\nBob,Leeds\n"))
		if err != nil || w.sent != 2 || len(notes) != 1 || !strings.HasPrefix(notes[0], headerNote+"1") {
			t.Errorf("%s: %d records, %q, %v", header, w.sent, notes, err)
		}
	}
}

func TestEncodings(t *testing.T) {
	for _, c := range [][3]string{{"windows-1252", "n\n\xe9\x80", "é€"},
		{"cp1250", "n\n\xa3\xf8", "Łř"}, {"Windows-1251", "n\n\xdf", "Я"},
		{"cp850", "n\n\x84", "ä"}, {"macroman", "n\r\x8a", "ä"},
		{"cp932", "n\n\x83\x7c", "ポ"}, {"utf-16le", "n\x00\n\x00\x41\x01", "Ł"}, {"cp1250", "\ufeffn\nŁ", "Ł"}} {
		if got, _, err := preview(t, c[1], func(o *Options) { o.Encoding, o.HeaderLine = c[0], 1 }); err != nil || valueOf(t, got[0]) != `{"n":"`+c[2]+`"}` {
			t.Errorf("%s: %q, %v", c[0], got, err)
		}
	}
	if _, _, err := preview(t, "name\na\n\x81\n", func(o *Options) { o.Encoding = "cp1250" }); err == nil ||
		!strings.Contains(err.Error(), "line 3 is not cp1250") {
		t.Error(err)
	}
	for _, name := range Encodings {
		if !charset.Known(name) {
			t.Errorf("%s is offered, and unknown", name)
		}
	}
}

func TestNoEncodingIsGuessed(t *testing.T) {
	for input, format := range map[string]string{
		"who,where\nZo\xeb,York\n": CSV, "a\x00,\x00b\x00": CSV, "{\"who\":\"Zo\xeb\"}": Objects,
	} {
		got, _, err := preview(t, input, func(o *Options) { o.Format = format })
		if len(got) > 0 || err == nil || !strings.Contains(err.Error(), "--encoding windows-1252") {
			t.Errorf("%q: %q, %v", input, got, err)
		}
	}

	for _, input := range []string{"Zo\xeb", "a\x00b\x00"} {
		got, notes, err := preview(t, input, lines)
		if len(got) != 1 || err != nil || !strings.Contains(notes, "--encoding windows-1252") {
			t.Errorf("the line %q: %q, %q, %v", input, got, notes, err)
		}
	}
}

func TestTimes(t *testing.T) {
	const ten = "2026-12-28T10:00:00Z"
	for _, c := range [][3]string{
		{"", "2026-12-28 10:00:00.123456+00", "2026-12-28T10:00:00.123456Z"}, {"", "2026-12-28 10:00:00 UTC", ten}, {"", "2026-12-28 05:00:00-05", ten},
		{"", "28.12.2026", "2026-12-27T22:00:00Z"}, {"", "28.12.2026 12:00", ten}, {"", "Dec 28, 2026, 12:00\u202fPM", ten},
		{"", "Mon, 28 Dec 2026 10:00:00 GMT", ten}, {"", "1798452000.5", "2026-12-28T10:00:00.5Z"},
		{"%m/%d/%y %I:%M %p", "12/28/26 12:00 pm", ten}, {"%Y%m%d_%H%M%z", "20261228_1100+0100", ten}, {"%FT%T.%fZ", "2026-12-28T10:00:00.000Z", ten},
		{"excel", "46384,5", ten}, {"unix-us", "1798452000000000", ten},
		{"", "1/2/2026 3:00 PM", "'%d/%m/%Y %I:%M %p' or '%m/%d/%Y %I:%M %p'"}, {"", "", "not a time"},
		{"", "today", "not a time"}, {"", "31.2.2026", "not a time"},
		{"", "1.79845E+12", "not a time"}, {"unix", "1798452000000", "not a time"}, {"dd.MM.yyyy", "", "lacks the year"}, {"%Y %q", "", "unknown part"},
	} {
		var at time.Time
		read, err := timeReader(c[0], time.FixedZone("", 2*3600))
		if err == nil {
			at, err = read(c[1])
		}
		if got := fmt.Sprint(at.UTC().Format(time.RFC3339Nano), err); !strings.Contains(got, c[2]) {
			t.Errorf("%q as %q: %s", c[1], c[0], got)
		}
	}
}

func TestObjectsGiveKeyAndTime(t *testing.T) {
	const one = `{"c": {"id": 9007199254740993}, "at": "2026-01-31T12:00:00Z"}`
	keyed := func(o *Options) { o.Format, o.KeyColumn, o.TimeColumn = Lines, "c.id", "at" }
	for _, input := range []string{one + "\r\n\r\n" + one, "\ufeff [" + one + ",\n" + one + "]\n", "[" + one + "]\n[]\n[" + one + "]"} {
		got, _, err := preview(t, input, keyed)
		if err != nil || len(got) != 2 || valueOf(t, got[1]) != one ||
			!strings.Contains(got[1], `"timestamp":"2026-01-31T12:00:00Z","key":"9007199254740993"`) {
			t.Errorf("%q: %q, %v", input, got, err)
		}
	}
	for input, says := range map[string]string{"[" + one: "does not end", "[" + one + ",]": "object 2", one + "]": "object 2",
		`{"id":1}`: "the fields are id", "id,at\n": "--input csv"} {
		if _, _, err := preview(t, input, keyed); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%q: %v", input, err)
		}
	}
}

func TestKcatsJSON(t *testing.T) {
	const line = `{"topic":"o","partition":2,"offset":0,"tstype":"create","ts":1766916000123,"broker":1,"headers":["a","ä","b",null],"key":"` + "\xff" + `\u0000","payload":null}`
	const want = `"partition":2,"offset":0,"timestamp":"2025-12-28T10:00:00.123Z","key":null,"key_base64":"/wA=","value":null,"headers":[{"name":"a","value":"ä"},{"name":"b","value":null}]`
	if got, _, err := preview(t, line, func(o *Options) { o.Format = JSON }); err != nil || !strings.Contains(got[0], want) {
		t.Errorf("%s, %v", got, err)
	}
	if _, notes, _ := preview(t, line, lines); !strings.Contains(notes, "--input json") {
		t.Errorf("as lines: %q", notes)
	}
}

func TestFilesOfOffsets(t *testing.T) {
	for _, file := range []string{"t,1,20", "t 1 20\n\n", ",t, 1 ,20,,\n,,,", "\ufeffTopic;Partition;Offset\r\n\"t\";1;20\r\n"} {
		if all, err := Offsets([]byte(file)); err != nil || all["t"][1].At != 20 {
			t.Errorf("%q: %v, %v", file, all, err)
		}
	}
	for _, file := range []string{"t,1", "t,1,-1", `t,1,"1,200"`, "t,1,2\nt,1,3", `[{"topic":"t","partition":1}]`, "TOPIC PARTITION FROM TO\nt 1 2 3",
		"t,,1,20", "topic,partition,offset,end,lag\nt,1,,20,5", `[{"topic":"t","offset":1}]`} {
		if all, err := Offsets([]byte(file)); err == nil {
			t.Errorf("%q gives %v", file, all)
		}
	}
}
