package search

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Python escapes all letters beyond ASCII, Go escapes & and <, and PHP the slash.
func TestTextIsFoundHoweverJSONEscapesIt(t *testing.T) {
	for typed, written := range map[string]string{"özil": `\u00d6zil`, "ян": `\u042F\u043D`, "at&t": `AT\u0026T`, "/a/b": `\/a\/b`,
		"😀": `\ud83d\ude00`, `c:\new`: `C:\\new`, `\u00d6`: `\u00d6`} {
		if !Parse(typed).Match(&kgo.Record{Value: []byte(`{"a":"` + written + `"}`)}) {
			t.Errorf("%s is not found in %s", typed, written)
		}
	}
}

func TestNumbersThatAreNotReadAsSuchAreNamed(t *testing.T) {
	for _, c := range [][3]string{
		{"total = 1,000", `1000 5`, "Write numbers"}, {"total != 12,5", `12.5 null`, "Write numbers"},
		{"total > 1,000", `"5" "" "2000"`, "Write numbers"}, {"total < $250", `"5"`, "Write numbers"},
		{"total > 1000", `"999.00" "1,200.00"`, "left out"}, {"total > 10", `"11" "12,50"`, "left out"},
		{"total > 250", `"300,50"`, "with commas"}, {"total < 01.02.2026", `"31.01.2026"`, "as text"},
		{"total < 2026-02-01", `"31.01.2026"`, "as text"}, {"total > 2026-02-01", `"3/1/25"`, "as text"}, {"total > 2026-02-01", `"2026-01-31"`, ""},
		{"total > 1,000", `"n/a" "5" 2000`, "Write numbers"}, {"total < $250", `"5" "n/a"`, "Write numbers"},
		{"total > 10", `11 null "" "n/a"`, ""}, {"total = A1", `"7" "B2"`, ""}, {"total != null", `7`, ""}, {`total = "8"`, `"7"`, ""},
	} {
		s := Parse(c[0])
		for total := range strings.FieldsSeq(c[1]) {
			s.Match(&kgo.Record{Value: []byte(`{"total":` + total + `}`)})
		}
		if got := strings.Join(s.Doubts(), " "); !strings.Contains(got, c[2]) || c[2] == "" && got != "" {
			t.Errorf("%s in %s says %q, want %q", c[0], c[1], got, c[2])
		}
	}
}

func TestNullContainsNothing(t *testing.T) {
	for _, typed := range []string{"key contains u", "name contains ul"} {
		if Parse(typed).Match(&kgo.Record{Value: []byte(`{"name":null}`)}) {
			t.Errorf("%s finds null", typed)
		}
	}
}

func TestADateStandsForItsDay(t *testing.T) {
	for op, want := range map[string]bool{"<": false, "<=": true, "=": true, "!=": false, ">=": true, ">": false} {
		if Parse("day "+op+" 2026-01-31").Match(&kgo.Record{Value: []byte(`{"day":"2026-01-31T10:00:00Z"}`)}) != want {
			t.Errorf("%s is not %v", op, want)
		}
	}
}

func TestEscapedTextIsFoundWhereverQuotesStand(t *testing.T) {
	for typed, written := range map[string]string{`"name": "Zoë"`: `{"name": "Zo\u00eb"}`, "zoë": `5" disk {"name":"Zo\u00eb"}`,
		"Müller": `name=M\u00fcller`, "Özil": `{"body":"{\"name\":\"\\u00d6zil\"}"}`} {
		if !Parse(typed).Match(&kgo.Record{Value: []byte(written)}) {
			t.Errorf("%s is not found in %s", typed, written)
		}
	}
}

func TestTimesAreComparedAsFarAsTheyAreTyped(t *testing.T) {
	for _, at := range []string{"2026-01-31T10:00:00Z", "2026-01-31 10:00:00.5"} {
		for typed, want := range map[string]bool{"> 2026-01-31 12:00": false, "> 2026-01-31T09:00": true, "<= 2026-01-31T10:00": true,
			"= 2026-01-31 10:00:00": true, "< 2026-01-31T09:00:00Z": false, "= " + at: true} {
			if Parse("at "+typed).Match(&kgo.Record{Value: []byte(`{"at":"` + at + `"}`)}) != want {
				t.Errorf("%s %s is not %v", at, typed, want)
			}
		}
	}
}
