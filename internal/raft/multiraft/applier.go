package multiraft

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
)

// applier gives state machines the committed entries, and answers waiters. It has the Raft groups
// of one shard. A slow state machine delays only the other Raft groups of its
// applier, but no heartbeats and no writes to the log.
type applier struct {
	inbox mailbox[applyTask]
	probe stopwatch
}

// applyTask asks for one of four things: to apply entries, to install a staged snapshot, to close
// the state machine, or to answer a probe.
type applyTask struct {
	replica   *Replica
	entries   []*raftpb.Entry
	responses []*raftpb.Message // for the shard, once entries are applied or the snapshot is installed
	install   *raftpb.Snapshot
	close     func() // called once the state machine is closed
	probe     func() // if it is set, the task is only to call it, and replica is nil
}

func newApplier(appliers int) *applier {
	a := &applier{}
	a.inbox.init(appliers)
	return a
}

// Step carries out all tasks so far.
func (a *applier) Step() (more bool) {
	tasks, _ := a.inbox.take()
	for i := range tasks {
		a.do(&tasks[i])
	}
	a.inbox.give(tasks)
	a.inbox.finish()
	return !a.inbox.empty()
}

// Ready says whether a step would find something to do.
func (a *applier) Ready() bool { return !a.inbox.empty() }

func (a *applier) do(t *applyTask) {
	r := t.replica
	switch {
	case t.probe != nil:
		t.probe()
	case t.close != nil:
		r.smClosed = true
		if err := r.sm.Close(); err != nil {
			r.logger.Error("closing a replica's state", "error", err)
		}
		t.close()
	case r.smClosed:
		// The log finished writing a snapshot while the replica was being stopped. There is no
		// state machine to install it in.
	case r.fenced.Load():
		// The entries stay in the log.
	case t.install != nil:
		a.install(t)
	default:
		a.apply(t)
	}
}

// apply gives the state machine a task's entries, answers their waiters, and tells the shard.
func (a *applier) apply(t *applyTask) {
	r := t.replica

	// The shard gets membership changes before the response to this task, and before any caller can
	// ask for a checkpoint or a snapshot at their index.
	noopTerm := noTerm
	for i := range t.entries {
		e := t.entries[i]
		if e.GetType() != raftpb.EntryNormal {
			r.confs.Posted(e.GetIndex())
			r.shard.post(event{replica: r, kind: evConf, entry: e})
		} else if len(e.Data) == 0 {
			noopTerm = e.GetTerm()
		}
	}

	err := safely(func() error { return r.sm.Apply(t.entries) })
	last := t.entries[len(t.entries)-1].GetIndex()
	if err != nil {
		r.fence(fmt.Errorf("applying entries %d to %d: %w", t.entries[0].GetIndex(), last, err))
		return
	}

	r.applied.Store(last)
	r.waiters.Applied(t.entries)
	r.shard.post(event{replica: r, kind: evApplied, local: t.responses, index: last, noopTerm: noopTerm})
}

// install gives the state machine a task's snapshot, answers the waiters that it overtakes, and tells the shard.
func (a *applier) install(t *applyTask) {
	r := t.replica
	metadata := t.install.GetMetadata()

	err := safely(func() error { return r.sm.Install(t.install) })
	if err != nil {
		r.fence(fmt.Errorf("installing the snapshot at index %d: %w", metadata.GetIndex(), err))
		return
	}

	r.applied.Store(metadata.GetIndex())
	r.waiters.Covered(metadata.GetIndex(), metadata.GetTerm())
	r.shard.post(event{replica: r, kind: evInstalled, local: t.responses, index: metadata.GetIndex()})
}
