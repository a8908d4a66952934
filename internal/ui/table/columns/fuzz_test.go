package columns

import (
	"encoding/json"
	"testing"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"
)

func FuzzEachRecordBecomesOneRow(fuzz *testing.F) {
	registry := newFixture(fuzz)
	seeds := [][]byte{
		registry.encode(
			record("R", "a", array(`["null","R"]`), "d", decimal(20, 2), "m", `{"type":"map","values":["int","float","string"]}`,
				"t", `{"type":"long","logicalType":"timestamp-millis"}`),
			`{"a":[null,{"a":[],"d":0,"m":{},"t":0}],"d":1.5,"m":{"a":1,"b":"x"},"t":5}`),
		registry.encode(`syntax = "proto3"; import "google/protobuf/struct.proto"; import "google/protobuf/timestamp.proto";
			message M { map<uint64, M> m = 1; repeated sint32 a = 2; oneof o { google.protobuf.Value v = 3; string s = 4; }
				repeated google.protobuf.Timestamp t = 5; }`,
			`{"m":{"1":{"s":"x"}},"a":[1,-2],"v":{"k":[1,null]},"t":["2020-01-01T00:00:00.000000001Z"]}`),
		registry.encode(`{"properties":{"a":{"type":"array","items":{"$ref":"#"}},"d":{"type":"number"},
			"m":{"additionalProperties":{"type":"integer"}},"t":{"type":"string","format":"date-time"}}}`,
			`{"a":[{"x":"\n"}],"d":1e3,"m":{"a":1,"b":2},"t":"2020-01-01T00:00:00.5+01:00"}`),
		[]byte(envelope),
		[]byte(`{"schema":{"type":"map","keys":{"type":"int8"},"values":{"type":"bytes","name":"org.apache.kafka.connect.data.Decimal",
			"parameters":{"scale":"2"}}},"payload":[[1,"AQ=="],[2,1.5]]}`),
	}
	for _, seed := range seeds {
		fuzz.Add(seed)
	}
	fuzz.Fuzz(func(t *testing.T, data []byte) {
		f := newFixture(t)
		f.schemas = registry.schemas
		r := kgo.Record{Key: data, Value: data}
		f.addRecord(r)
		f.add(seeds[0])
		f.addRecord(r)
		if rows := f.rows(f.finish()); len(rows) != 3 || rows[0] != rows[2] {
			t.Errorf("got %q", rows)
		}
		format, payload, err := f.values.of(t.Context(), &r)
		f.check(err)
		if format.binding == nil {
			return
		}
		var own ownValues
		_, err = f.decodeValue(format, payload, &own)
		for _, text := range [][]byte{f.decodeKey(format, payload), own[ownExtra].Bytes} {
			if err == nil && text != nil && (!json.Valid(text) || !utf8.Valid(text)) {
				t.Errorf("invalid JSON: %q", text)
			}
		}
	})
}
