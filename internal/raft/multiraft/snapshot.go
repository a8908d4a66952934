package multiraft

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/followers"
)

// A snapshot is only a description here: index, term, configuration, and the state machine's
// summary of its state. A follower uses it in these steps:
//
//  1. The leader offers it in a MsgSnap (snapshotOffered).
//  2. The state machine fetches its missing data (Stage), and reports progress to the leader
//     meanwhile.
//  3. The MsgSnap is given to raft, whose append makes log and state jump to the snapshot together
//     (staged).
//  4. The follower reports the outcome, and the leader tells raft (ReportSnapshot).
//
// Step 4 must happen for every attempt, because until then raft sends the follower no entries. So
// the leader reports a failure if the follower is silent for too long, if the offer was not sent, and if the follower's
// node is down (followers.Tracker, rule 13).

// snapshotOffered handles a MsgSnap on the follower.
func (r *Replica) snapshotOffered(m *raftpb.Message, from Peer) {
	if m.Snapshot == nil {
		return
	}
	index := m.Snapshot.GetMetadata().GetIndex()
	if m.GetTerm() < r.journal.Term() || index <= r.journal.Commit() {
		r.step(m) // raft ignores it, and tells the leader how far this follower is
		return
	}

	attempt := r.catchUp.Begin(m, from)
	if attempt == nil {
		return
	}
	r.sm.Stage(m.Snapshot, from, func(err error) {
		r.shard.post(event{replica: r, kind: evFunc, fn: func() { r.staged(attempt, err) }})
	})
}

// staged ends the staging of a snapshot on the follower.
func (r *Replica) staged(attempt *followers.Attempt, err error) {
	current := r.catchUp.End(attempt)
	if !current {
		return
	}
	if err != nil {
		r.logger.Warn("catching up from the leader failed; it will send another snapshot", "error", err)
		attempt.Report(followers.FetchFailed)
		return
	}

	// Raft would copy the data twice, and does not read it. So the data bypasses it, unless an installation
	// delays the Ready.
	data := attempt.Offer.Snapshot.Data
	if !r.catchUp.Installing() {
		attempt.Offer.Snapshot.Data = nil
	}
	r.step(attempt.Offer)

	if r.canTakeReady() {
		// Raft already uses the snapshot's configuration. So the snapshot is given to the log
		// before any other event is handled.
		rd := r.rn.Ready()
		if rd.Snapshot != nil { // The Ready's MsgStorageAppend has the same pointer.
			rd.Snapshot.Data = data
		}
		r.ready(rd)
	}
	attempt.Report(followers.Fetched)
}

// snapshotInstalled resumes the replica once log and state machine have the snapshot at index.
func (r *Replica) snapshotInstalled(index uint64, responses []*raftpb.Message) {
	r.catchUp.SetInstalling(false)
	r.confs.Reset(index, confOf(r.store.log.Checkpoint()))

	own := r.roster.SendOthers(responses) // the leader gets one of the responses
	r.stepAll(own)

	r.setRaftApplied(index)
	r.reads.Applied(r.applied.Load())
}

// failSnapshots reports to raft that the snapshots for some followers have failed.
func (r *Replica) failSnapshots(ids []uint64) {
	for _, id := range ids {
		r.rn.ReportSnapshot(id, raft.SnapshotFailure)
	}
}
