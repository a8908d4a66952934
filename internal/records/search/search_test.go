package search

import (
	"encoding/json"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"
)

var records = []*kgo.Record{
	{Key: []byte("ann"), Value: []byte(`{"id":9007199254740993,"total":300.50,"name":"Bob Smith","items":[{"sku":"A1"},{"sku":"}\""}],"day":"2026-01-31"}`),
		Headers: []kgo.RecordHeader{{Key: "trace.id", Value: []byte("7")}}},
	{Key: []byte(`{"id":5}`), Value: []byte(`{ "id": 9007199254740992, "total": 99, "name": "Tom and Jerry", "paid": null, "url": "a?b=c", "not-before": 1 }`)},
	{Value: []byte(`{"id":"007","total":"1000","name":"Zo\u00eb","first name":"ÄNNE","note":""}`)},
	{Value: []byte(`[warn] status=500 msg="too slow" because a > b`)},
	{Key: []byte("gone")},
}

func matches(s *Search) (found string) {
	for i, r := range records {
		if s.Match(r) {
			found += strconv.Itoa(i)
		}
	}
	return found
}

func TestSearchesFindTheirRecords(t *testing.T) {
	for typed, want := range map[string]string{
		"": "01234", "bob smith": "0", "änne": "2", "zoë": "2", "TRACE": "0", "a > b": "3", `"total":300`: "0",
		"total > 250": "02", "total<=99": "1", "total == 300.5": "0", "total != 99": "02", "not total = 99": "0234",
		"id = 9007199254740993": "0", "id < 9007199254740993": "12", "id = 7": "", "id = 007": "2",
		"items[0].sku = A1": "0", "items.0.sku = A1": "0", `items[1].sku = "}\""`: "0", "items contains a1": "0",
		"name = Bob Smith AND total > 1": "0", "name = 'Zoë' || key = gone": "24", `["first name"] = ÄNNE`: "2",
		"total = 99 or total > 250 and key = ann": "01", "(total = 99 or total > 250) and not(key = ann)": "12",
		"name = Tom and Jerry": "1", "url = a?b=c": "1", "note =": "2", "paid = null": "1", "value = null": "4",
		"status=500": "3", "status >= 500 and msg = too slow": "3", `total > 1 and "jerry"`: "1", "not-before > 0": "1",
		"header.trace.id > 6": "0", "key.id = 5": "1", "value.total === 99": "1", ".total = 99": "1", "day >= 2026-01-01": "0",
	} {
		if got := matches(Parse(typed)); got != want {
			t.Errorf("%s finds %q, want %q", typed, got, want)
		}
	}
}

func TestMistakesAreNamed(t *testing.T) {
	for typed, want := range map[string]string{
		"totl > 250": "has totl", "total => 250": "=> is none", "(total > 250": "closing bracket", "total > 250)": "opening bracket",
		"total >": "a value is missing", "total > 1 id = 2": `put "and"`, "total > 1 and": "a field is missing", `name = "Bob`: "quote does not end",
		"name = bob smith": "only in case", "items = A1": "object or a list", "name > 5": "no numbers", "not-before > 1,000": "no text",
		"name = Bob*": "wildcards", "name:Bob": "colon", "ann or bob": "need comparisons", `"first name" = x`: "square brackets",
		strings.Repeat("(", 10_000) + "a=1": "more than 32", "total > 5000": "", "nobody": "",
	} {
		s := Parse(typed)
		found := matches(s)
		if got := strings.Join(s.Doubts(), " "); found != "" || !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%.40s finds %q and says %q, want %q", typed, found, got, want)
		}
	}
}

func TestTheReadingShowsPrecedence(t *testing.T) {
	if got := Parse("a==1 || b<>x y && !c>2").Reading(); !strings.Contains(got, `a = 1 or (b != "x y" and not (c > 2))`) {
		t.Error(got)
	}
}

// Any search ends on any record, and finds itself as text and as the value of a field.
func FuzzSearchesFindWhatIsThere(f *testing.F) {
	f.Add("a.0.b > 1", `{"a":[{"b":"\`)
	f.Add(`not (a = "x\"" or b contains ä)`, `{]"a"}`)
	f.Fuzz(func(t *testing.T, typed, other string) {
		s := Parse(typed)
		s.Match(&kgo.Record{Value: []byte(other)})
		if !s.Match(&kgo.Record{Value: []byte(other + typed)}) {
			t.Error("the text is not found")
		}
		value, _ := json.Marshal(map[string]any{"a": []any{other, map[string]string{other: other}}, "b": typed})
		if utf8.ValidString(typed) && !Parse("b == "+strconv.Quote(typed)).Match(&kgo.Record{Value: value}) {
			t.Errorf("the field is not found in %s", value)
		}
	})
}

func TestAKeyOrAValueThatIsAJSONStringIsComparedWithoutItsQuotes(t *testing.T) {
	for _, c := range []struct {
		typed, key, value string
		want              bool
	}{
		{typed: "key = ann", key: `"ann"`, want: true},
		{typed: `key = "a\"é"`, key: `"a\"\u00e9"`, want: true},
		{typed: "key != ann", key: `"ann"`},
		{typed: "key = ann", key: `"ann" and "bob"`},
		{typed: "key = ann", key: `{"schema":{"type":"string"},"payload":"ann"}`, want: true},
		{typed: "key > 5", key: `{"schema":{"type":"int32"},"payload":7}`, want: true},
		{typed: "value = ann", value: `"ann"`, want: true},
	} {
		if got := Parse(c.typed).Match(&kgo.Record{Key: []byte(c.key), Value: []byte(c.value)}); got != c.want {
			t.Errorf("%s in %s %s: got %v", c.typed, c.key, c.value, got)
		}
	}
}
