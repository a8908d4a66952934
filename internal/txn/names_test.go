package txn

import (
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/long"
)

// One request may verify many partitions, and the shard's lock is held meanwhile.
func TestManyPartitionsAreVerifiedQuickly(t *testing.T) {
	long.OneThread(t)
	f := facts{state: Ongoing}
	for i := range int32(100_000) { // The topic was created again, with other partitions in the transaction.
		f.partitions = append(f.partitions, Partition{"t", uuid.UUID{byte(i % 2)}, i})
	}
	f = f.with([]Partition{{Topic: "a", Index: -1}, {Topic: "u", Index: -1}}, 0)
	began := time.Now()
	if !f.names(slices.Repeat([]Partition{{"t", uuid.Max, 99_999}}, 30_000)) || !f.names([]Partition{{Topic: "t"}, {Topic: "u", Index: -1}}) {
		t.Error("a partition of the transaction is not found")
	}
	if took := time.Since(began); took > 3*time.Second {
		t.Errorf("it takes %v", took)
	}
	for _, p := range []Partition{{Topic: "t", Index: -1}, {Topic: "t", Index: 100_000}, {Topic: "s"}, {Topic: "v"}} {
		if f.names([]Partition{p}) {
			t.Errorf("%v is found", p)
		}
	}
}
