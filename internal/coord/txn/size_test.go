package txn

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord"
)

// A transaction is refused further partitions while a batch still has room for its decision. Long
// names stand for many topics.
func TestATransactionLeavesRoomForItsDecision(t *testing.T) {
	w := newWorld(t, 1)
	p := w.init("x", anew).ok()
	w.join("x", p, false, 1).ok()
	var more []Partition
	for name := range slices.Chunk(make([]byte, config.MaxBatchBytes-1000), 30_000) {
		const overhead = 9 // of a topic with one partition in the record
		more = append(more, Partition{Topic: fmt.Sprintf("%0*d", len(name)-overhead, len(more))})
	}
	a := &answered[int64]{t: t}
	w.nodes[0].Join(JoinRequest{ID: "x", ProducerID: p.id, Epoch: p.epoch, Partitions: more}, a.set)
	a.is(ErrTooManyPartitions)
	w.finish("x", p, true, true).ok()
	w.stateIs("x", CompleteCommit)
}

// A request may name one partition 250,000 times, and the transaction stays open long after it.
func TestATransactionKeepsNoRoomForRepeatedPartitions(t *testing.T) {
	got := new(txnMetadata).withPartitions(slices.Repeat([]Partition{{Topic: "t"}}, 1000), 1).partitions
	if len(got) != 1 || cap(got) > 2 {
		t.Errorf("%d partitions, and room for %d", len(got), cap(got))
	}
}

func TestAnIDKeepsNoRoomForRequestsThatHaveWaited(t *testing.T) {
	for _, wait := range []bool{false, true} {
		w := newWorld(t, 1)
		p := w.init("x", anew).ok()
		w.log.hold = true
		for range 1000 {
			w.join("x", p, false, 1)
		}
		if wait {
			w.clock.Advance(holdTime)
		} else {
			w.log.release(nil)
		}
		w.nodes[0].Each(func(st coord.State) {
			if q := st.(*shard).ids[digestOf("x")].queue; cap(q) > 16 {
				t.Errorf("%d requests wait, and there is room for %d", len(q), cap(q))
			}
		})
	}
}
