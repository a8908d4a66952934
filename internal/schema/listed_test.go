package schema

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
)

// Each text has a few kilobytes, and a little more of the same takes gigabytes.
func TestListedValuesAreCheckedInLittleMemory(t *testing.T) {
	const levels = 18 // each doubles the errors
	var doubling string
	for i := range levels {
		doubling += fmt.Sprintf(`"%d":{"allOf":[{"$ref":"#/$defs/%d"},{"$ref":"#/$defs/%[2]d"}]},`, i, i+1)
	}
	for name, text := range map[string]string{
		"rules that only a dynamic anchor leads to": `{"$schema":"https://json-schema.org/draft/2020-12/schema","$ref":"inner","$defs":{` + doubling +
			fmt.Sprintf(`"%d":false,`, levels) + `"outer":{"$dynamicAnchor":"x","$ref":"#/$defs/0"},
			"inner":{"$id":"inner","$dynamicRef":"#x","$defs":{"x":{"$dynamicAnchor":"x"}}}}}`,
		"a repeated class of Unicode": `{"anyOf":[` + series(16, `{"pattern":"^\\pL{990}%d$"}`) + `]}`,
		"many classes of Unicode":     `{"anyOf":[` + series(8, `{"pattern":"`+strings.Repeat(`\\pL`, 660)+`%d"}`) + `]}`,
	} {
		reader, writer := parsedAs(t, JSON, text), parsedAs(t, JSON, `{"const":"a"}`)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		reasons := reader.Unreadable(writer)
		runtime.ReadMemStats(&after)
		if took := (after.TotalAlloc - before.TotalAlloc) >> 20; took > 64 || len(reasons) == 0 {
			t.Errorf("%s: %d bytes take %d MiB: %v", name, len(text), took, reasons)
		}
	}
}

func TestAPatternThatBoundsALengthIsCheap(t *testing.T) {
	s := parsedAs(t, JSON, `{"items":{"pattern":"^[^<>]{1,1000}$"}}`)
	if _, err := s.Encode(1, []byte("["+series(100, `"%0200d"`)+"]")); err != nil {
		t.Errorf("100 lines of 200 characters: %v", err)
	}
	if got := verdict(JSON, `{"pattern":"^[a-z0-9-]{1,255}$"}`, `{"enum":[`+series(2000, `"%036d"`)+`]}`); got != noDifferences {
		t.Errorf("a pattern in place of 2,000 ids: %s", got)
	}
}

// Draft 7 ignores the keywords beside a $ref. Comparing and encoding must agree on that.
func TestAConstBesideAReferenceCountsAlwaysOrNever(t *testing.T) {
	writer := parsedAs(t, JSON, `{"$ref":"#/definitions/kind","const":"a","definitions":{"kind":{"type":"string"}}}`)
	_, err := writer.Encode(1, []byte(`"b"`))
	if reasons := parsedAs(t, JSON, `{"const":"a"}`).Unreadable(writer); err == nil && len(reasons) == 0 {
		t.Error(`the writer writes "b", and a reader of only "a" is compatible`)
	}
}

// The shortest text of the rounded number is that of the given one.
func TestAUnionRoundsNoWholeNumberThatEndsInZeros(t *testing.T) {
	for union, number := range map[string]string{`["float","long"]`: "123456790", `["double","long"]`: "1700000000123457000"} {
		if value, err := parsedAs(t, Avro, union).Encode(1, []byte(number)); err != nil || value[5] != 2 {
			t.Errorf("%s does not write %s as a long: %x, %v", union, number, value, err)
		}
	}
}
