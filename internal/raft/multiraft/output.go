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
func (r *Replica) send(m *raftpb.Message) {
	r.succession.Explain(m)
	isSnapshot := m.GetType() == raftpb.MsgSnap
	if isSnapshot {
		r.followers.SnapshotOffered(m.GetTo(), r.tickCount)
	}

	node, sendable := r.roster.NodeOf(m.GetTo())
	if version := r.svc.cfg.PeerVersion; sendable && isSnapshot && version != nil {
		sendable = version(node) != 0 // Raft would wait for a snapshot that was never sent.
	}
	if !sendable {
		r.reportUnsent(m.GetTo(), isSnapshot)
		return
	}

	if r.followers.Repeats(m) {
		followers.TrimProbe(r.observeFollowers(), m)
	}

	send, complete := r.throttleAppend(m, node)
	if !complete {
		r.reportUnsent(m.GetTo(), false)
	}
	if !send {
		return
	}

	if r.caching.NeedsSync(m) {
		r.sync(wal.Write{Group: r.logID, Sync: true}, m)
		return
	}

	if m.GetType() == raftpb.MsgApp {
		r.followers.Appended(m)
	}
	r.notices.Sending(m)
	r.roster.Transmit(node, m)
}

// reportUnsent tells raft that a message was not sent. It does so in a later event, because the
// caller is in the middle of a Ready.
func (r *Replica) reportUnsent(to uint64, snapshot bool) {
	r.shard.post(event{replica: r, kind: evFunc, fn: func() { r.messageLost(to, snapshot) }})
}

// messageLost tells raft that a message to a replica was lost.
func (r *Replica) messageLost(to uint64, snapshot bool) {
	r.wake() // the lost message may have been a KindSleep
	r.rn.ReportUnreachable(to)

	snapshotFailed := r.followers.MessageLost(to, snapshot)
	if snapshotFailed {
		r.rn.ReportSnapshot(to, raft.SnapshotFailure)
	}
}

// sync gives the log a write without entries, and sends messages once it is durable.
func (r *Replica) sync(w wal.Write, messages ...*raftpb.Message) {
	w.Done = func(err error) {
		if err != nil {
			r.logRefused(err)
			return
		}
		r.deliver(messages)
	}
	r.svc.cfg.Log.Append(w)
}

// appendLog gives a MsgStorageAppend to the log. Its responses are sent once the write is durable,
// or once the kernel has it if it may be cached.
func (r *Replica) appendLog(m *raftpb.Message) {
	if rule := r.journal.BrokenRule(m, r.applied.Load()); rule != "" {
		panic("a write for the log breaks a rule of Raft: " + rule) // fences the replica
	}

	mustSync := r.journal.Adopt(m)
	var syncWithin time.Duration
	if !mustSync {
		syncWithin = r.caching.SyncWithin(m.Entries, r.confs.Current(), r.shard.mayCacheWith)
	}
	w := r.journal.Write(m.Entries, mustSync, syncWithin, r.view.Load().isLeader)

	r.queue.Bind(m.Entries, &r.waiters)
	if !raft.IsEmptySnap(m.Snapshot) {
		r.appendSnapshot(m, w)
		return
	}

	if len(m.Entries) == 0 {
		r.journal.ReleaseBacklog()
	}
	backlog := r.journal.TakeBacklog() // released once the entries are durable

	// Responses pass through the log even if there is nothing to store, so that they follow the earlier writes.
	responses := m.Responses
	nothingToStore := !w.Sync && len(m.Entries) == 0
	nothingWaits := len(responses) == 0 && backlog == 0
	if nothingToStore && nothingWaits {
		return
	}

	w.Done = func(err error) {
		r.svc.backlog.Add(-backlog)
		if err != nil {
			r.logRefused(err)
			return
		}
		r.deliver(responses)
	}
	journal.Split(w, r.svc.cfg.MaxEntryBytes, r.svc.cfg.Log.Append)
}

// appendSnapshot gives the log a write that replaces everything up to a snapshot by a checkpoint.
// Once that is durable, the applier installs the snapshot, after everything that it has to apply
// before. Only then does raft get the responses.
func (r *Replica) appendSnapshot(m *raftpb.Message, w wal.Write) {
	md := m.Snapshot.GetMetadata()
	w.Install = &wal.Checkpoint{Index: md.GetIndex(), Term: md.GetTerm(), ConfState: md.GetConfState(), State: m.Snapshot.Data}
	if keeper, ok := r.sm.(LocalKeeper); ok {
		w.Install.Local = keeper.LocalFor(md.GetIndex())
	}

	r.catchUp.SetInstalling(true)
	r.confs.Restored(md.GetIndex())

	snap := m.Snapshot
	responses := m.Responses
	w.Done = func(err error) {
		if err != nil {
			r.logRefused(err)
			return
		}
		r.applier.inbox.post(applyTask{replica: r, install: snap, responses: responses})
	}
	r.svc.cfg.Log.Append(w)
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
