package gateway

import (
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/storage/record"
)

func TestTokensAreReadOnlyWhole(t *testing.T) {
	c := &cursor{topic: [16]byte{7}, whole: true, positions: []partitionCursor{{1, 1 << 40, 3}, {0, 0, -1}}}
	if got, err := parseCursor(c.String()); err != nil || !reflect.DeepEqual(got, c) {
		t.Errorf("%+v, %v", got, err)
	}
	r := receipt{holder{newWorker(), c.topic, 2}, 1 << 40}
	if got, ok := parseReceipt(r.String()); !ok || got != r {
		t.Errorf("%+v", got)
	}
	bad := []string{r.String()}
	for n := range len(c.String()) {
		bad = append(bad, c.String()[:n])
	}
	for _, places := range [][]partitionCursor{nil, {{}, {}}, {{index: 1}}, {{index: -1}}, {{offset: -1}}} {
		bad = append(bad, (&cursor{whole: true, positions: places}).String())
	}
	for _, token := range bad {
		if got, err := parseCursor(token); err == nil {
			t.Errorf("%q is the cursor %+v", token, got)
		}
	}
}

func TestEpochsRevealReusedOffsets(t *testing.T) {
	for _, c := range []struct {
		end    int64 // of the last epoch that both logs have
		status int
		epoch  int32
	}{{-1, 200, 5}, {0, 410, 5}, {9, 410, 5}, {10, 200, 3}, {11, 200, 3}} {
		p := partitionCursor{offset: 10, epoch: 5}
		var got kmsg.FetchResponseTopicPartition
		got.DivergingEpoch.Epoch, got.DivergingEpoch.EndOffset = 3, c.end
		if status := statusOf(p.check(&got)); status != c.status || p.epoch != c.epoch {
			t.Errorf("with the end at %d: status %d, epoch %d", c.end, status, p.epoch)
		}
	}
}

func TestAReaderPassesTheGapsOfCompaction(t *testing.T) {
	data, err := record.NewBuilder().AddAt(1, 0, nil, nil).AddAt(4, 0, nil, nil).AddAt(7, 0, nil, nil).Build()
	if err != nil {
		t.Fatal(err)
	}
	var seen []int64
	p := partitionCursor{offset: 2}
	x := &exchange{ctx: t.Context(), workMemory: reservation{pool: newBudget(0, nil).fetches, timeout: memoryTimeout}}
	err = p.advance(x, &kmsg.FetchResponseTopicPartition{RecordBatches: data}, func(offset int64, _ record.Record) error {
		seen = append(seen, offset)
		return nil
	})
	if err != nil || !slices.Equal(seen, []int64{4, 7}) || p.offset != 8 {
		t.Errorf("it has seen %v, and is at %d: %v", seen, p.offset, err)
	}
}
