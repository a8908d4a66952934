// Package membership keeps the configurations of a Raft group, and decides how a membership change is carried out.
package membership

import (
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"
)

// History has the configuration at each index that changed it, back to the last checkpoint. A checkpoint or snapshot
// must carry the configuration of its own index, not the current one (rule 7 of docs/internals/raft.md).
//
// A committed change reaches the applier first, which posts it to the shard (Posted). The shard gives it to raft, and
// adds the result here (Add). Only the shard uses a History, except where a method says otherwise. Reset must be the
// first call.
type History struct {
	// Invariant: runs is not empty, and its indexes increase.
	runs []run

	// published is the last of runs, for other goroutines.
	published atomic.Pointer[run]

	// posted is the index of the last change that the applier has posted to the shard, or 0. The applier raises it
	// before the state machine gets the entry, so it may be above the applied index.
	posted atomic.Uint64

	// handled is the index of the last change that the shard has added or skipped, or 0.
	//
	// Invariant: handled <= posted.
	handled uint64

	// restored is the index of the last snapshot that raft has accepted, or 0. Raft uses the snapshot's configuration
	// since then, although the applier may still be at earlier entries.
	restored uint64
}

// run says that state is the configuration from an index on, up to the next run.
type run struct {
	from  uint64
	state *raftpb.ConfState
}

// Reset begins the history anew at a checkpoint or an installed snapshot.
func (h *History) Reset(index uint64, cs *raftpb.ConfState) {
	h.runs = []run{{from: index, state: cs}}
	h.published.Store(&run{from: index, state: cs})
}

// Restored says that raft has accepted a snapshot at index, which is not installed yet.
func (h *History) Restored(index uint64) { h.restored = index }

// Posted says that the change at index is on its way to the shard. The applier calls it.
func (h *History) Posted(index uint64) { h.posted.Store(index) }

// Skip returns true, and counts the change at index as handled, if a snapshot covers it. A slow applier may still come
// to such entries, but the snapshot's configuration is in force by then. Applied on top of it, an old change could make
// a voter the learner that it once was.
func (h *History) Skip(index uint64) bool {
	if index > h.restored {
		return false
	}

	h.handled = index
	return true
}

// Add records the configuration that the change at index has led to.
func (h *History) Add(index uint64, cs *raftpb.ConfState) {
	h.runs = append(h.runs, run{from: index, state: cs})
	h.published.Store(&run{from: index, state: cs})
	h.handled = index
}

// Trim forgets the configurations before the one at index.
func (h *History) Trim(index uint64) {
	keep := 0
	for i, run := range h.runs {
		if run.from <= index {
			keep = i
		}
	}
	h.runs = slices.Delete(h.runs, 0, keep)
}

// At returns the configuration at index. ok is false if it was trimmed.
func (h *History) At(index uint64) (cs *raftpb.ConfState, ok bool) {
	for i := len(h.runs) - 1; i >= 0; i-- {
		if h.runs[i].from <= index {
			return h.runs[i].state, true
		}
	}
	return nil, false
}

// Complete says that the history has every change that the state machine has applied.
func (h *History) Complete() bool { return h.posted.Load() <= h.handled }

// Current returns the last configuration. It must not be changed.
func (h *History) Current() *raftpb.ConfState { return h.runs[len(h.runs)-1].state }

// Joint says whether the group is in a joint configuration.
func (h *History) Joint() bool { return len(h.Current().GetVotersOutgoing()) > 0 }

// Votes says whether a replica is a voter, even if only until the end of the change under way.
func (h *History) Votes(replica uint64) bool {
	cs := h.Current()
	return slices.Contains(cs.GetVoters(), replica) || slices.Contains(cs.GetVotersOutgoing(), replica)
}

// Learns says whether a replica is a learner.
func (h *History) Learns(replica uint64) bool {
	return slices.Contains(h.Current().GetLearners(), replica)
}

// Has says whether a replica is a voter or a learner.
func (h *History) Has(replica uint64) bool { return slices.Contains(h.IDs(), replica) }

// IDs returns the voters and learners. A replica may be named twice. Any goroutine may call it.
func (h *History) IDs() []uint64 {
	cs := h.published.Load().state
	return slices.Concat(cs.GetVoters(), cs.GetVotersOutgoing(), cs.GetLearners(), cs.GetLearnersNext())
}

// Since returns the index from which the last configuration is known to be in force. Any goroutine may call it.
func (h *History) Since() uint64 { return h.published.Load().from }
