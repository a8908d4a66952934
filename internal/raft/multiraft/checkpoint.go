package multiraft

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/storage/wal"
)

// checkpoint is a request of CheckpointLocal to the log.
type checkpoint struct {
	index, term  uint64
	state, local []byte
	done         func(error)
}

// Checkpoint tells the log that the state machine's state at index is durable outside the log, so
// that a restart can begin there. state describes it to the state machine. A checkpoint older than
// the last one is ignored. It costs no fsync: the checkpoint is durable once something written
// later is.
func (r *Replica) Checkpoint(index, term uint64, state []byte) {
	r.CheckpointSynced(index, term, state, nil)
}

// CheckpointSynced is Checkpoint with an fsync if done is set. done is called once, from a step of
// the log or of the shard, and must not block. nil means that a restart begins at this checkpoint
// or a later one, so files that only older checkpoints need may be deleted.
func (r *Replica) CheckpointSynced(index, term uint64, state []byte, done func(error)) {
	r.CheckpointLocal(index, term, state, nil, done)
}

// CheckpointLocal is CheckpointSynced with a local part (wal.Checkpoint.Local). The log gets such
// checkpoints in the order of the calls, also at one index. If a snapshot has overtaken this one,
// done gets an error.
func (r *Replica) CheckpointLocal(index, term uint64, state, local []byte, done func(error)) {
	cp := checkpoint{index: index, term: term, state: state, local: local, done: done}
	r.shard.post(event{replica: r, kind: evFunc, refuse: done, fn: func() {
		if index > r.raftApplied {
			// Raft has not been told yet that the entries up to index are applied, and may still
			// read them. The checkpoint would allow the log to drop them. So it waits
			// (setRaftApplied).
			r.checkpoints = append(r.checkpoints, cp)
			return
		}
		r.writeCheckpoint(cp)
	}})
}

// writeCheckpoint gives a checkpoint to the log, with the configuration that was in force at its
// index.
func (r *Replica) writeCheckpoint(cp checkpoint) {
	cs, ok := r.confs.at(cp.index)
	if !ok {
		if cp.done != nil {
			cp.done(fmt.Errorf("multiraft: group %d: a checkpoint at %d comes after a later one", r.raftGroup, cp.index))
		}
		return
	}
	r.svc.cfg.Log.Checkpoint(r.logID, wal.Checkpoint{Index: cp.index, Term: cp.term, ConfState: cs, State: cp.state, Local: cp.local}, cp.done)
	r.confs.trim(cp.index)
}

// confHistory has the configuration at each index that changed it, back to the last checkpoint. A
// checkpoint or snapshot must carry the configuration of its own index, not the current one (rule
// 7).
type confHistory struct {
	runs []confRun
}

// confRun says that state is the configuration from an index on, up to the next confRun.
type confRun struct {
	from  uint64
	state *raftpb.ConfState
}

func (h *confHistory) add(index uint64, cs *raftpb.ConfState) {
	h.runs = append(h.runs, confRun{from: index, state: cs})
}

// at returns the configuration at index. ok is false if it was trimmed.
func (h *confHistory) at(index uint64) (cs *raftpb.ConfState, ok bool) {
	for i := len(h.runs) - 1; i >= 0; i-- {
		if h.runs[i].from <= index {
			return h.runs[i].state, true
		}
	}
	return nil, false
}

func (h *confHistory) last() *raftpb.ConfState { return h.runs[len(h.runs)-1].state }

// trim forgets the configurations before the one at index.
func (h *confHistory) trim(index uint64) {
	keep := 0
	for i, run := range h.runs {
		if run.from <= index {
			keep = i
		}
	}
	h.runs = slices.Delete(h.runs, 0, keep)
}

func (h *confHistory) reset(index uint64, cs *raftpb.ConfState) {
	h.runs = []confRun{{from: index, state: cs}}
}
