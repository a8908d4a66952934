package schema

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/avro"
	"github.com/twmb/avro/ocf"
	"google.golang.org/protobuf/encoding/protowire"
)

const order = `{"type":"record","name":"Order","namespace":"shop","fields":[
	{"name":"id","type":"long"},
	{"name":"sum","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}},
	{"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}},
	{"name":"by","type":["null",{"type":"record","name":"Person","fields":[{"name":"name","type":"string"},{"name":"boss","type":["null","Person"]}]}]},
	{"name":"tags","type":{"type":"map","values":"int"}},
	{"name":"state","type":{"type":"enum","name":"State","symbols":["OPEN","PAID"]}},
	{"name":"raw","type":"bytes"}]}`

var orderValue = map[string]any{"id": int64(9007199254740993), "sum": big.NewRat(1250, 100), "at": time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC),
	"by":   map[string]any{"name": "<ann>", "boss": map[string]any{"name": "bob", "boss": nil}},
	"tags": map[string]any{"b": int32(2), "a": int32(1)}, "state": "PAID", "raw": []byte{0, 255}}

const orderJSON = `{"id":9007199254740993,"sum":12.50,"at":"2026-01-31T12:00:00Z",` +
	`"by":{"name":"<ann>","boss":{"name":"bob","boss":null}},"tags":{"a":1,"b":2},"state":"PAID","raw":"AP8="}`

func parsed(t *testing.T, text, message string, imports ...Import) *Schema {
	t.Helper()
	s, err := Parse(text, message, imports...)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func wantJSON(t *testing.T, what, want string, out []byte, err error) {
	t.Helper()
	var got bytes.Buffer
	if err == nil {
		err = json.Compact(&got, out) // Protobuf's library varies the spaces
	}
	if err != nil || got.String() != want {
		t.Errorf("%s:\n%s, %v, and not\n%s", what, out, err, want)
	}
}

// Values of Avro are JSON with their fields in the order of the schema, exact numbers, and times
// and decimals as people write them. It does not matter how they are framed.
func TestAvroValuesAsJSON(t *testing.T) {
	writer := avro.MustParse(order)
	plain, err := writer.Encode(orderValue)
	if err != nil {
		t.Fatal(err)
	}
	single, err := writer.AppendSingleObject(nil, orderValue)
	if err != nil {
		t.Fatal(err)
	}
	s := parsed(t, order, "")
	for what, value := range map[string][]byte{"plain": plain, "with the id of a registry": append([]byte{0, 0, 0, 0, 17}, plain...), "a single object": single} {
		out, err := s.Decode(value)
		wantJSON(t, what, orderJSON, out, err)
	}
	for what, value := range map[string][]byte{"too long": make([]byte, maxValue+1), "cut": plain[:len(plain)-1],
		"with a byte more": append(bytes.Clone(plain), 0), "empty": {}, "text": []byte("hello")} {
		if out, err := s.Decode(value); err == nil {
			t.Errorf("a value that is %s is %s", what, out)
		}
	}
	var file bytes.Buffer
	w, err := ocf.NewWriter(&file, writer)
	if err == nil {
		err = w.Encode(orderValue)
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	out, ok, err := Contained(file.Bytes())
	if wantJSON(t, "a container", "["+orderJSON+"]", out, err); !ok {
		t.Error("a container is none")
	}
	if _, _, err := Contained(file.Bytes()[:file.Len()/2]); err == nil {
		t.Error("half a container is whole")
	}
}

// Schemas may need types of others, which come first.
func TestAvroTypesOfOtherSchemas(t *testing.T) {
	s := parsed(t, `{"type":"record","name":"Order","fields":[{"name":"by","type":"shop.Person"}]}`, "",
		Import{"person", `{"type":"record","name":"Person","namespace":"shop","fields":[{"name":"name","type":"string"}]}`})
	out, err := s.Decode([]byte("\x06ann"))
	wantJSON(t, "with an import", `{"by":{"name":"ann"}}`, out, err)
}

const orders = `syntax = "proto3"; package shop; import "google/protobuf/timestamp.proto";
	message Order { int64 id = 1; google.protobuf.Timestamp at = 2; repeated Item items = 3; message Item { string sku = 1; } }
	message Payment { string by = 1; }`

// Values of Protobuf are JSON. The message is the one that the person names, or the value's frame,
// or the first one.
func TestProtobufValuesAsJSON(t *testing.T) {
	text := func(b []byte, field protowire.Number, s string) []byte {
		return protowire.AppendString(protowire.AppendTag(b, field, protowire.BytesType), s)
	}
	id := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), 9007199254740993)
	value := text(id, 3, string(text(nil, 1, "A1")))
	const want = `{"id":"9007199254740993","items":[{"sku":"A1"}]}`
	for what, c := range map[string]struct {
		message string
		value   []byte
		want    string
	}{
		"the first message":          {"", value, want},
		"named":                      {"shop.Payment", text(nil, 1, "ann"), `{"by":"ann"}`},
		"named without its package":  {"Item", text(nil, 1, "A1"), `{"sku":"A1"}`},
		"the first one, by a frame":  {"", append([]byte{0, 0, 0, 0, 17, 0}, value...), want},
		"the second one, by a frame": {"", append([]byte{0, 0, 0, 0, 17, 2, 2}, text(nil, 1, "ann")...), `{"by":"ann"}`},
		"an inner one, by a frame":   {"", append([]byte{0, 0, 0, 0, 17, 4, 0, 0}, text(nil, 1, "A1")...), `{"sku":"A1"}`},
	} {
		out, err := parsed(t, orders, c.message).Decode(c.value)
		wantJSON(t, what, c.want, out, err)
	}
	s := parsed(t, orders, "")
	for what, value := range map[string][]byte{"text": []byte("hello"), "another message": text(nil, 9, "x"),
		"a frame with no such message": {0, 0, 0, 0, 17, 2, 80, 8, 1}, "a damaged frame": {0, 0, 0, 0, 17, 3}} {
		if out, err := s.Decode(value); err == nil {
			t.Errorf("%s is %s", what, out)
		}
	}
}

func TestSchemasThatCannotBeRead(t *testing.T) {
	for want, c := range map[string][2]string{
		"is empty":                    {" ", ""},
		"leave out the import":        {`syntax = "proto3"; import "other.proto"; message M {}`, ""},
		`no message "None": it has M`: {`syntax = "proto3"; message M {}`, "None"},
		"has no message":              {`syntax = "proto3";`, ""},
		"syntax error":                {"hello world", ""},
		"unknown":                     {`{"type":"record","name":"R","fields":[{"name":"a","type":"Missing"}]}`, ""},
		"the limit is":                {strings.Repeat("x", MaxText+1), ""},
		"is nested deeper":            {`syntax = "proto3";` + strings.Repeat("message M { // }\n /* } */ option (x) = '}\\'}';", 17) + strings.Repeat("}", 17), ""},
		"or has names with":           {`syntax = "proto3"; message ` + strings.Repeat("M", 201) + ` {}`, ""},
	} {
		if _, err := Parse(c[0], c[1]); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: %v, and not %q", c[0], err, want)
		}
	}
}

// A producer chooses both the schema and the value of a container. Neither long names nor parts
// without bytes make a small value take the memory of the node.
func TestSmallValuesDoNotGrowWithoutBound(t *testing.T) {
	count := func(n int) []byte { return binary.AppendVarint(nil, int64(n)) }
	doubled := `{"type":"record","name":"R0","fields":[]}`
	for i := range 21 {
		doubled = fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":"a","type":%s},{"name":"b","type":"R%d"}]}`, i+1, doubled, i)
	}
	for what, c := range map[string]struct {
		schema string
		value  []byte
	}{
		"long names": {`{"type":"array","items":{"type":"enum","name":"E","symbols":["` + strings.Repeat("x", 100_000) + `"]}}`,
			slices.Concat(count(200), make([]byte, 201))},
		"arrays of nulls": {`{"type":"array","items":{"type":"array","items":"null"}}`,
			slices.Concat(count(1000), bytes.Repeat(append(count(4000), 0), 1000), []byte{0})},
		"records without bytes": {doubled, nil},
	} {
		out, err := parsed(t, c.schema, "").Decode(c.value)
		if !errors.Is(err, errTooLarge) {
			t.Errorf("%s: %d bytes become %d, %v", what, len(c.value), len(out), err)
		}
		text := func(s string) []byte { return append(count(len(s)), s...) }
		mark := make([]byte, 16)
		file := slices.Concat([]byte("Obj\x01"), count(1), text("avro.schema"), text(c.schema), count(0), mark,
			count(1), text(string(c.value)), mark)
		if out, _, err := Contained(file); err == nil {
			t.Errorf("%s: a container of %d bytes becomes %d", what, len(file), len(out))
		}
	}
}
