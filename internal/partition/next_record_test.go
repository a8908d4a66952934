package partition

import (
	"testing"

	"github.com/chronik-go/chronik/internal/storage/record"
)

func TestCompactedOffsetsHaveNothingToConsume(t *testing.T) {
	batch, err := record.NewBuilder().AddAt(0, 1, nil, nil).AddAt(3, 1, nil, nil).Build()
	if err != nil {
		t.Fatal(err)
	}
	h, err := record.ParseHeader(batch)
	if err != nil {
		t.Fatal(err)
	}
	h.LastOffsetDelta = 5 // Compaction has left the offsets 0 and 3 of six.
	record.SetHeader(batch, h)

	const none = -1
	for from, want := range []int64{0, 3, 3, 3, none, none} {
		at, found := firstConsumable(h, batch, int64(from), nil)
		if found != (want != none) || found && at != want {
			t.Errorf("from offset %d: %d and %v, want %d", from, at, found, want)
		}
	}
}
