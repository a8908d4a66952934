package schema

import (
	"encoding/base64"
	"fmt"
	"runtime"
	"strings"
	"testing"
)

// series joins n texts with commas. The format gets the number of each.
func series(n int, format string) string {
	all := make([]string, n)
	for i := range all {
		all[i] = fmt.Sprintf(format, i+1)
	}
	return strings.Join(all, ",")
}

// verdict parses and prints a schema, and compares it with an earlier one unless that is empty.
func verdict(of Type, text, earlier string) string {
	s, err := ParseAs(of, text)
	if err == nil {
		_, err = s.Print()
	}
	if err != nil {
		return err.Error()
	}
	if old, err := ParseAs(of, earlier); err == nil {
		return fmt.Sprint("differences: ", s.Unreadable(old))
	}
	return "valid"
}

const noDifferences = "differences: []"

func TestListedValuesAreComparedByTheirMeaning(t *testing.T) {
	for value, listed := range map[string]bool{
		`1.0E+1`: true, `-0.0`: true, `5e-2`: true, `{"b":[1.0],"a":null}`: true, `1`: false, `-10`: false, `0.5`: false, `"10"`: false, `{"b":[1]}`: false,
	} {
		if got := verdict(JSON, `{"enum":[10,0,0.05,{"a":null,"b":[1]}]}`, `{"const":`+value+`}`); (got == noDifferences) != listed {
			t.Errorf("%s: %s", value, got)
		}
	}
}

func TestAPanicBecomesARefusal(t *testing.T) {
	s := &Schema{Type: JSON} // each use of its format panics
	_, printed := s.Print()
	_, encoded := s.Encode(1, nil)
	_, decoded := s.Decode(nil)
	if printed == nil || encoded == nil || decoded == nil || len(s.Unreadable(s)) == 0 {
		t.Error(printed, encoded, decoded, s.Unreadable(s))
	}
}

// The metaschema of 2020-12 does not look into additionalItems, but a $ref can lead there.
func TestAnUncheckedPartOfAJSONSchemaCausesNoPanic(t *testing.T) {
	const zero = `{"$schema":"https://json-schema.org/draft/2020-12/schema","$ref":"#/additionalItems","additionalItems":{"multipleOf":0}}`
	if got := verdict(JSON, zero, `{"const":1}`); !strings.Contains(got, "multipleOf must") {
		t.Error(got)
	}
}

// Each text has a small part of MaxText, and its cost grows at least in proportion.
func TestSmallSchemasAreJudgedCheaply(t *testing.T) {
	r := strings.Repeat
	for _, c := range []struct {
		name, want    string
		of            Type
		text, earlier string
	}{
		{"many deep mistakes", "not valid", JSON, r(`{"not":`, 100) + `{"allOf":[` + r("1,", 200) + `1]}` + r("}", 100), ""},
		{"deeper mistakes", "too many values", JSON, r(`{"not":`, 390) + `{"allOf":[` + r("1,", 200) + `1]}` + r("}", 390), ""},
		{"a long repeated pattern", "too complex", JSON, `{"pattern":"(` + r("a", 1900) + `){999}"}`, `{"const":"a"}`},
		{"a path of extensions", "nested deeper", Protobuf, "option (o)" + r(". (r)/**/", 1000) + " = 1;", ""},
		{"a deep option in a descriptor", "nested deeper", Protobuf, base64.StdEncoding.EncodeToString(embedded(8, embedded(50000, inAny(500, nil)))), ""},
		{"a long base of ids", "paths and ids", JSON, `{"$id":"schema://a/` + r("a", 40_000) + `/","allOf":[` + series(400, `{"$id":"%d"}`) + `]}`, ""},
		{"a pattern and a long constant", "too complex", JSON, `{"pattern":"` + r("a{0,999}", 8) + `b"}`, `{"const":"` + r("a", 20_000) + `"}`},
		{"one more number in an enum", noDifferences, JSON, `{"enum":[` + series(2001, "%d") + `]}`, `{"enum":[` + series(2000, "%d") + `]}`},
		{"an option with a long path", "nested deeper", Protobuf, `syntax="proto2"; import "google/protobuf/descriptor.proto";
			message R { optional R r = 1; optional int32 n = 2; } extend google.protobuf.FileOptions { optional R o = 50000; }
			option (o)` + r(" .r", 1000) + `.n = 1;`, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			got := verdict(c.of, c.text, c.earlier)
			runtime.ReadMemStats(&after)
			if took := (after.TotalAlloc - before.TotalAlloc) >> 20; took > 64 || !strings.Contains(got, c.want) {
				t.Errorf("%.200s, after %d MiB", got, took)
			}
		})
	}
}

// A frame names a nested message by its place in the producer's descriptor, where the entries of
// maps count. A consumer looks that place up in the descriptor of the stored text.
func TestPrintingKeepsThePlacesOfNestedMessages(t *testing.T) {
	parse := func(text string) (*Schema, string) {
		s, err := ParseAs(Protobuf, text)
		if err != nil {
			t.Fatal(err)
		}
		names, nested := "", s.format.(*protoFile).file.Messages().Get(0).Messages()
		for i := range nested.Len() {
			names += " " + string(nested.Get(i).Name())
		}
		return s, names
	}
	const inner, tags = `message A { string a = 1; } message B { string b = 1; }`, `map<string, string> tags = 1;`
	for _, body := range []string{inner + tags, tags + inner,
		`option deprecated = true; message C {} enum E { X = 0; } oneof o { C c = 3; E e = 4; } optional int32 n = 5 [deprecated = true];` +
			tags + inner + `map<int32, A> more = 2; reserved 9; message D {} message F {}`,
	} {
		own, want := parse(`syntax="proto3"; message M {` + body + `}`)
		posted, _ := parse(own.Descriptor())
		text, _ := posted.Print()
		if _, got := parse(text); got != want {
			t.Errorf("posted%s, stored%s", want, got)
		}
	}
}
