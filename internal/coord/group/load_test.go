package group

import (
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// With a short delete.retention.ms, one pass of compaction removes a record, and the next one its
// tombstone or marker. Both are due when a coordinator has read the record and nothing after it.
func TestCompactionDoesNotOvertakeALoad(t *testing.T) {
	for name, write := range map[string]func(w *world){
		"an aborted offset": func(w *world) {
			w.commitTransactional(inTxn(at("t", 0, 5))).ok()
			w.end(7, 1, false).ok()
		},
		"a deleted offset": func(w *world) {
			w.commit(outside(at("t", 0, 5))).ok()
			w.deleteOffsets(record.TopicPartition{Topic: "t", Partition: 0}).ok()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 2, func(cfg *Config) { cfg.Limits.LoadBytes = 1 })
			write(w)
			w.commit(outside(at("t", 1, 1))).ok()
			w.log.leader, w.log.term = 1, 2
			w.lead().Observe()
			w.lead().Step()
			if w.log.paused == 0 {
				w.log.batches = slices.Delete(w.log.batches, 0, 2)
			}
			w.settle()
			w.is("after the load", 0, "none", "none")
			w.number(2)
			w.commitTransactional(inTxn(at("t", 1, 2))).ok()
			w.end(7, 2, true).ok()
			w.is("after the producer's next transaction", 0, "none", "none")
			if w.log.paused != 0 {
				t.Errorf("%d pauses of compaction outlast the load", w.log.paused)
			}
		})
	}
}

func TestCompactionGoesOnAfterALoadIsGivenUp(t *testing.T) {
	w := newWorld(t, 2, func(cfg *Config) { cfg.Limits.LoadBytes = 1 })
	w.commit(outside(at("t", 0, 1))).ok()
	w.commit(outside(at("t", 0, 2))).ok()
	w.log.leader, w.log.term = 1, 2
	w.lead().Observe()
	w.lead().Step()
	w.move(0)
	if w.log.paused != 0 {
		t.Errorf("%d pauses of compaction outlast the leadership", w.log.paused)
	}
}
