package multiraft

import (
	"maps"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/chronik-go/chronik/internal/raft/transport"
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
// the leader reports a failure if the follower is silent for snapshotTimeout (expireSnapshots), if
// the offer was not sent (messageLost), and if the follower's node is down (failSnapshots) (rule 13).

// snapshotTimeout is after how many ticks without a report from the follower an attempt counts as
// failed.
const snapshotTimeout = 50

// queuedOfferTimeout is added to snapshotTimeout while the offer may be waiting in the send queue. Each further offer
// would make the follower discard the chunks that are on their way.
const queuedOfferTimeout = 1200

// stagingInterval is how often, in ticks, a follower reports that it is still fetching a snapshot.
const stagingInterval = 5

// raftProgress is raft's record of a follower on the leader.
type raftProgress = tracker.Progress

// snapshotReport is a follower's report about an attempt.
type snapshotReport byte

const (
	snapshotProgress snapshotReport = iota + 1
	snapshotDone
	snapshotFailed
)

// staging is a snapshot that this follower is fetching.
type staging struct {
	msg  *raftpb.Message
	from Peer
}

// snapshotOffered handles a MsgSnap on the follower.
func (r *Replica) snapshotOffered(m *raftpb.Message, from Peer) {
	if m.Snapshot == nil {
		return
	}
	index := m.Snapshot.GetMetadata().GetIndex()
	if m.GetTerm() < r.hard.GetTerm() || index <= r.commit.Load() {
		r.step(m) // raft ignores it, and tells the leader how far this follower is
		return
	}
	if r.installing {
		return // once the earlier snapshot is installed, raft tells the leader how far this follower is
	}
	if s := r.staging; s != nil && s.msg.Snapshot.GetMetadata().GetIndex() >= index && s.from.Replica == m.GetFrom() {
		return // it is being fetched
	}
	s := &staging{msg: m, from: from}
	r.staging = s
	r.sm.Stage(m.Snapshot, s.from, func(err error) {
		r.shard.post(event{replica: r, kind: evFunc, fn: func() { r.staged(s, err) }})
	})
}

// staged ends the staging of a snapshot on the follower.
func (r *Replica) staged(s *staging, err error) {
	if r.staging != s {
		// A newer snapshot offer has replaced s. The leader would apply a report about s to the newer snapshot and end
		// that attempt. It would then offer yet another snapshot, and so on for as long as there are writes.
		return
	}
	r.staging = nil
	if err != nil {
		r.logger.Warn("catching up from the leader failed; it will send another snapshot", "error", err)
		r.reportSnapshot(s.from, snapshotFailed)
		return
	}

	// Raft would copy the data twice, and does not read it. So the data bypasses it, unless an installation
	// delays the Ready.
	data := s.msg.Snapshot.Data
	if !r.installing {
		s.msg.Snapshot.Data = nil
	}
	r.step(s.msg)

	if r.canTakeReady() {
		// Raft already uses the snapshot's configuration. So the snapshot is given to the log
		// before any other event is handled.
		rd := r.rn.Ready()
		if rd.Snapshot != nil { // The Ready's MsgStorageAppend has the same pointer.
			rd.Snapshot.Data = data
		}
		r.ready(rd)
	}
	r.reportSnapshot(s.from, snapshotDone)
}

func (r *Replica) reportSnapshot(to Peer, report snapshotReport) {
	to.Send(transport.KindSnapStatus, []byte{byte(report)})
}

func (r *Replica) stagingTick() {
	if r.staging != nil && r.tickCount%stagingInterval == 0 {
		r.reportSnapshot(r.staging.from, snapshotProgress)
	}
}

// snapshotReported handles a follower's report on the leader.
func (r *Replica) snapshotReported(from uint64, body []byte) {
	if _, sending := r.snapshotEnds[from]; !sending || len(body) != 1 {
		return
	}
	switch snapshotReport(body[0]) {
	case snapshotProgress:
		r.snapshotEnds[from] = r.tickCount + snapshotTimeout
	case snapshotDone:
		delete(r.snapshotEnds, from)
		delete(r.copyFails, from)
		r.rn.ReportSnapshot(from, raft.SnapshotFinish)
	case snapshotFailed:
		delete(r.snapshotEnds, from)
		r.copyFails[from] = true
		r.rn.ReportSnapshot(from, raft.SnapshotFailure)
	}
}

// snapshotInstalled resumes the replica once log and state machine have the snapshot at index.
func (r *Replica) snapshotInstalled(index uint64, responses []*raftpb.Message) {
	r.installing = false
	r.confs.reset(index, confOf(r.store.log.Checkpoint()))
	r.setConf(index, r.confs.last())

	own := r.sendOthers(responses) // the leader gets one of the responses
	r.stepAll(own)

	r.setRaftApplied(index)
	r.reads.applied(r.applied.Load())
}

// failSnapshots reports to raft that snapshots for followers on a dead node have failed.
func (r *Replica) failSnapshots(node int32) {
	for _, to := range slices.Sorted(maps.Keys(r.snapshotEnds)) {
		if n, ok := r.nodeOf(to); ok && n == node {
			delete(r.snapshotEnds, to)
			r.rn.ReportSnapshot(to, raft.SnapshotFailure)
		}
	}
}

// expireSnapshots reports to raft that snapshots have failed whose followers have been silent for
// too long.
func (r *Replica) expireSnapshots() {
	if len(r.snapshotEnds) == 0 {
		return
	}
	for _, to := range slices.Sorted(maps.Keys(r.snapshotEnds)) {
		end := r.snapshotEnds[to]
		if r.hasSendQueue(to) {
			end += queuedOfferTimeout
		}

		if r.tickCount > end {
			delete(r.snapshotEnds, to)
			r.rn.ReportSnapshot(to, raft.SnapshotFailure)
		}
	}
}
