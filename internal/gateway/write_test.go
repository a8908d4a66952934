package gateway

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/storage/notation"
)

func TestOnly200And504LeaveChanges(t *testing.T) {
	for _, c := range []struct {
		each          []int
		write, settle int
	}{
		{[]int{200, 200}, 200, 200},
		{[]int{503, 503}, 503, 503},
		{[]int{200, 503}, 504, 504},
		{[]int{403, 504}, 504, 504},
		{[]int{200, 409}, 504, 409}, // An ended lock does not keep the other receipts from counting.
		{[]int{409, 503}, 409, 503},
	} {
		outcomes, results := make([]outcome, len(c.each)), make([]settled, len(c.each))
		for i, status := range c.each {
			if status != 200 {
				outcomes[i].refusal = refusalOf(Refuse(status, "no"))
				results[i].refusal = outcomes[i].refusal
			}
		}
		if write, settle := statusOf(writeError(outcomes)), statusOf(settleError(results)); write != c.write || settle != c.settle {
			t.Errorf("%v: a write has %d, and receipts have %d", c.each, write, settle)
		}
	}
	for k, want := range map[*kerr.Error]int{
		kerr.RequestTimedOut: 504, kerr.UnknownServerError: 504, kerr.NotLeaderForPartition: 503, kerr.KafkaStorageError: 503, kerr.PolicyViolation: 403,
	} {
		if got := statusOf(fromChange(k.Code, nil)); got != want {
			t.Errorf("%s has status %d", k.Message, got)
		}
	}
}

func TestBatchesHaveTheirPredictedSizesAndKeepTheOrder(t *testing.T) {
	var records []*notation.Message
	for i := range 2000 {
		records = append(records, &notation.Message{
			Partition: int32(i % 3), Value: make([]byte, i%150), Timestamp: time.UnixMilli(int64(i * i % 100_003)),
			Headers: slices.Repeat([]notation.MessageHeader{{Key: "h"}}, i%4),
		})
	}
	const limit = 9000
	next, count := []int{0, 1, 2}, 0
	for _, b := range slices.Concat(split(records, limit)...) {
		if err := b.build(records); err != nil || len(b.data) != b.size || b.size > limit {
			t.Fatalf("%d bytes were predicted, and it has %d: %v", b.size, len(b.data), err)
		}
		for _, i := range b.members {
			if i != next[b.index] {
				t.Fatalf("record %d comes in place of %d", i, next[b.index])
			}
			next[b.index] += 3
			count++
		}
	}
	if count != len(records) {
		t.Errorf("the batches have %d records", count)
	}
}

func TestAJSONKeyHasOneSpelling(t *testing.T) {
	for given, want := range map[string]string{
		`"\u00e9"`: `"é"`, `"a\/\u003c"`: `"a/<"`, `"😀"`: `"\uD83D\uDE00"`, `{"b": "\"\u000a\u001f", "a": 1}`: `{"b":"\"\n\u001F","a":1}`,
	} {
		if got := string(jsonKey([]byte(given))); got != want {
			t.Errorf("%s becomes %s", given, got)
		}
	}
}
