package followers

import "go.etcd.io/raft/v3"

// SnapshotTimeout is after how many ticks without a report from the follower an attempt counts as
// failed.
const SnapshotTimeout = 50

// queuedOfferTimeout is added to SnapshotTimeout while the offer may be waiting in the send queue. Each further
// offer would make the follower discard the chunks that are on their way.
const queuedOfferTimeout = 1200

// Report is a follower's report about an attempt to fetch a snapshot. It is the body of a transport.KindSnapStatus.
type Report byte

// The reports.
const (
	Fetching Report = iota + 1
	Fetched
	FetchFailed
)

// SnapshotOffered begins an attempt. Raft sends the follower no entries until it is told the outcome. So exactly one of
// the methods below ends the attempt, unless the leadership ends first (rule 13).
func (t *Tracker) SnapshotOffered(to, now uint64) { t.edit(to).snapshotEnd = now + SnapshotTimeout }

// AwaitsSnapshot says whether an attempt is under way.
func (t *Tracker) AwaitsSnapshot() bool {
	for i := range t.records {
		if t.records[i].snapshotEnd != 0 {
			return true
		}
	}
	return false
}

// SnapshotReported takes a follower's Report, and returns the outcome if that ends an attempt.
func (t *Tracker) SnapshotReported(from uint64, body []byte, now uint64) (outcome raft.SnapshotStatus, ended bool) {
	f := t.find(from)
	if f == nil || f.snapshotEnd == 0 || len(body) != 1 {
		return 0, false
	}

	switch Report(body[0]) {
	case Fetching:
		f.snapshotEnd = now + SnapshotTimeout
	case Fetched:
		f.snapshotEnd = 0
		f.copyFails = false
		return raft.SnapshotFinish, true
	case FetchFailed:
		f.snapshotEnd = 0
		f.copyFails = true
		return raft.SnapshotFailure, true
	}
	return 0, false
}

// MessageLost records that a message to a replica was lost. It returns true if an attempt has failed by that.
func (t *Tracker) MessageLost(to uint64, wasSnapshot bool) (failed bool) {
	f := t.edit(to)
	f.lostMessage = true

	failed = wasSnapshot && f.snapshotEnd != 0
	if failed {
		f.snapshotEnd = 0
	}
	return failed
}

// NodeDown ends the attempts of the followers on a dead node, and returns these followers.
func (t *Tracker) NodeDown(node int32) (failed []uint64) {
	return t.failAttempts(func(f *record) bool {
		on, known := t.cfg.Roster.NodeOf(f.id)
		return known && on == node
	})
}

// ExpireSnapshots ends the attempts of the followers that have been silent for too long, and returns these followers.
func (t *Tracker) ExpireSnapshots(now uint64) (failed []uint64) {
	return t.failAttempts(func(f *record) bool {
		end := f.snapshotEnd
		if t.hasSendQueue(f.id) {
			end += queuedOfferTimeout
		}
		return now > end
	})
}

func (t *Tracker) failAttempts(fails func(*record) bool) (failed []uint64) {
	for i := range t.records {
		if f := &t.records[i]; f.snapshotEnd != 0 && fails(f) {
			f.snapshotEnd = 0
			failed = append(failed, f.id)
		}
	}
	return failed
}
