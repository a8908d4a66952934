package multiraft

import (
	"fmt"

	"github.com/chronik-go/chronik/internal/raft/multiraft/journal"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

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
	cp := journal.Checkpoint{Index: index, Term: term, State: state, Local: local, Done: done}
	r.request(done, func(d *driver) {
		deferred := d.journal.Defer(cp)
		if !deferred {
			d.writeCheckpoint(cp)
		}
	})
}

// writeCheckpoint gives a checkpoint to the log, with the configuration that was in force at its
// index.
func (d *driver) writeCheckpoint(cp journal.Checkpoint) {
	cs, ok := d.confs.At(cp.Index)
	if !ok {
		group := d.replica.raftGroup
		cp.Fail(fmt.Errorf("multiraft: group %d: a checkpoint at %d comes after a later one", group, cp.Index))
		return
	}

	stored := wal.Checkpoint{Index: cp.Index, Term: cp.Term, ConfState: cs, State: cp.State, Local: cp.Local}
	d.svc.cfg.Log.Checkpoint(d.replica.logID, stored, cp.Done)
	d.confs.Trim(cp.Index)
}
