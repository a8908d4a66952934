package schema

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

func TestTreesKeepOrderAndDigits(t *testing.T) {
	for text, want := range map[string]string{
		` { "b" : 1.50, "a" : [ true, false, null ], "b" : -0 } `: `{"b":-0,"a":[true,false,null]}`,
		`[9007199254740993, 1E+999, "\u00e9\/\ud800"]`:            "[9007199254740993,1E+999,\"é/\ufffd\"]",

		"":       "invalid JSON: it is empty",
		`{"a":`:  "invalid JSON: unexpected EOF",
		`{} {}`:  "invalid JSON: there is more text",
		`[1}`:    "invalid JSON: invalid character '}'",
		`[1,]`:   "invalid JSON: invalid character ',' at start of value, at byte 2",
		`1e1000`: "a number has more than",

		strings.Repeat("[", maxTreeDepth+1): "the JSON is nested deeper",
	} {
		var got string
		if v, err := parseTree(text); err != nil {
			got = err.Error()
		} else {
			got = string(v.append(nil, style{}))
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%.60s gives %s, want %s", text, got, want)
		}
	}
}

func TestAStringWithoutEscapesKeepsItsBytes(t *testing.T) {
	if v, err := parseTree("\"\xff\""); err != nil || v.text != "\xff" || v.document() != "\ufffd" {
		t.Errorf("%+v, %v", v, err)
	}
}

func FuzzTreesAgreeWithTheSchemaLibrary(f *testing.F) {
	for _, text := range []string{`{"a":[1.0,"\n",null,{}],"a":[true,false,[]]}`, `[1,]`, `{"a"}`, `{1:2}`, `{"a":1]`, `1 2`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		v, err := parseTree(text)
		if err != nil {
			if strings.HasPrefix(err.Error(), "invalid JSON") && json.Valid([]byte(text)) {
				t.Fatal(err)
			}
			return
		}

		want, err := jsonschema.UnmarshalJSON(strings.NewReader(text))
		if err != nil || utf8.ValidString(text) && !reflect.DeepEqual(v.document(), want) {
			t.Fatalf("got %v, want %v, %v", v.document(), want, err)
		}
	})
}

func TestThePositionInASchemaWithCommentsIsThatOfItsText(t *testing.T) {
	const text = "/* The licence of this file,\n which is long. */ {\"type\": ?}"
	_, err := ParseAs(Avro, text)
	if want := fmt.Sprint("at byte ", strings.Index(text, "?")); err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("%v, want %s", err, want)
	}
}
