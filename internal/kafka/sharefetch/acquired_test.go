package sharefetch

import (
	"fmt"
	"testing"

	"github.com/chronik-go/chronik/internal/storage/record"
)

func TestAcquiredRecordsAreSplitByBatchSize(t *testing.T) {
	var records []byte // batches of the offsets 0–1, 2–3, 4–8 and 9
	var next int64
	for _, count := range []int64{2, 2, 5, 1} {
		b := record.NewBuilder()
		b.BaseOffset = next
		for range count {
			b.Add(0, nil, nil)
		}
		batch, err := b.Build()
		if err != nil {
			t.Fatal(err)
		}
		records = append(records, batch...)
		next += count
	}

	all := []acquired{{FirstOffset: 0, LastOffset: 9, DeliveryCount: 1}}
	mixed := []acquired{{FirstOffset: 1, LastOffset: 5, DeliveryCount: 2}, {FirstOffset: 6, LastOffset: 9, DeliveryCount: 1}}
	for _, c := range []struct {
		ranges []acquired
		size   int64
		want   string
	}{
		{all, 0, "[0-9x1]"},
		{all, 1, "[0-1x1 2-3x1 4-8x1 9-9x1]"},
		{all, 3, "[0-3x1 4-8x1 9-9x1]"},
		{all, 9, "[0-8x1 9-9x1]"},
		{all, 10, "[0-9x1]"},
		{mixed, 1, "[1-1x2 2-3x2 4-5x2 6-8x1 9-9x1]"},
		{mixed, 4, "[1-5x2 6-9x1]"},
	} {
		var got []string
		for _, r := range splitAcquired(c.ranges, records, c.size) {
			got = append(got, fmt.Sprintf("%d-%dx%d", r.FirstOffset, r.LastOffset, r.DeliveryCount))
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("%v with a batch size of %d: got %v, want %s", c.ranges, c.size, got, c.want)
		}
	}
}
