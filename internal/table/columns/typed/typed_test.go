package typed

import (
	"encoding/binary"
	"math"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/connect"
)

func compile(t *testing.T, of schema.Type, text string, imports ...schema.Import) *Format {
	t.Helper()
	s, err := schema.ParseAs(of, text, imports...)
	if err != nil {
		t.Fatal(err)
	}
	f, err := Compile(s, []byte{0})
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// example is a value with its result: an error's text, or what the columns get, followed by " + " and any extras.
type example struct{ schema, value, want string }

func (e example) check(t *testing.T, d *Decoder, f *Format) {
	t.Helper()
	if got := result(d, f, e.value); got != e.want {
		t.Errorf("%s with %.60q:\n got %.200s\nwant %s", e.schema, e.value, got, e.want)
	}
}

func result(d *Decoder, f *Format, value string) string {
	v, err := d.Decode(f, []byte(value))
	if err != nil {
		return err.Error()
	}
	extras, _ := d.Extras(f.Type, v) // JSON returns the same error.
	dropExtras(v)
	text, err := d.JSON(f.Type, v)
	if err != nil {
		return err.Error()
	}
	return strings.TrimSuffix(string(text)+" + "+string(extras), " + ")
}

func dropExtras(v *Value) {
	v.extra = 0
	for i := range v.Items {
		dropExtras(&v.Items[i])
	}
}

func varint(n int64) string { return string(binary.AppendVarint(nil, n)) }

func TestAvro(t *testing.T) {
	const decimal = `{"type":"bytes","logicalType":"decimal","precision":2,"scale":1}`
	var d Decoder
	for _, e := range []example{
		{`{"type":"long","logicalType":"timestamp-millis"}`, varint(-1), `"1969-12-31T23:59:59.999Z"`},
		{`{"type":"long","logicalType":"timestamp-millis"}`, varint(math.MaxInt64), `null + 9223372036854775807`},
		{`{"type":"long","logicalType":"timestamp-nanos"}`, varint(1), `1`},
		{`{"type":"string","logicalType":"date"}`, "\x02x", `"x"`},
		{`{"type":"long","connect.name":"io.debezium.time.MicroTimestamp"}`, varint(1), `"1970-01-01T00:00:00.000001"`},
		{`{"type":"long","connect.name":"io.debezium.time.MicroTime"}`, varint(dayMicros), `null + 86400000000`},
		{`{"type":"string","connect.name":"io.debezium.time.ZonedTimestamp"}`, "\x10infinity", `null + "infinity"`},
		{decimal, "\x04\xff\x9d", `-9.9`},
		{decimal, "\x02\x64", `null + 10.0`},
		{decimal, "\x00", `null + ""`},
		{`{"type":"bytes","logicalType":"decimal","precision":50,"scale":3}`, "\x02\xff", `"-0.001"`},
		{`{"type":"bytes","logicalType":"big-decimal"}`, "\x06\x02\x07\x03", `"700"`},
		{`{"type":"fixed","name":"F","size":16,"logicalType":"uuid"}`, strings.Repeat("\x11", 16), `"11111111-1111-1111-1111-111111111111"`},
		{`{"type":"fixed","name":"F","size":12,"logicalType":"duration"}`, "\x01\x00\x00\x00\x02\x00\x00\x00\x03\x00\x00\x00", `"P1M2DT0.003S"`},
		{`["int","null","string"]`, "\x04\x02x", `"x"`},
		{`["bytes","string"]`, "\x00\x02x", `{"bytes":"eA=="}`},
		{`{"type":"map","values":"int"}`, "\x04\x02b\x02\x02a\x04\x01\x06\x02b\x06\x00", `{"a":2,"b":3}`},
		{`"int"`, varint(1 << 31), errOtherSchema.Error()},
		{`"boolean"`, "\x02", errOtherSchema.Error()},
		{`"string"`, "\x02\xff", errNotUTF8.Error()},
		{`"null"`, "ab", "2 bytes are left over, so it was written with another schema"},
		{`{"type":"array","items":"null"}`, varint(math.MaxInt64), errTooMany.Error()},
		{`{"type":"record","name":"R","fields":[{"name":"a","type":"R"},{"name":"b","type":"R"}]}`, "", errTooDeep.Error()},
		{`"string"`, varint(3<<20) + strings.Repeat("\x01", 3<<20), errTooLong.Error()},
	} {
		e.check(t, &d, compile(t, schema.Avro, e.schema))
	}
}

func TestProtobuf(t *testing.T) {
	const head = `syntax = "proto3"; import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto";
		import "google/type/date.proto"; import "confluent/meta.proto"; import "confluent/type/decimal.proto"; `
	const price = `confluent.type.Decimal a = 1 [(confluent.field_meta) = {params: [{key: "precision", value: "5"}, {key: "scale", value: "2"}]}];`
	var deep []byte
	for range maxNesting {
		deep = protowire.AppendBytes([]byte{0x0a}, deep)
	}
	var d Decoder
	for _, e := range []example{
		{`int32 a = 1; optional int32 b = 2; string c = 3; repeated M d = 4; M e = 5; uint64 f = 6;`, "", `{"a":0,"c":"","d":[],"f":0}`},
		{`fixed64 a = 1;`, "\x09" + strings.Repeat("\xff", 8), `{"a":18446744073709551615}`},
		{`repeated sint32 a = 1;`, "\x08\x01\x0a\x02\x02\x03", `{"a":[-1,1,-2]}`},
		{`enum E { Z = 0; } E a = 1; E b = 2;`, "\x10\x07", `{"a":"Z","b":"7"}`},
		{`oneof o { int32 a = 1; int32 b = 2; }`, "\x10\x07\x08\x00", `{"a":0}`},
		{`message I { int32 x = 1; int32 y = 2; } I a = 1;`, "\x0a\x02\x08\x01\x0a\x02\x10\x02", `{"a":{"x":1,"y":2}}`},
		{`map<int32, M> a = 1;`, "\x0a\x00\x0a\x02\x08\x00", `{"a":{"0":{"a":{}}}}`},
		{`int32 a = 1;`, "\x10\x07", `{"a":0} + {"_unknown":"EAc="}`},
		{`google.protobuf.Int32Value a = 1;`, "\x0a\x00", `{"a":0}`},
		{`google.protobuf.Timestamp a = 1;`, "\x0a\x04\x08\x01\x10\x01", `{"a":"1970-01-01T00:00:01Z"} + {"a":{"seconds":1,"nanos":1}}`},
		{`google.type.Date a = 1;`, "\x0a\x04\x10\x02\x18\x03", `{"a":null} + {"a":{"year":0,"month":2,"day":3}}`},
		{price, "\x0a\x05\x0a\x01\xf1\x18\x01", `{"a":-1.50}`},
		{price, "\x0a\x05\x0a\x01\x01\x18\x03", `{"a":null} + {"a":{"value":"AQ==","precision":0,"scale":3}}`},
		{`confluent.type.Decimal a = 1;`, "\x0a\x05\x0a\x01\x0f\x18\x01", `{"a":"1.5"}`},
		{`int32 a = 1;`, "\x08\x80\x80\x80\x80\x10", errOtherSchema.Error()},
		{`string a = 1;`, "\x0a\x05x", errOtherSchema.Error()},
		{`M a = 1;`, string(deep), errTooDeep.Error()},
	} {
		e.check(t, &d, compile(t, schema.Protobuf, head+"message M {"+e.schema+"}"))
	}
	group := example{`syntax = "proto2"; message M { repeated group G = 1 { optional int32 x = 2; } }`, "\x0b\x10\x01\x0c\x0b\x0c", `{"g":[{"x":1},{}]}`}
	group.check(t, &d, compile(t, schema.Protobuf, group.schema))
}

func TestJSONSchema(t *testing.T) {
	const object = `{"properties":{"z":{"type":["integer","null"]},"a":{"type":"array","items":{"$ref":"#"}}}}`
	const at = `{"oneOf":[{"type":"null"},{"$ref":"common.json#/definitions/a~1t"}]}`
	common := schema.Import{Name: "common.json", Text: `{"definitions":{"a/t":{"type":"string","format":"date-time"}}}`}
	var d Decoder
	for _, e := range []example{
		{object, ` { "a" : [ ] , "\u007a" : 1.0e2 } `, `{"z":100,"a":[]}`},
		{object, `{"x":[1, "} \""],"a":[{},{"y":2}]}`, `{"a":[{},{}]} + {"a":{"1":{"y":2}},"x":[1,"} \""]}`},
		{object, `{"z":9223372036854775808,"a":"x"}`, `{"z":null,"a":null} + {"z":9223372036854775808,"a":"x"}`},
		{object, `{"z":1e999999999}`, `{"z":null} + {"z":1e999999999}`},
		{object, `{"z":1,"z":2}`, errRepeated.Error()},
		{object, `[]`, errMismatch.Error()},
		{object, `{"z":`, errNotJSON.Error()},
		{object, strings.Repeat(`{"a":[`, 51) + strings.Repeat(`]}`, 51), errTooDeep.Error()},
		{`{"type":"number"}`, `0.30000000000000004`, `0.30000000000000004`},
		{`{"type":"number"}`, `9007199254740993`, `9007199254740992 + 9007199254740993`},
		{`{"type":"number"}`, `1e-999`, `0 + 1e-999`},
		{`{"type":"string"}`, `"\ud83d\ude00\uFFFD"`, "\"😀\ufffd\""},
		{`{"type":"string"}`, `"\ud83d\\ufffd"`, `null + "\ud83d\\ufffd"`},
		{`{"enum":["a"]}`, `1`, `null + 1`},
		{`{"type":["string","number"]}`, `1.000000000000000000001`, `1.000000000000000000001`},
		{`{"type":"integer","title":"date"}`, `20200101`, `20200101`},
		{`{"additionalProperties":{"type":"integer"}}`, `{"a":1,"a":2}`, `{"a":2} + {"a":1,"a":2}`},
		{`{"allOf":[{"properties":{"b":{}}},{"properties":{"a":{}}}]}`, `{"a":1,"b":2}`, `{"b":2,"a":1}`},
		{at, `"2020-01-01T01:00:00.500000000+01:00"`, `"2020-01-01T00:00:00.5Z"`},
		{at, `"2020-01-01T00:00:00.0000001Z"`, `"2020-01-01T00:00:00Z" + "2020-01-01T00:00:00.0000001Z"`},
		{`{"type":"number","title":"` + connect.Decimal + `","connect.type":"bytes","connect.parameters":{"scale":"2"}}`, `1.5`, `1.50`},
	} {
		e.check(t, &d, compile(t, schema.JSON, e.schema, common))
	}
}

func TestConnect(t *testing.T) {
	const decimal = `{"type":"bytes","name":"` + connect.Decimal + `","parameters":{"scale":"2"}}`
	const variable = `{"type":"struct","name":"io.debezium.data.VariableScaleDecimal",
		"fields":[{"field":"scale","type":"int32"},{"field":"value","type":"bytes"}]}`
	var d Decoder
	for _, e := range []example{
		{decimal, `"/2o="`, `-1.50`},
		{decimal, `-1.28`, `-1.28`},
		{decimal, `0.001`, `null + 0.001`},
		{decimal, `"?"`, `null + "?"`},
		{`{"type":"float"}`, `1234567.89`, `1234567.9 + 1234567.89`},
		{`{"type":"float"}`, `1e-60`, `0 + 1e-60`},
		{`{"type":"float"}`, `"-Infinity"`, `"-Infinity"`},
		{`{"type":"float"}`, `2.14748365E9`, `2147483600`},
		{`{"type":"double"}`, `2.82879384806159008E17`, `282879384806159000`},
		{`{"type":"double"}`, `9007199254740993`, `9007199254740992 + 9007199254740993`},
		{variable, `{"scale":3,"value":"AQ=="}`, `"0.001"`},
		{`{"type":"int32","name":"io.debezium.time.Date"}`, `-1`, `"1969-12-31"`},
		{`{"type":"array","items":{"type":"float"}}`, `[0.1,"NaN",null,"1"]`, `[0.1,"NaN",null,null] + {"3":"1"}`},
		{`{"type":"map","keys":{"type":"int8"},"values":{"type":"boolean"}}`, `[[1,true],[2]]`, `[{"key":1,"value":true},null] + {"1":[2]}`},
	} {
		e.check(t, &d, CompileConnect([]byte(e.schema)))
	}
}
