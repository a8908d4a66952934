package search

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/schema/connect"
)

func decimalOf(scale int) string {
	return fmt.Sprintf(`"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"%d"}`, scale)
}

func typeNamed(name string) string { return fmt.Sprintf(`"name":%q`, name) }

// withField returns a record's value with one field f. schema has the members of the field's schema.
func withField(schema, content string) string {
	return `{"schema":{"type":"struct","fields":[{` + schema + `,"field":"f"}]}, "payload":{"plain":"B88=", "f":` + content + `}}`
}

// logicalValues has an empty readable form where the value must stay as it is.
var logicalValues = []struct{ schema, stored, readable string }{
	{decimalOf(2), `"B88="`, `19.99`},
	{decimalOf(3), `"\/w=="`, `-0.001`},
	{decimalOf(-2), `"AQ=="`, `100`},
	{decimalOf(1), `"AQAAAAAAAAAB"`, `1844674407370955161.7`},
	{decimalOf(2), `1234`, ``},
	{decimalOf(2), `null`, ``},
	{decimalOf(2), `""`, ``},
	{decimalOf(2), `"19.99"`, ``},
	{decimalOf(1e9), `"AQ=="`, ``},
	{typeNamed(connect.ConnectTypes + "Decimal"), `"AQ=="`, ``},
	{typeNamed(connect.VariableScaleDecimal), `{"scale":1,"value":"B88="}`, `199.9`},
	{typeNamed(connect.ConnectTypes + "Date"), `20484`, `"2026-01-31"`},
	{typeNamed(connect.ConnectTypes + "Time"), `45000500`, `"12:30:00.5"`},
	{typeNamed(connect.ConnectTypes + "Timestamp"), `-1`, `"1969-12-31T23:59:59.999Z"`},
	{typeNamed(connect.DebeziumTimes + "Date"), `-1`, `"1969-12-31"`},
	{typeNamed(connect.DebeziumTimes + "Date"), `9223372036854775807`, ``},
	{typeNamed(connect.DebeziumTimes + "Time"), `1000`, `"00:00:01"`},
	{typeNamed(connect.DebeziumTimes + "MicroTime"), `1`, `"00:00:00.000001"`},
	{typeNamed(connect.DebeziumTimes + "MicroTime"), `90000000000`, ``},
	{typeNamed(connect.DebeziumTimes + "NanoTime"), `1`, `"00:00:00.000000001"`},
	{typeNamed(connect.DebeziumTimes + "Timestamp"), `1769860800000`, `"2026-01-31T12:00:00.000"`},
	{typeNamed(connect.DebeziumTimes + "MicroTimestamp"), `1769860800000001`, `"2026-01-31T12:00:00.000001"`},
	{typeNamed(connect.DebeziumTimes + "MicroTimestamp"), `9223372036825200000`, ``},
	{typeNamed(connect.DebeziumTimes + "NanoTimestamp"), `1769860800000000001`, `"2026-01-31T12:00:00.000000001"`},
	{typeNamed(connect.DebeziumTimes + "Year"), `2026`, ``},
	{`"type":"array","items":{` + decimalOf(2) + `}`, `["B88=", null,"AQ=="]`, `[19.99, null,0.01]`},
	{`"type":"map","keys":{"type":"string"},"values":{` + decimalOf(2) + `}`, `{"AQ==":"B88="}`, `{"AQ==":19.99}`},
	{`"type":"map","keys":{` + decimalOf(0) + `},"values":{` + decimalOf(2) + `}`, `[["AQ==","AQ=="]]`, `[[1,0.01]]`},
}

func TestLogicalTypesBecomeReadable(t *testing.T) {
	inCloudEvent := func(data string) string { return cloudChange + data + "}" }

	var shared converter // It must notice each change of the schema.
	for _, c := range logicalValues {
		stored := withField(c.schema, c.stored)
		want := stored
		if c.readable != "" {
			want = withField(c.schema, c.readable)
		}

		got := shared.readable(&kgo.Record{Key: []byte(stored), Value: []byte(inCloudEvent(stored))})
		if string(got.Key) != want || string(got.Value) != inCloudEvent(want) {
			t.Errorf("got %s and %s, want %s", got.Key, got.Value, want)
		}
	}
}

func TestSearchesFindBothFormsOfALogicalValue(t *testing.T) {
	for _, c := range []struct{ schema, stored, matching, others string }{
		{decimalOf(2), `"B88="`,
			`f = 19.99; f = 19.990; f > 5; f != 20; 19.99; key.f = 19.99; f contains .99; f = B88=; f = "B88="; B88; f = "B88=" and f < 20`,
			`f != 19.99; not f = 19.99; f > 100; f != "B88="; plain = 19.99`},
		{typeNamed(connect.VariableScaleDecimal), `{"scale":1,"value":"B88="}`, `f = 199.9; f.scale = 1; f.value = "B88="`, `f != 199.9`},
		{typeNamed(connect.DebeziumTimes + "Date"), `20484`,
			`f = 2026-01-31; f > 2025-12-31; f = 20484; f = "20484"; f > 20000; f contains 048`, `f != 20484; f != 2026-01-31; f < 3000; f > 2026-01-31`},
		{typeNamed(connect.ConnectTypes + "Time"), `45000000`, `f = 12:30:00; f > 09:00`, `f > 12:30:00`},
		{typeNamed(connect.ConnectTypes + "Timestamp"), `1769860800000`,
			`f = 2026-01-31; f = 2026-01-31 12:00; f >= 2026-01-31T12:00:00Z; f = 2026-01-31T12:00:00.000Z; f < 2026-01-31T12:00:00.5`,
			`f < 2026-01-31T12:00:00Z; f > 1769860800000`},
	} {
		stored := []byte(withField(c.schema, c.stored))
		for want, queries := range map[bool]string{true: c.matching, false: c.others} {
			for query := range strings.SplitSeq(queries, "; ") {
				s := Parse(query)
				got := s.Match(&kgo.Record{Key: stored, Value: stored})
				if got != want || got && len(s.Doubts()) > 0 {
					t.Errorf("%s on %s: %v, with the warnings %q", query, c.stored, got, s.Doubts())
				}
			}
		}
	}
}

func FuzzReadable(f *testing.F) {
	for _, c := range logicalValues {
		f.Add(withField(c.schema, c.stored))
	}

	f.Fuzz(func(t *testing.T, stored string) {
		r := &kgo.Record{Value: []byte(stored)}
		got := Readable(r).Value
		if string(r.Value) != stored {
			t.Error("the record was changed")
		}
		if json.Valid(r.Value) && !json.Valid(got) {
			t.Errorf("%s is no JSON", got)
		}
	})
}
