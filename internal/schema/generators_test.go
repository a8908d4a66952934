package schema

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"weak"

	"github.com/bufbuild/protocompile/protoutil"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"
)

// roundTrip encodes a value and decodes it. It fails unless the result is encoded as the same bytes.
func roundTrip(t *testing.T, s *Schema, value string) string {
	t.Helper()
	encoded, err := s.Encode(1, []byte(value))
	if err != nil {
		t.Fatalf("%s: %v", value, err)
	}
	shown, err := s.Decode(encoded)
	if err != nil {
		t.Fatalf("%s: %v", value, err)
	}
	if again, err := s.Encode(1, shown); !bytes.Equal(again, encoded) {
		t.Errorf("%s is shown as %s, which is another value (%v)", value, shown, err)
	}
	return string(shown)
}

func TestJSONSchemasWithBlemishesKeepTheirDemands(t *testing.T) {
	const draft4 = `"$schema":"http://json-schema.org/draft-04/schema#"`
	const part = `{"$id":"/p","definitions":{"s":{"type":"string"}},"allOf":[{"$ref":"#/definitions/s"}]}`
	for _, test := range []struct{ text, good, bad string }{
		{`{"properties":{"a":` + part + `,"b":` + part + `}}`, `{"b":""}`, `{"b":1}`},
		{`{"$schema":"https://json-schema.org/draft/2020-12/schema","items":{"$id":"#/items","type":"null"}}`, `[]`, `[1]`},
		{`{` + draft4 + `,"required":[],"type":"object"}`, `{}`, `1`},
		{`{` + draft4 + `,"exclusiveMinimum":1}`, `2`, `1`},
		{`{"maximum":1,"exclusiveMaximum":true}`, `0`, `1`},
		{`{"enum":[{"title":1},1,1.0]}`, `{"title":1}`, `{}`},
		{`{"examples":"a","description":null,"properties":{"title":{"type":"null"}}}`, `{}`, `{"title":1}`},
		{`{"$schema":"urn:shop","required":["a","a"]}`, `{"a":1}`, `{}`},
		{`{"properties":{"t":{"prefixItems":[{"type":"integer"},{"type":"string"}]}}}`, `{"t":[1,"a"]}`, `{"t":["a",1]}`},
		{`{"prefixItems":[{"type":"integer"}],"items":{"type":"string"}}`, `[1,"a"]`, `[1,2]`},
		{`{"prefixItems":[{"type":"unknown"}],"type":"array"}`, `[1]`, `1`},
		{`{` + draft4 + `,"prefixItems":[{"type":"null"}],"type":"array"}`, `[1]`, `1`},
		{`{"pattern":"^(?!tmp)\\p{L}+$"}`, `"äb"`, `"tmp"`},
		{`{"pattern":"^[\\u0061-\\u007a\\_]+$"}`, `"a_"`, `"A"`},
	} {
		s := parsedAs(t, JSON, test.text)
		roundTrip(t, s, test.good)
		if _, err := s.Encode(1, []byte(test.bad)); err == nil {
			t.Errorf("%s takes %s", test.text, test.bad)
		}
		if printed, _ := s.Print(); printed != test.text {
			t.Errorf("%s is stored as %s", test.text, printed)
		}
	}
}

func TestTuplesWithoutADraftAreCompared(t *testing.T) {
	const model = `{"$defs":{"T":{"type":"array","prefixItems":[{"type":%q},{"type":%q}],"minItems":2,"maxItems":2}},
		"properties":{"t":{"$ref":"#/$defs/T"}}}`
	tuple := func(first, second string) *Schema { return parsedAs(t, JSON, fmt.Sprintf(model, first, second)) }
	old := tuple("integer", "string")
	if len(tuple("string", "integer").Unreadable(old)) == 0 {
		t.Error("swapped types are compatible")
	}
	if reasons := tuple("number", "string").Unreadable(old); len(reasons) > 0 {
		t.Errorf("a wider type is refused: %v", reasons)
	}
}

func TestBacktrackingEnds(t *testing.T) {
	t.Parallel()
	s := parsedAs(t, JSON, `{"items":{"not":{"pattern":"^(?=a)(a|aa)+\\1$"}}}`)
	value := "[" + strings.Repeat(`"`+strings.Repeat("a", 100)+`!",`, 1000) + `""]`
	if _, err := s.Encode(1, []byte(value)); !strings.Contains(fmt.Sprint(err), "can't be evaluated") {
		t.Error(err)
	}
}

func TestProtobufOfOtherProgramsIsTheSameInAllItsForms(t *testing.T) {
	const meta = ` [(confluent.field_meta) = {params: [{key: "connect.type", value: "int8"}]}];`
	for _, text := range []string{
		`syntax = "proto3"; message M { int32 a = 1` + meta + ` } // the end`,
		`syntax = "proto3"; message M { int32 a = 1` + meta + ` repeated BEntry b = 2;
			message BEntry { option map_entry = true; string key = 1; string value = 2; } }`,
		`/* new */ edition = "2024"; import option "confluent/meta.proto"; option features.enforce_naming_style = STYLE_LEGACY;
			export message M { int32 a = 1` + meta + ` local enum E { A = 0; } string s = 2 [default = "local enum E"]; }`,
	} {
		s := parsedAs(t, Protobuf, text)
		roundTrip(t, s, `{"a":1}`)
		for _, form := range []*Schema{s, parsedAs(t, Protobuf, s.Descriptor())} {
			printed, err := form.Print()
			if err != nil || parsedAs(t, Protobuf, printed).LooseHash() != s.LooseHash() {
				t.Errorf("%s\nbecomes %s (%v)", text, printed, err)
			}
		}
	}
	if printed, _ := parsedAs(t, Protobuf, "message M {} // (confluent.field_meta)").Print(); strings.Contains(printed, "import") {
		t.Errorf("a comment adds an import: %s", printed)
	}
}

func TestGeneratedCodeLacksTheFeaturesForSources(t *testing.T) {
	const generated = `edition = "2024"; message M {}`
	source := parsedAs(t, Protobuf, generated+"option features.default_symbol_visibility = LOCAL_ALL;")
	if source.LooseHash() != parsedAs(t, Protobuf, generated).LooseHash() {
		t.Error("a producer would not find the text that it was generated from")
	}
}

func TestAClientCanLinkADescriptorWithAnUnknownOption(t *testing.T) {
	text, err := UnlinkedDescriptor(`syntax = "proto3"; message M { M next = 1 [(mine) = 1]; map<string, M> all = 2; }`)
	raw, _ := base64.StdEncoding.DecodeString(text)
	file := new(descriptorpb.FileDescriptorProto)
	if err != nil || proto.Unmarshal(raw, file) != nil {
		t.Fatal(text, err)
	}
	if linked, err := protodesc.NewFile(file, nil); err != nil || !linked.Messages().Get(0).Fields().Get(1).IsMap() {
		t.Error(file, err)
	}
}

func TestNormalizedSpellingsHaveOneText(t *testing.T) {
	for of, texts := range map[Type][2]string{
		Avro: {`{"type":"int","b":{"y":1,"x":2},"a":1}`, `{"a":1,"b":{"x":2,"y":1},"type":"int"}`},
		JSON: {`{"type":"object","title":"T"}`, `{"title":"T","type":"object"}`},
		Protobuf: {
			`syntax="proto3"; import public "google/type/date.proto"; import "google/protobuf/any.proto";
			option java_package="j"; option go_package="g"; enum E { A=0; C=2; B=1; }
			message M { reserved 12, 10; optional E e=7; oneof y { bool d=5; bool b=2; } oneof x { bool a=1; } optional M c=3; }`,
			`syntax="proto3"; import "google/protobuf/any.proto"; import public "google/type/date.proto";
			option go_package="g"; option java_package="j"; enum E { A=0; B=1; C=2; }
			message M { reserved 10, 12; oneof x { bool a=1; } optional .M c=3; oneof y { bool b=2; bool d=5; } optional E e=7; }`,
		},
	} {
		a, b := parsedAs(t, of, texts[0]), parsedAs(t, of, texts[1])
		first, _ := a.PrintNormalized()
		second, _ := b.PrintNormalized()
		if first != second || a.LooseHash() != b.LooseHash() || parsedAs(t, of, first).LooseHash() != a.LooseHash() {
			t.Errorf("%s\n%s", first, second)
		}
	}
}

func TestOrdersWithAMeaningChangeTheEssence(t *testing.T) {
	for _, texts := range [][2]string{
		{`["int","string"]`, `["string","int"]`},
		{`message A {} message B {}`, `message B {} message A {}`},
		{`enum E { A=1; B=2; }`, `enum E { B=2; A=1; }`},
		{`{"const":9007199254740992}`, `{"const":9007199254740993}`},
	} {
		if of := Guess(texts[0]); parsedAs(t, of, texts[0]).LooseHash() == parsedAs(t, of, texts[1]).LooseHash() {
			t.Errorf("%s counts as %s", texts[0], texts[1])
		}
	}
}

func TestAParserReadsAnImportAgainOnlyIfItHasChanged(t *testing.T) {
	for of, test := range map[Type]struct{ own, middle, inner, kind string }{
		Avro: {`["M"]`, `{"type":"record","name":"M","fields":[{"name":"i","type":"I"}]}`,
			`{"type":"record","name":"I","fields":[FIELDS{"name":"a","type":"string"}]}`, "int"},
		JSON: {`{"$ref":"m"}`, `{"$ref":"i"}`, `{"properties":{FIELDS"a":{"type":"string"}}}`, "null"},
		Protobuf: {`import "m"; message O { optional M m=1; }`, `import "i"; message M { optional I i=1; }`,
			`import "google/type/interval.proto"; message I { FIELDS optional string a=1; }`, "bool"},
	} {
		field := map[Type]string{Avro: `{"name":"f%d","type":"int"},`, JSON: `"f%d":{},`, Protobuf: "optional bool f%d=%[1]d;"}[of]
		fields := ""
		for i := range 500 {
			fields += fmt.Sprintf(field, i+2)
		}
		inner := strings.Replace(test.inner, "FIELDS", fields, 1)
		parse := func(p *Parser, inner string) *Schema {
			s, err := p.Parse(of, test.own, Import{"i", inner}, Import{"m", test.middle})
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		var p Parser
		first := parse(&p, inner)
		fresh := testing.AllocsPerRun(1, func() { parse(new(Parser), inner) })
		if again := testing.AllocsPerRun(1, func() { parse(&p, inner) }); again > fresh/4 {
			t.Errorf("%s: %.0f allocations at first, and then %.0f", of, fresh, again)
		}
		if why := parse(&p, inner).Unreadable(first); len(why) > 0 {
			t.Errorf("%s: %v", of, why)
		}
		var other Parser
		last, c := parse(&other, inner), &comparison{results: map[pair]bool{}}
		if of != JSON {
			first = parse(&other, inner)
		}
		if err := c.run(other.Renew(first).format, last.format); err != nil || c.steps > 100 {
			t.Errorf("%s: comparing an import with itself takes %d steps (%v)", of, c.steps, err)
		}
		if len(parse(&p, strings.Replace(inner, "string", test.kind, 1)).Unreadable(first)) == 0 {
			t.Errorf("%s: a change of an indirect import is not noticed", of)
		}
	}
}

func TestReusedImportsChangeNoResult(t *testing.T) {
	imports := []Import{
		{"i", `package p; import "google/protobuf/descriptor.proto"; enum E { A=1; B=2; } message I { optional E e=1; }
			extend google.protobuf.FieldOptions { optional I mine=5000; } service S {}`},
		{"m", `package p.q; import public "i"; message I {}`},
		{"n", `import "i";`},
		{"x", `import "google/protobuf/descriptor.proto"; message X { extend google.protobuf.FieldOptions { optional X in=5001; } }`},
	}
	var p Parser
	for _, text := range []string{
		`import "i";`,
		`package p.q; import "m"; message O { optional .p.I a=1 [(mine).e=B]; optional I b=2; optional E e=3 [default=B]; }`,
		`package p.q; import "n"; import "m"; import "i"; message O { optional .p.I a=1 [(mine)={e: A}]; }`,
		`package p; import "n"; message I {}`,
		`package p; import "m"; enum F { A=1; }`,
		`import "n"; message O { optional p.I a=1; }`,
		`import "x"; import "google/protobuf/descriptor.proto"; message O { optional X a=1 [(X.in)={}]; }`,
	} {
		result := func(p *Parser) string {
			s, err := p.Parse(Protobuf, text, imports...)
			if err != nil {
				return "refused"
			}
			printed, err := s.Print()
			return fmt.Sprint(printed, err, s.Descriptor())
		}
		for range 2 {
			if got, want := result(&p), result(new(Parser)); got != want {
				t.Errorf("got %s\nwant %s", got, want)
			}
		}
	}
}

func TestAParserKeepsNoImportsOfEarlierSchemas(t *testing.T) {
	var p Parser
	var first weak.Pointer[descriptorpb.FileDescriptorProto]
	for version := range 8 { // The two imports change in turn.
		a := Import{"a", fmt.Sprintf(`import "c"; message A%d {}`, version/2)}
		b := Import{"b", fmt.Sprintf(`import "c"; message B%d {}`, (version+1)/2)}
		if _, err := p.Parse(Protobuf, `import "a"; import "b";`, Import{"c", "message C {}"}, a, b); err != nil {
			t.Fatal(err)
		}
		if version == 2 {
			first = weak.Make(protoutil.ProtoFromFileDescriptor(p.proto["a"].file))
		}
	}
	for tries := 0; first.Value() != nil; tries++ { // The compiler's goroutines may not have ended yet.
		if tries == 100 {
			t.Fatal("a replaced import is still in memory")
		}
		runtime.GC()
	}
	runtime.KeepAlive(&p)
}

func TestABranchIsNamedWhereItIsAmbiguous(t *testing.T) {
	event := func(name, field string) string {
		return fmt.Sprintf(`{"type":"record","name":%q,"fields":[{"name":%q,"type":"long"}]}`, name, field)
	}
	for branches, values := range map[string]string{
		event("s.Paid", "o") + "," + event("s.Gone", "o") + "," + event("Sent", "p"): `{"s.Paid":{"o":7}} {"s.Gone":{"o":7}} {"p":7}`,
		`"null","int","long"`: `null 7 {"long":7} 5000000000`,
		`"string","bytes","double",{"type":"enum","name":"E","symbols":["A"]}`: `"AAAA" {"bytes":"AAAA"} {"E":"A"} 1.5 {"double":"NaN"}`,
		`{"type":"map","values":"long"},"int","long"`:                          `{"a":7} {"long":7} {"map":{"long":7}}`,
	} {
		s := parsedAs(t, Avro, "["+branches+"]")
		for value := range strings.FieldsSeq(values) {
			if shown := roundTrip(t, s, value); shown != value {
				t.Errorf("%s is shown as %s", value, shown)
			}
		}
	}
}

func TestAnAnyOfAnUnknownTypeKeepsItsBytes(t *testing.T) {
	s := parsedAs(t, Protobuf, `syntax = "proto3"; import "google/protobuf/any.proto"; message M { google.protobuf.Any a = 1; }`)
	const want = `{"a":{"@type":"t/a.Sale","value":"CAE="}}`
	shown, err := s.Decode([]byte("\x0a\x0e\x0a\x08t/a.Sale\x12\x02\x08\x01"))
	if string(shown) != want || roundTrip(t, s, want) != want {
		t.Errorf("%s, %v", shown, err)
	}
}

func TestCellsTakeTheTypesOfTheirFields(t *testing.T) {
	const row, common = `{"n":"7","b":"TRUE","s":"7","e":""}`, `{"n":7,"b":true,"s":"7"`
	for text, want := range map[string]string{
		`{"type":"record","name":"R","fields":[{"name":"n","type":"long"},{"name":"b","type":"boolean"},
			{"name":"s","type":"string"},{"name":"e","type":["null","int"]}]}`: common + `,"e":null}`,
		`{"required":["n"],"properties":{"n":{"anyOf":[{"type":"integer"},{"type":"null"}]},"b":{"type":"boolean"},"e":{"type":"number"}}}`: common + "}",
		`syntax="proto3"; message M { int32 n=1; bool b=2; string s=3; optional int32 e=4; }`:                                               common + "}",
	} {
		s := parsed(t, text, "")
		encoded, err := s.EncodeRow(1, []byte(row))
		if shown, _ := s.Decode(encoded); string(shown) != want {
			t.Errorf("%s: %s, %v", s.Type, shown, err)
		}
		if _, err := s.EncodeRow(1, []byte(strings.Replace(row, "7", "7.5", 1))); err == nil {
			t.Errorf("%s takes a fraction for a whole number", s.Type)
		}
	}
	if key, err := parsed(t, `"string"`, "").EncodeCell(1, []byte("7")); !bytes.HasSuffix(key, []byte("\x027")) {
		t.Errorf("a key: %q, %v", key, err)
	}
}
