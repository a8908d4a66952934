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
func (d *driver) snapshotOffered(m *raftpb.Message, from Peer) {
	if m.Snapshot == nil {
		return
	}
	index := m.Snapshot.GetMetadata().GetIndex()
	if m.GetTerm() < d.journal.Term() || index <= d.journal.Commit() {
		d.step(m) // raft ignores it, and tells the leader how far this follower is
		return
	}

	attempt := d.catchUp.Begin(m, from)
	if attempt == nil {
		return
	}
	d.sm.Stage(m.Snapshot, from, func(err error) {
		d.replica.post(func(d *driver) { d.staged(attempt, err) })
	})
}

// staged ends the staging of a snapshot on the follower.
func (d *driver) staged(attempt *followers.Attempt, err error) {
	current := d.catchUp.End(attempt)
	if !current {
		return
	}
	if err != nil {
		d.logger.Warn("catching up from the leader failed; it will send another snapshot", "error", err)
		attempt.Report(followers.FetchFailed)
		return
	}

	// Raft would copy the data twice, and does not read it. So the data bypasses it, unless an installation
	// delays the Ready.
	data := attempt.Offer.Snapshot.Data
	if !d.catchUp.Installing() {
		attempt.Offer.Snapshot.Data = nil
	}
	d.step(attempt.Offer)

	if d.canTakeReady() {
		// Raft already uses the snapshot's configuration. So the snapshot is given to the log
		// before any other event is handled.
		rd := d.rn.Ready()
		if rd.Snapshot != nil { // The Ready's MsgStorageAppend has the same pointer.
			rd.Snapshot.Data = data
		}
		d.ready(rd)
	}
	attempt.Report(followers.Fetched)
}

// snapshotInstalled resumes the replica once log and state machine have the snapshot at index.
func (d *driver) snapshotInstalled(index uint64, responses []*raftpb.Message) {
	d.catchUp.SetInstalling(false)
	d.confs.Reset(index, confOf(d.log.Checkpoint()))

	own := d.roster.SendOthers(responses) // the leader gets one of the responses
	d.stepAll(own)

	d.setRaftApplied(index)
	d.reads.Applied(d.replica.applied.Load())
}

// failSnapshots reports to raft that the snapshots for some followers have failed.
func (d *driver) failSnapshots(ids []uint64) {
	for _, id := range ids {
		d.rn.ReportSnapshot(id, raft.SnapshotFailure)
	}
}
