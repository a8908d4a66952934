package schema

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/twmb/avro"
)

func anyOf(url string, value []byte) []byte {
	return append(embedded(1, []byte(url)), embedded(2, value)...)
}

// Values that Confluent's serializers write, with schemas that its registry takes, are shown.
func TestValuesOfCommonRegistrySchemas(t *testing.T) {
	record := func(space, field string) string {
		return `{"type":"record","name":"R","namespace":"` + space + `","fields":[` + field + `]}`
	}
	const proto3 = `syntax="proto3"; `
	for _, c := range []struct{ name, schema, value, want string }{
		{"zero values of Protobuf", proto3 + `enum S{OPEN=0;PAID=1;} message M{int32 id=1; bool paid=2; S state=3;}`, "\x00\x08\x07", `"paid":false,"state":"OPEN"`},
		{"google/type", proto3 + `import "google/type/money.proto"; message M{google.type.Money sum=1;}`, "\x00\x0a\x05\x0a\x03EUR", `"EUR"`},
		{"confluent/meta", proto3 + `import "confluent/meta.proto"; message M{int32 id=1 [(confluent.field_meta)={doc:"x"}];}`, "\x00\x08\x07", `"id":7`},
		{"Any with an imported type", proto3 + `import "google/protobuf/any.proto"; import "google/protobuf/wrappers.proto"; ` +
			`message M{int32 id=1; google.protobuf.Any a=2;}`,
			"\x00\x08\x07" + string(embedded(2, anyOf("type.googleapis.com/google.protobuf.StringValue", embedded(1, []byte("x"))))), `"id":7`},
		{"JSON Schema", `{"$schema":"http://json-schema.org/draft-07/schema#","type":"object","properties":{"id":{"type":"integer"}}}`, `{"id":7}`, `"id":7`},
		{"Avro default of another type", record("a", `{"name":"s","type":"string","default":null}`), "\x02x", `"s":"x"`},
		{"Avro decimal without precision", record("a", `{"name":"d","type":{"type":"bytes","logicalType":"decimal","scale":2}}`), "\x02\x64", `"d":`},
		{"Avro name beyond ASCII", record("a", `{"name":"größe","type":"int"}`), "\x0e", `"größe":7`},
		{"Avro local timestamp", record("a", `{"name":"t","type":{"type":"long","logicalType":"local-timestamp-millis"}}`), "\x00", `"1970-01-01T00:00:00"`},
		{"Avro double", record("a", `{"name":"n","type":"double"}`), "\x00\x00\x00\x00\x87\xd6\x32\x41", `"n":1234567`},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, err := Parse(c.schema, "")
			if err != nil {
				t.Fatal(err)
			}
			out, err := s.Decode([]byte("\x00\x00\x00\x00\x01" + c.value))
			var got bytes.Buffer
			if err == nil {
				err = json.Compact(&got, out)
			}
			if err != nil || !strings.Contains(got.String(), c.want) {
				t.Errorf("%s, %v, without %s", out, err, c.want)
			}
		})
	}
}

func TestEncodedValuesAreDecodedAsTheyWereGiven(t *testing.T) {
	logical := func(kind, name string) string { return `{"name":"F","type":` + kind + `,"logicalType":"` + name + `"}` }
	for _, c := range [][3]string{
		{order, orderJSON},
		{logical(`"int"`, "date"), `"1969-12-31"`},
		{logical(`"long"`, "time-micros"), `"23:59:59.000001"`},
		{logical(`"long"`, "timestamp-millis"), `"1969-12-31T23:59:59.999Z"`},
		{logical(`"long"`, "timestamp-millis"), `9223372036854775807`},
		{logical(`"long"`, "local-timestamp-nanos"), `"2026-01-31T12:00:00.000000001"`},
		{logical(`"fixed","size":4,"scale":2`, "decimal"), `-1.28`},
		{logical(`"bytes"`, "big-decimal"), `-0.129`},
		{logical(`"fixed","size":12`, "duration"), `"P1Y3M15DT1H30M0.500S"`},
		{logical(`"fixed","size":16`, "uuid"), `"00112233-4455-6677-8899-aabbccddeeff"`},
		{`{"type":"array","items":["int","long","double","string"]}`, `[1,9007199254740993,0.5,"7","NaN"]`},
		{`{"type":"object","required":["a"]}`, `{"b":1.50,"a":null}`},
		{orders, `{"id":"0","items":[]}`},
		{orders, `{"by":"ann"}`, "Payment"},
		{`syntax="proto3"; message M { map<string,string> m = 1; message N { bool b = 1; } }`, `{"b":false}`, "N"},
	} {
		value, err := parsed(t, c[0], c[2]).Encode(7, []byte(c[1]))
		if err == nil {
			value, err = parsed(t, c[0], "").Decode(value)
		}
		wantJSON(t, c[0], c[1], value, err)
	}
}

func TestAnotherLibraryReadsDefaultsAndNamedBranches(t *testing.T) {
	const text = `{"type":"record","name":"R","fields":[{"name":"a","type":"bytes","default":"\u00ff"},{"name":"b","type":["int","long"]}]}`
	got, err := parsed(t, text, "").Encode(1, []byte(`{"b":{"long":1}}`))
	want, _ := avro.MustParse(text).AppendEncode([]byte{0, 0, 0, 0, 1}, map[string]any{"b": map[string]any{"long": 1}})
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("%x, %v, and not %x", got, err, want)
	}
}

func TestValuesThatDoNotFitAreRefusedWithTheirPlace(t *testing.T) {
	for _, c := range [][3]string{
		{order, `{}`, "id: the field is missing"},
		{order, `{"di":1}`, "di: the schema has no such field"},
		{order, strings.Replace(orderJSON, "12.50", "12.505", 1), "sum: 12.505 does not fit"},
		{order, strings.Replace(orderJSON, `"bob"`, "1", 1), "by: boss: name: 1 does not fit the type string"},
		{`"int"`, `2147483648`, "does not fit"},
		{`"double"`, `1e99999999`, "exponent"},
		{orders, `{"di":1}`, "unknown field"},
		{`{"properties":{"a":{"type":"string"}}}`, `{"a":1}`, "/a"},
		{`{"allOf":[{"items":{"$ref":"#"}},{"items":{"$ref":"#"}}]}`, strings.Repeat("[", 60) + strings.Repeat("]", 60), "too complex"},
	} {
		if _, err := parsed(t, c[0], "").Encode(1, []byte(c[1])); err == nil || !strings.Contains(err.Error(), c[2]) {
			t.Errorf("%s: %v, and not %q", c[1], err, c[2])
		}
	}
}

func TestTextThatIsNotUTF8IsNotEncoded(t *testing.T) {
	for of, text := range map[Type]string{Avro: `{"type":"map","values":"string"}`, JSON: `{}`} {
		s, err := ParseAs(of, text)
		if err != nil {
			t.Fatal(err)
		}

		for _, encode := range []func(uint32, []byte) ([]byte, error){s.Encode, s.EncodeStandard, s.EncodeRow, s.EncodeCell} {
			if got, err := encode(1, []byte("{\"name\":\"Zo\xeb\"}")); !errors.Is(err, errNotUTF8) {
				t.Errorf("%s: %q, %v", of, got, err)
			}
		}
	}
}
