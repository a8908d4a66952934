package multiraft

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// This file sends raft's messages to other replicas, and gives its writes to the log.

// message returns a message from this replica that raft has not made.
func (r *Replica) message(kind raftpb.MessageType, to, term uint64) *raftpb.Message {
	return &raftpb.Message{Type: &kind, From: new(r.id), To: &to, Term: &term}
}

// send sends one of raft's messages to another replica.
func (r *Replica) send(m *raftpb.Message) {
	r.explainTransfer(m)
	isSnapshot := m.GetType() == raftpb.MsgSnap
	if isSnapshot {
		r.snapshotEnds[m.GetTo()] = r.tickCount + snapshotTimeout
	}

	node, sendable := r.nodeOf(m.GetTo())
	if version := r.svc.cfg.PeerVersion; sendable && isSnapshot && version != nil {
		sendable = version(node) != 0 // Raft would wait for a snapshot that was never sent.
	}
	if !sendable {
		r.reportUnsent(m.GetTo(), isSnapshot)
		return
	}

	r.trimRepeatedProbe(m)
	send, complete := r.throttleAppend(m, node)
	if !complete {
		r.reportUnsent(m.GetTo(), false)
	}
	if !send {
		return
	}

	heldBack := r.caching.holdsSnapshot(r, m)
	if heldBack {
		return
	}

	if m.GetType() == raftpb.MsgApp {
		r.supersede(m.GetTo())
		r.noteAppend(m)
	}
	r.notices.withholdCommit(m)
	r.transmit(node, m)
}

// transmit gives a message to the transport as it is, and nobody may change it afterwards. Any goroutine may call it.
func (r *Replica) transmit(node int32, m *raftpb.Message) {
	envelope := transport.Envelope{Kind: transport.KindRaft, Group: r.raftGroup, From: r.id, To: m.GetTo(), Raft: m}
	r.svc.cfg.Sender.Send(node, envelope)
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
	r.noteLoss(to)

	if _, sending := r.snapshotEnds[to]; snapshot && sending {
		delete(r.snapshotEnds, to)
		r.rn.ReportSnapshot(to, raft.SnapshotFailure)
	}
}

// appendLog gives a MsgStorageAppend to the log. Its responses are sent once the write is durable,
// or once the kernel has it if it may be cached.
func (r *Replica) appendLog(m *raftpb.Message) {
	if rule := brokenRule(r.hard, r.applied.Load(), m); rule != "" {
		panic("a write for the log breaks a rule of Raft: " + rule) // fences the replica
	}

	newTermOrVote := r.updateHardState(m)
	mustSync := newTermOrVote || m.Snapshot != nil
	w := r.newWrite(m.Entries, mustSync)
	if w.Sync {
		r.savedCommit = r.hard.GetCommit()
	}

	r.bind(m.Entries)
	if !raft.IsEmptySnap(m.Snapshot) {
		r.appendSnapshot(m, w)
		return
	}

	if len(m.Entries) == 0 {
		r.releaseBacklog()
	}
	backlog := r.backlog // released once the entries are durable
	r.backlog = 0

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
	splitWrite(w, r.svc.cfg.MaxEntryBytes, r.svc.cfg.Log.Append)
}

// updateHardState adopts the hard state of a MsgStorageAppend, if it has one.
func (r *Replica) updateHardState(m *raftpb.Message) (newTermOrVote bool) {
	hs := &raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
	if raft.IsEmptyHardState(hs) {
		return false
	}

	newTermOrVote = hs.GetTerm() != r.hard.GetTerm() || hs.GetVote() != r.hard.GetVote()
	r.hard = hs
	r.commit.Store(hs.GetCommit())
	return newTermOrVote
}

// newWrite returns the write for entries, of which there may be none. Entries are synced unless mustSync is false and
// they may be cached (caching.go).
func (r *Replica) newWrite(entries []*raftpb.Entry, mustSync bool) wal.Write {
	w := wal.Write{Group: r.logID, Topic: r.topic, Entries: entries, Sync: mustSync}
	hasEntries := len(entries) > 0
	if hasEntries && !mustSync {
		w.SyncWithin = r.caching.within(r, entries)
		w.Sync = w.SyncWithin == 0
	}

	// A commit index is written only along with something else. After a restart the replica
	// starts with the last one written, or with its checkpoint if that is later, and learns the
	// current one from the leader. The exception is a membership change (saveCommit).
	if w.Sync || hasEntries {
		w.HardState = r.hard
	}

	alreadyCommitted := hasEntries && entries[len(entries)-1].GetIndex() <= r.hard.GetCommit()
	w.CatchUp = alreadyCommitted && !r.view.Load().isLeader
	return w
}

// splitWrite passes w to write in parts of at most limit bytes, or of one entry, because the log puts each write into
// a single group commit. Only the last part has w.Done. If the log refuses a part, it refuses the later ones too.
func splitWrite(w wal.Write, limit int, write func(wal.Write)) {
	first := 0
	size := 0
	for i, e := range w.Entries {
		size += len(e.Data)
		if i == first || size <= limit {
			continue
		}

		part := w
		part.Entries = w.Entries[first:i:i]
		if hs := w.HardState; hs.GetCommit() >= e.GetIndex() {
			part.HardState = &raftpb.HardState{Term: hs.Term, Vote: hs.Vote, Commit: new(e.GetIndex() - 1)}
		}
		part.Done = nil
		write(part)

		first = i
		size = len(e.Data)
	}

	last := w
	last.Entries = w.Entries[first:]
	write(last)
}

// brokenRule names the rule of the Raft paper (figures 2 and 3) that a write would break, or
// returns "". hard is the state of the write before, and applied the last applied index.
func brokenRule(hard *raftpb.HardState, applied uint64, m *raftpb.Message) string {
	changes := m.GetTerm() != noTerm // a write that leaves the hard state as it is has no term
	switch {
	case changes && m.GetTerm() < hard.GetTerm():
		return "the term goes back"
	case changes && m.GetTerm() == hard.GetTerm() && hard.GetVote() != raft.None && m.GetVote() != hard.GetVote():
		return "a second vote in one term"
	case changes && m.GetCommit() < hard.GetCommit():
		return "the commit index goes back"
	case len(m.Entries) > 0 && m.Entries[0].GetIndex() <= applied:
		return "an applied entry is replaced"
	}
	return ""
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

	r.installing = true
	r.restored = md.GetIndex()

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

	own := r.sendOthers(responses)
	if len(own) > 0 {
		r.shard.post(event{replica: r, kind: evLocal, local: own})
	}
}

// sendOthers sends the responses to other replicas, and returns those to this one in the same array.
func (r *Replica) sendOthers(responses []*raftpb.Message) (own []*raftpb.Message) {
	own = responses[:0]
	for _, m := range responses {
		if m.GetTo() == r.id {
			own = append(own, m)
			continue
		}
		if node, ok := r.nodeOf(m.GetTo()); ok {
			r.transmit(node, m)
		}
	}
	return own
}

// releaseBacklog subtracts the received entries that were not given to the log from the service's
// backlog.
func (r *Replica) releaseBacklog() {
	if r.backlog > 0 {
		r.svc.backlog.Add(-r.backlog)
		r.backlog = 0
	}
}
