package importer

import (
	"strings"
	"testing"
)

// kcat prints null for a key or a value that it could not decode.
func TestWhatKcatCouldNotDecodeIsNoTombstone(t *testing.T) {
	for _, rest := range []string{`"key":"k","payload":null,"payload_error":"no schema"}`, `"key":null,"key_error":"no schema","payload":"v"}`} {
		if got, _, err := preview(t, `{"topic":"o","partition":0,"offset":0,`+rest, func(o *Options) { o.Format = JSON }); err == nil {
			t.Errorf("%s gives %s", rest, got)
		}
	}
}

func TestArraysAreSplitWhateverSpacesSurroundThem(t *testing.T) {
	const want = "{\"a\":1,\"a\":2} [3] 1e999"
	for _, space := range []string{"", " ", "\r\n\t", strings.Repeat(" ", 10_000)} {
		input := strings.ReplaceAll(`_[_{"a":1,"a":2}_,_[3]_]_[_]_[_1e999_]_`, "_", space)
		got, _, err := preview(t, input, objects)

		var values []string
		for _, rec := range got {
			values = append(values, valueOf(t, rec))
		}
		if err != nil || strings.Join(values, " ") != want {
			t.Errorf("with %d spaces: %q, %v", len(space), values, err)
		}
	}
}

func TestMalformedJSONIsExplained(t *testing.T) {
	for input, want := range map[string]string{
		"[":                    "object 1: the array does not end",
		"[{}":                  "object 2: the array does not end",
		"[{}, ":                "object 2: the array does not end",
		`{"a":`:                "object 1: unexpected EOF",
		"[{} {}]":              "object 2: invalid character '{'",
		"{}\n]":                "object 2: invalid character ']'",
		"id,at\n":              "object 1: it is not JSON (invalid character 'i'",
		"{}\n\x81":             "object 2: line 2 is not cp1250",
		"{\"a\":\"\x81\"}":     "object 1: line 1 is not cp1250",
		"{}\n{\"a\":\"\x81\"}": "object 2: line 2 is not cp1250",
	} {
		_, _, err := preview(t, input, func(o *Options) { o.Format, o.Encoding = Objects, "cp1250" })
		if err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%q: %v, want %s", input, err, want)
		}
	}
}

func TestCellsAreEscapedOnlyWhereJavaScriptNeedsIt(t *testing.T) {
	const want = `{"id":"1","text":"<é&\u2028\u0001\t\\>"}`
	if got, _, err := preview(t, "id,text\n1,<é&\u2028\x01\t\\>\n", nil); err != nil || valueOf(t, got[0]) != want {
		t.Errorf("%q, %v", got, err)
	}
}

// The hint depends on the text of the decoder's error.
func TestHeadersAsRpkPrintsThemGetAHint(t *testing.T) {
	_, _, err := preview(t, `{"value":"v","headers":[{"key":"a","value":"b"}]}`, func(o *Options) { o.Format = JSON })
	if err == nil || !strings.Contains(err.Error(), `a header has "name" and "value"`) {
		t.Error(err)
	}
}

// The decoder replaces such bytes, which would make these two keys one.
func TestRecordsThatAreNotUTF8NeedTheirEncoding(t *testing.T) {
	const input = "{\"key\":\"M\xfcller\",\"value\":\"\"}\n{\"key\":\"M\xf6ller\",\"value\":\"\"}\n"

	got, _, err := preview(t, input, func(o *Options) { o.Format = JSON })
	if len(got) > 0 || err == nil || !strings.Contains(err.Error(), "--encoding") {
		t.Errorf("without an encoding: %q, %v", got, err)
	}

	got, _, err = preview(t, input, func(o *Options) { o.Format, o.Encoding = JSON, "windows-1252" })
	if err != nil || len(got) != 2 || !strings.Contains(got[0], "Müller") || !strings.Contains(got[1], "Möller") {
		t.Errorf("with its encoding: %q, %v", got, err)
	}
}

// Python's json.dumps writes the bytes of Latin-1 text so, if it has read them with surrogateescape.
func TestHalfASurrogatePairIsNotReplacedInAKey(t *testing.T) {
	for _, format := range []func(*Options){
		func(o *Options) { o.Format = JSON },
		func(o *Options) { o.Format, o.KeyColumn = Objects, "key" },
	} {
		got, _, err := preview(t, `{"key":"\ud83d\ude00","value":""} {"key":"M\udcfcller","value":""}`, format)
		if len(got) != 1 || err == nil || !strings.Contains(err.Error(), "surrogate") {
			t.Errorf("%q, %v", got, err)
		}
	}
}
