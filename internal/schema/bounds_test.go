package schema

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/avro"
	"github.com/twmb/avro/ocf"
	"google.golang.org/protobuf/encoding/protowire"
)

func embedded(field protowire.Number, b []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, field, protowire.BytesType), b)
}

const withAny = `syntax="proto3"; import "google/protobuf/any.proto";
	message M { google.protobuf.Any a = 1; M m = 2; bytes b = 3; repeated M l = 4; map<int32, M> by = 5; }`

// inAny puts a message M of withAny into the field a of another one, a number of times.
func inAny(times int, value []byte) []byte {
	for range times {
		value = embedded(1, append(embedded(1, []byte("/M")), embedded(2, value)...))
	}
	return value
}

func TestCostlyValuesAreRefusedWithLittleMemory(t *testing.T) {
	count := func(n int) []byte { return binary.AppendVarint(nil, int64(n)) }
	array := func(n int, item string) []byte {
		return slices.Concat(count(n), bytes.Repeat([]byte(item), n), count(0))
	}
	var messages []byte
	for range maxNesting {
		messages = embedded(2, messages)
	}
	var types []string
	for i := range 2000 {
		types = append(types, fmt.Sprintf(`{"type":"fixed","size":1,"name":"F%d"}`, i))
	}
	chain := `"boolean"`
	for i := range 90 {
		chain = fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":"a","type":%s}]}`, i, chain)
	}
	const own = `syntax="proto3"; package google.protobuf; `
	const tree = `{"type":"record","name":"R","fields":[{"name":"a","type":{"type":"%s","%s":"R"}}]}`
	for _, c := range []struct {
		what, schema string
		value        []byte
		want         string
	}{
		{"nested Any", withAny, inAny(4000, nil), "nested deeper"},
		{"nested Any in a map in a list", withAny, embedded(4, embedded(5, embedded(2, inAny(100, nil)))), "nested deeper"},
		{"a large value in many Any", withAny, inAny(40, embedded(3, make([]byte, 1_000_000))), "too large"},
		{"nested messages", withAny, messages, "nested deeper"},
		{"long symbols", `syntax="proto3"; enum E {` + strings.Repeat("x", maxName) + `=0;} message M {repeated E e=1;}`,
			embedded(1, make([]byte, 100_000)), "too large"},
		{"another Any", own + `message Any {}`, nil, "import it"},
		{"a wrapper of itself", own + `message BoolValue {BoolValue value=1;}`, nil, "import it"},
		{"nested options", `option (x) = {` + strings.Repeat("a<", 50_000) + strings.Repeat(">", 50_000) + `};`, nil, "nested deeper"},
		{"a long namespace", `{"type":"record","name":"R","namespace":"` + strings.Repeat("x", 100_000) +
			`","fields":[{"name":"a","type":[` + strings.Join(types, ",") + `]}]}`, nil, "a name with more"},
		{"a large scale", `{"type":"array","items":{"type":"bytes","logicalType":"decimal","precision":60000,"scale":60000}}`, array(2000, "\x02\x01"), "too large"},
		{"large scales in the value", `{"type":"array","items":{"type":"bytes","logicalType":"big-decimal"}}`,
			array(2000, "\x0a\x02\x01"+string(count(60000))), "too large"},
		{"nested arrays that claim many items", fmt.Sprintf(tree, "array", "items"), bytes.Repeat(count(20_000), 10_000), "nested deeper"},
		{"nested maps that claim many items", fmt.Sprintf(tree, "map", "values"), bytes.Repeat(append(count(4000), 0), 10_000), "nested deeper"},
		{"many records in one byte", `{"type":"array","items":` + chain + `}`, array(10_000, "\x00"), "too large"},
		{"a nested schema", strings.Repeat(`{"type":"array","items":`, 990) + `"int"` + strings.Repeat("}", 990), nil, "nested deeper"},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		s, err := Parse(c.schema, "")
		if err == nil {
			_, err = s.Decode(c.value)
		}
		runtime.ReadMemStats(&after)
		if took := (after.TotalAlloc - before.TotalAlloc) >> 20; err == nil || !strings.Contains(err.Error(), c.want) || took > 32 {
			t.Errorf("%s: %.200v, after %d MiB", c.what, err, took)
		}
	}
}

func TestValuesWithinTheBoundsAreShown(t *testing.T) {
	for _, c := range []struct{ schema, value, want string }{
		{withAny, string(inAny(2, nil)), `{"a":{"@type":"/M","a":{"@type":"/M","b":"","l":[],"by":{}},"b":"","l":[],"by":{}},"b":"","l":[],"by":{}}`},
		{`syntax="proto3"; package google.protobuf; message BoolValue {bool value=1;}`, "\x08\x01", "true"},
		{`["null",{"type":"bytes","logicalType":"big-decimal"}]`, "\x02\x06\x02\x7b\x04", "1.23"},
		{`{"type":"map","values":"float"}`, "\x01\x0c\x02a\x00\x00\x80\x3f\x00", `{"a":1}`}, // a block with its size
		{`{"type":"record","name":"array","fields":[{"name":"a","type":{"type":"array","items":"boolean"}}]}`, "\x02\x01\x00", `{"a":[true]}`},
	} {
		out, err := parsed(t, c.schema, "").Decode([]byte(c.value))
		wantJSON(t, c.schema, c.want, out, err)
	}
}

func TestCompressedContainersAreBounded(t *testing.T) {
	for _, last := range []string{"c", strings.Repeat("c", 2*maxValue)} {
		for _, codec := range []ocf.Codec{ocf.DeflateCodec(1), ocf.SnappyCodec(), ocf.MustZstdCodec(nil, nil)} {
			var file bytes.Buffer
			w, err := ocf.NewWriter(&file, avro.MustParse(`"string"`), ocf.WithCodec(codec), ocf.WithBlockCount(2))
			if err == nil {
				err = errors.Join(w.Encode("a"), w.Encode("b"), w.Encode(last), w.Close())
			}
			if err != nil {
				t.Fatal(err)
			}
			if out, _, err := Contained(file.Bytes()); last == "c" {
				wantJSON(t, codec.Name(), `["a","b","c"]`, out, err)
			} else if err == nil {
				t.Errorf("%s: %d bytes become %d", codec.Name(), file.Len(), len(out))
			}
		}
	}
}

// The default of each level has that of the level below twice. A container brings such a schema
// with it, and is decoded without being asked for.
func TestDefaultsTakeNoMemory(t *testing.T) {
	text := `{"type":"record","name":"R0","fields":[{"name":"a","type":"string","default":"` + strings.Repeat("x", 100) + `"}]}`
	for i := range 17 {
		text = fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":"a","type":%s,"default":{}},{"name":"b","type":"R%d","default":{}}]}`, i+1, text, i)
	}
	header, err := containerHeader.Encode(map[string][]byte{"avro.schema": []byte(text)})
	if err != nil {
		t.Fatal(err)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	out, _, err := Contained(slices.Concat([]byte("Obj\x01"), header, make([]byte, syncBytes)))
	runtime.ReadMemStats(&after)
	wantJSON(t, "an empty container", "[]", out, err)
	if took := (after.TotalAlloc - before.TotalAlloc) >> 20; took > 8 {
		t.Errorf("a schema of %d bytes takes %d MiB", len(text), took)
	}
}
