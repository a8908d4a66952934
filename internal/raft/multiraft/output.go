package multiraft

import (
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/followers"
	"github.com/chronik-go/chronik/internal/raft/multiraft/journal"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// This file sends raft's messages to other replicas, and gives its writes to the log.

// send sends one of raft's messages to another replica.
func (d *driver) send(m *raftpb.Message) {
	d.succession.Explain(m)
	isSnapshot := m.GetType() == raftpb.MsgSnap
	if isSnapshot {
		d.followers.SnapshotOffered(m.GetTo(), d.tickCount)
	}

	node, sendable := d.roster.NodeOf(m.GetTo())
	if version := d.svc.cfg.PeerVersion; sendable && isSnapshot && version != nil {
		sendable = version(node) != 0 // Raft would wait for a snapshot that was never sent.
	}
	if !sendable {
		d.reportUnsent(m.GetTo(), isSnapshot)
		return
	}

	if d.followers.Repeats(m) {
		followers.TrimProbe(d.observeFollowers(), m)
	}

	send, complete := d.throttleAppend(m, node)
	if !complete {
		d.reportUnsent(m.GetTo(), false)
	}
	if !send {
		return
	}

	if d.caching.NeedsSync(m) {
		d.sync(wal.Write{Group: d.replica.logID, Sync: true}, m)
		return
	}

	if m.GetType() == raftpb.MsgApp {
		d.followers.Appended(m)
	}
	d.notices.Sending(m)
	d.roster.Transmit(node, m)
}

// reportUnsent tells raft that a message was not sent. It does so in a later event, because the
// caller is in the middle of a Ready.
func (d *driver) reportUnsent(to uint64, snapshot bool) {
	d.replica.post(func(d *driver) { d.messageLost(to, snapshot) })
}

// messageLost tells raft that a message to a replica was lost.
func (d *driver) messageLost(to uint64, snapshot bool) {
	d.wake() // the lost message may have been a KindSleep
	d.rn.ReportUnreachable(to)

	snapshotFailed := d.followers.MessageLost(to, snapshot)
	if snapshotFailed {
		d.rn.ReportSnapshot(to, raft.SnapshotFailure)
	}
}

// sync gives the log a write without entries, and sends messages once it is durable.
func (d *driver) sync(w wal.Write, messages ...*raftpb.Message) {
	w.Done = func(err error) {
		if err != nil {
			d.replica.logRefused(err)
			return
		}
		d.replica.deliver(messages)
	}
	d.svc.cfg.Log.Append(w)
}

// appendLog gives a MsgStorageAppend to the log. Its responses are sent once the write is durable,
// or once the kernel has it if it may be cached.
func (d *driver) appendLog(m *raftpb.Message) {
	if rule := d.journal.BrokenRule(m, d.replica.applied.Load()); rule != "" {
		panic("a write for the log breaks a rule of Raft: " + rule) // fences the replica
	}

	mustSync := d.journal.Adopt(m)
	var syncWithin time.Duration
	if !mustSync {
		syncWithin = d.caching.SyncWithin(m.Entries, d.confs.Current(), d.shard.mayCacheWith)
	}
	w := d.journal.Write(m.Entries, mustSync, syncWithin, d.view.isLeader)

	d.queue.Bind(m.Entries, &d.replica.waiters)
	if !raft.IsEmptySnap(m.Snapshot) {
		d.appendSnapshot(m, w)
		return
	}

	if len(m.Entries) == 0 {
		d.journal.ReleaseBacklog()
	}
	backlog := d.journal.TakeBacklog() // released once the entries are durable

	// Responses pass through the log even if there is nothing to store, so that they follow the earlier writes.
	responses := m.Responses
	nothingToStore := !w.Sync && len(m.Entries) == 0
	nothingWaits := len(responses) == 0 && backlog == 0
	if nothingToStore && nothingWaits {
		return
	}

	w.Done = func(err error) {
		d.svc.backlog.Add(-backlog)
		if err != nil {
			d.replica.logRefused(err)
			return
		}
		d.replica.deliver(responses)
	}
	journal.Split(w, d.svc.cfg.MaxEntryBytes, d.svc.cfg.Log.Append)
}

// appendSnapshot gives the log a write that replaces everything up to a snapshot by a checkpoint.
// Once that is durable, the applier installs the snapshot, after everything that it has to apply
// before. Only then does raft get the responses.
func (d *driver) appendSnapshot(m *raftpb.Message, w wal.Write) {
	md := m.Snapshot.GetMetadata()
	w.Install = &wal.Checkpoint{Index: md.GetIndex(), Term: md.GetTerm(), ConfState: md.GetConfState(), State: m.Snapshot.Data}
	if keeper, ok := d.sm.(LocalKeeper); ok {
		w.Install.Local = keeper.LocalFor(md.GetIndex())
	}

	d.catchUp.SetInstalling(true)
	d.confs.Restored(md.GetIndex())

	snap := m.Snapshot
	responses := m.Responses
	w.Done = func(err error) {
		if err != nil {
			d.replica.logRefused(err)
			return
		}
		d.applier.inbox.post(applyTask{machine: d.machine, install: snap, responses: responses})
	}
	d.svc.cfg.Log.Append(w)
}

// deliver sends the responses to a durable write. Those to this replica itself go straight to its
// shard and can't be lost. A fenced replica sends nothing, because it may no longer have the
// entries that it would acknowledge (wal.Log.MarkDamaged).
func (r *Replica) deliver(responses []*raftpb.Message) {
	if r.fenced.Load() {
		return
	}

	own := r.roster.SendOthers(responses)
	if len(own) > 0 {
		r.shard.post(event{replica: r, kind: evLocal, local: own})
	}
}
