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
	machine   *machine
	entries   []*raftpb.Entry
	responses []*raftpb.Message // for the shard, once entries are applied or the snapshot is installed
	install   *raftpb.Snapshot
	close     func() // called once the state machine is closed
	probe     func() // if it is set, the task is only to call it, and machine is nil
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
		if t := &tasks[i]; t.probe != nil {
			t.probe()
		} else {
			t.machine.do(t)
		}
	}
	a.inbox.give(tasks)
	a.inbox.finish()
	return !a.inbox.empty()
}

// Ready says whether a step would find something to do.
func (a *applier) Ready() bool { return !a.inbox.empty() }

// machine has the state of a replica that only its applier uses.
//
// Invariant: the state machine gets no entries and no snapshot once it is closed, or once the replica is fenced.
type machine struct {
	replica *Replica
	sm      StateMachine
	confs   interface{ Posted(index uint64) } // the driver's membership.History
	closed  bool                              // sm is closed
}

// do carries out a task.
func (m *machine) do(t *applyTask) {
	r := m.replica
	switch {
	case t.close != nil:
		m.closed = true
		if err := m.sm.Close(); err != nil {
			r.logger.Error("closing a replica's state", "error", err)
		}
		t.close()
	case m.closed:
		// The log finished writing a snapshot while the replica was being stopped. There is no
		// state machine to install it in.
	case r.fenced.Load():
		// The entries stay in the log.
	case t.install != nil:
		m.install(t)
	default:
		m.apply(t)
	}
}

// apply gives the state machine a task's entries, answers their waiters, and tells the shard.
func (m *machine) apply(t *applyTask) {
	r := m.replica

	// The shard gets membership changes before the response to this task, and before any caller can
	// ask for a checkpoint or a snapshot at their index.
	noopTerm := noTerm
	for i := range t.entries {
		e := t.entries[i]
		if e.GetType() != raftpb.EntryNormal {
			m.confs.Posted(e.GetIndex())
			r.shard.post(event{replica: r, kind: evConf, entry: e})
		} else if len(e.Data) == 0 {
			noopTerm = e.GetTerm()
		}
	}

	err := safely(func() error { return m.sm.Apply(t.entries) })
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
func (m *machine) install(t *applyTask) {
	r := m.replica
	metadata := t.install.GetMetadata()

	err := safely(func() error { return m.sm.Install(t.install) })
	if err != nil {
		r.fence(fmt.Errorf("installing the snapshot at index %d: %w", metadata.GetIndex(), err))
		return
	}

	r.applied.Store(metadata.GetIndex())
	r.waiters.Covered(metadata.GetIndex(), metadata.GetTerm())
	r.shard.post(event{replica: r, kind: evInstalled, local: t.responses, index: metadata.GetIndex()})
}
