package schema

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

func parsedAs(t *testing.T, of Type, text string, imports ...Import) *Schema {
	t.Helper()
	s, err := ParseAs(of, text, imports...)
	if err != nil {
		t.Fatalf("%.500s: %v", text, err)
	}
	return s
}

// Each case has the writer, the reader, and a part of the reason, which is empty if there is none.
func TestWhatReadersRead(t *testing.T) {
	r := func(fields string) string { return `{"type":"record","name":"R","fields":[` + fields + `]}` }
	m := func(body string) string { return `syntax="proto3"; message M {` + body + `}` }
	logical := func(kind, name, more string) string {
		return `{"type":"` + kind + `","logicalType":"` + name + `"` + more + `}`
	}
	cents := logical("bytes", "decimal", `,"precision":9,"scale":2`)
	millis := logical("long", "timestamp-millis", ``)
	const closed, a = `"additionalProperties":false`, `"properties":{"a":{"type":"string"}}`
	for of, cases := range map[Type][][3]string{
		Avro: {
			{r(``), r(`{"name":"a","type":"int","default":0}`)},
			{r(``), r(`{"name":"a","type":"int"},{"name":"b","type":"int"}`), "no default for it; at /b"},
			{r(`{"name":"a","type":"int"}`), r(`{"name":"b","aliases":["a"],"type":["null","long","R"]}`)},
			{`["null","int"]`, `"int"`, "writer's null"},
			{`{"type":"enum","name":"E","symbols":["A","B"]}`, `["null",{"type":"enum","name":"E","symbols":["A"]}]`, "lacks B"},
			{cents, logical("bytes", "decimal", `,"precision":9,"scale":4`), "decimal with scale 4 would misread"},
			{cents, `["null",` + logical("bytes", "decimal", `,"precision":9`) + `]`, "decimal with scale 0"},
			{cents, logical("bytes", "big-decimal", ``), "big-decimal"},
			{cents, logical("bytes", "decimal", `,"precision":18,"scale":2`)},
			{cents, `"bytes"`},
			{
				logical("fixed", "decimal", `,"name":"F","size":8,"precision":9,"scale":2`),
				logical("fixed", "decimal", `,"name":"F","size":8,"precision":9,"scale":3`), "scale 3",
			},
			{millis, logical("long", "timestamp-micros", ``), "the writer's timestamp-millis"},
			{millis, logical("long", "local-timestamp-millis", ``), "local-timestamp-millis"},
			{logical("int", "date", ``), millis, "the writer's date"},
			{`"long"`, millis},
			{logical("long", "date", ``), millis}, // An invalid logical type is ignored.
			{logical("string", "char", ``), logical("string", "varchar", ``)},
		},
		JSON: {
			{`{}`, `{` + a + `}`, "is open"},
			{`{` + closed + `}`, `{` + a + `,` + closed + `}`},
			{`{` + a + `}`, `{}`},
			{`{` + a + `,` + closed + `}`, `{` + closed + `}`, "at /a"},
			{`{` + a + `}`, `{` + a + `,"required":["a"]}`, "requires"},
			{`{"type":"integer","maximum":3}`, `{"type":"number","exclusiveMaximum":4}`},
			{`{"type":["null","string"]}`, `{"oneOf":[{"type":"null"},{"type":"string"},{"type":"array"}]}`},
			{`{"enum":["a","b"]}`, `{"enum":["a","c"]}`, `"b"`},
			{`{"pattern":"(?!x)","maxLength":1}`, `{"pattern":"(?!x)","title":"t"}`},
			{`{"items":{"$ref":"#"},"maxItems":2}`, `{"items":{"$ref":"#"},"maxItems":3}`},
			{`{}`, `{"allOf":[{"$ref":"#"}]}`, "too complex"},
		},
		Protobuf: {
			{m(`int32 a=1; string b=2; M gone=3;`), m(`int64 x=1; repeated bytes b=2; M more=4;`)},
			{m(`uint32 a=1; bool b=2; sint32 c=3;`), m(`int64 a=1; uint32 b=2; sint64 c=3;`)},
			{m(`int64 a=1;`), m(`int32 a=1;`), "int32 for the reader"},
			{m(`int32 a=1;`), m(`uint64 a=1;`), "uint64 for the reader"},
			{m(`uint32 a=1;`), m(`int32 a=1;`), "int32 for the reader"},
			{m(`int32 a=1;`), m(`bool a=1;`), "bool for the reader"},
			{m(`sint64 a=1;`), m(`sint32 a=1;`), "sint32 for the reader"},
			{m(`sfixed32 a=1;`), m(`fixed32 a=1;`), "fixed32 for the reader"},
			{m(`int32 a=1;`), m(`sint32 a=1;`), "at /M/a"},
			{m(`repeated int32 a=1;`), m(`int32 a=1;`), "repeated"},
			{m(`map<string,int32> a=1;`), m(`map<string,int64> b=1;`)},
			{m(`map<string,int32> a=1;`), m(`map<string,string> a=1;`), "/M/a/value"},
			{m(`int32 a=1;`), m(`oneof o {int32 a=1; int32 b=2;}`)},
			{m(`int32 a=1; int32 b=2;`), m(`oneof o {int32 a=1; int32 b=2;}`), "one oneof"},
			{m(`oneof o {int32 a=1; int32 b=2;}`), m(`oneof o {int32 a=1;}`), "lacks the field b"},
			{m(`message N {}`), m(``), "lacks this message"},
			{`message M {}`, `message M {required int32 a=1;}`, "requires"},
			{m(`map<string,int32> a=1;`), m(`repeated AEntry a=1; message AEntry {option map_entry = true; string key=1; int32 value=2;}`)},
		},
	} {
		for _, c := range cases {
			got := strings.Join(parsedAs(t, of, c[1]).Unreadable(parsedAs(t, of, c[0])), "; ")
			if (got == "") != (c[2] == "") || !strings.Contains(got, c[2]) {
				t.Errorf("%s read by %s: %q, and not %q", c[0], c[1], got, c[2])
			}
		}
	}
}

// The validator is the judge: a reader that is said to read a writer admits all its values.
func TestCompatibleJSONSchemasAdmitTheWritersValues(t *testing.T) {
	keywords := strings.Fields(`"type":"integer" "type":"number" "type":["string","null"] "type":"object" "type":"array" "minimum":1
		"exclusiveMinimum":1 "maximum":1 "exclusiveMaximum":2 "multipleOf":2 "minLength":1 "maxLength":1 "pattern":"a" "enum":[1,"a"] "const":1
		"items":@ "items":[@],"additionalItems":@ "maxItems":1 "uniqueItems":true "contains":@ "properties":{"a":@} "properties":{"b":@}
		"properties":{"a":{"$ref":"#"}} "patternProperties":{"a":@} "additionalProperties":@ "additionalProperties":false "required":["a"]
		"dependencies":{"a":["b"]} "dependencies":{"a":@} "propertyNames":@ "anyOf":[@,@] "allOf":[@,@] "not":@ "if":@,"then":@`)
	rnd := rand.New(rand.NewPCG(1, 2))
	var random func(depth int) string
	random = func(depth int) string {
		var parts []string
		for range min(depth, 1+rnd.IntN(2)) {
			parts = append(parts, keywords[rnd.IntN(len(keywords))])
		}
		text := "{" + strings.Join(parts, ",") + "}"
		for strings.Contains(text, "@") {
			text = strings.Replace(text, "@", random(depth-1), 1)
		}
		return text
	}
	var values []string
	for _, form := range strings.Fields(`@ [@] [1,@] {"a":@} {"b":@} {"aa":@} {"a":1,"b":@}`) {
		for _, v := range strings.Fields(`null 0 1 1.5 2 "" "a" "bb" [] {} {"a":0}`) {
			values = append(values, strings.Replace(form, "@", v, 1))
		}
	}
	admitted, compatible := map[*Schema][]bool{}, 0
	for range 120 {
		s := parsedAs(t, JSON, random(2))
		for _, v := range values {
			_, err := s.Encode(1, []byte(v))
			admitted[s] = append(admitted[s], err == nil)
		}
	}
	for r := range admitted {
		for w := range admitted {
			if r.Unreadable(w) != nil {
				continue
			}
			compatible++
			for i, v := range values {
				if admitted[w][i] && !admitted[r][i] {
					t.Fatalf("%s is said to read %s, and refuses %s", r.format.normal(), w.format.normal(), v)
				}
			}
		}
	}
	if compatible < 700 {
		t.Errorf("only %d pairs are compatible", compatible)
	}
}

func TestSpellingsOfASchemaArePrintedAlike(t *testing.T) {
	const file = `syntax="proto3"; package p; import "confluent/meta.proto"; import "google/type/date.proto"; option java_package="x";
		message Z { optional int32 b_c=2 [(confluent.field_meta)={tags:"PII", params:[{key:"b",value:"1"},{key:"a",value:"2"}]}]; map<string,%s> a=1;
		oneof o { google.type.Date d=4; } reserved 9; message Y {} message X {} } message A {} enum E { N=0; M=-1; }`
	proto := fmt.Sprintf(file, "A")
	for of, texts := range map[Type][]string{
		Avro: {`{"type":"record","name":"R","namespace":"a","fields":[{"name":"s","type":"string"},{"name":"r","type":["null","R"]}]}`,
			`{"name":"a.R", /* c */ "fields":[{"type":{"type":"string"},"name":"s"},{"name":"r","type":["null","a.R"]}],"type":"record"}`},
		JSON:     {`{"type":"object","title":"é"}`, `{ "type": "object", "title": "\u00e9" }`},
		Protobuf: {proto, fmt.Sprintf(file, ".p.A /* c */"), parsedAs(t, Protobuf, proto).Descriptor()},
	} {
		first := parsedAs(t, of, texts[0])
		want, _ := first.Print()
		if of != Protobuf && want != texts[0] || parsedAs(t, of, want).Normal() != first.Normal() {
			t.Errorf("printing changes %s to %s", texts[0], want)
		}
		for _, text := range append(texts, want) {
			if got, err := parsedAs(t, of, text).Print(); err != nil || got != want {
				t.Errorf("%s, %v, and not %s", got, err, want)
			}
		}
	}
}

func TestImportsAreFoundAndNeverFetched(t *testing.T) {
	for path := range commonProtos {
		parsedAs(t, Protobuf, `import "`+path+`";`)
	}
	const text = `{"$id":"schema://shop/a/order.json","items":{"$ref":"../item.json"}}`
	with := func(kind string) *Schema {
		return parsedAs(t, JSON, text, Import{"../item.json", `{"type":"` + kind + `"}`})
	}
	if with("integer").Unreadable(with("number")) == nil {
		t.Error("a change in an import is not seen")
	}
	if _, err := ParseAs(JSON, `{"$ref":"file://`+t.TempDir()+`/a.json"}`); err == nil || !strings.Contains(err.Error(), "nothing is fetched") {
		t.Error(err)
	}
}

// The log has the time and the memory that the largest schemas take.
func TestTheLargestSchemasAreParsedPrintedAndCompared(t *testing.T) {
	long.Test(t)
	list := func(n int, form, between string) string {
		parts := make([]string, n)
		for i := range parts {
			parts[i] = fmt.Sprintf(form, 20_000+i)
		}
		return strings.Join(parts, between)
	}
	for _, text := range []string{
		`{"type":"record","name":"R","fields":[` + list(30_000, `{"name":"f%d","type":"int"}`, ",") + `]}`,
		`{"properties":{` + list(maxJSONObjects-2, `"f%d":{"type":"integer"}`, ",") + `}}`,
		`syntax="proto3"; message M {` + list(40_000, `int32 f%d=%[1]d;`, "") + `}`,
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		began := time.Now()
		s := parsed(t, text, "")
		_, err := s.Print()
		reasons := s.Unreadable(s)
		runtime.ReadMemStats(&after)
		took := (after.TotalAlloc - before.TotalAlloc) >> 20
		if t.Logf("%s: %v, %d MiB", s.Type, time.Since(began), took); err != nil || reasons != nil || took > 500 {
			t.Errorf("%s: %v, %q", s.Type, err, reasons)
		}
	}
}
