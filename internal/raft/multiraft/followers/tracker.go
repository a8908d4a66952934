// Package followers has what a leader knows about each follower beyond raft's own progress, and decides how fast a
// follower may catch up. An Observation of raft goes in, and the replica carries out the answers. The rules' numbers
// are those of docs/internals/raft.md.
package followers

import (
	"cmp"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/chronik-go/chronik/internal/raft/multiraft/roster"
)

// Config describes the replica that a Tracker belongs to.
type Config struct {
	Self          uint64
	ElectionTicks uint64
	MaxEntryBytes int
	KeepTimes     bool // record when each follower answers; see Progress.Heard
	Urgent        bool // every catch-up is as urgent as one that the quorum needs

	Roster *roster.Roster
	Queues *SendQueues
	Log    interface{ LastIndex() uint64 }
	Clock  interface{ Now() time.Time }
}

// Tracker is a leader's record of its followers. Only the replica's shard uses it.
type Tracker struct {
	cfg Config

	// Invariant: the ids increase. A follower that is missing counts as one with a zero record.
	records []record
	lag     lag
}

// record is what the leader knows about one follower.
type record struct {
	id          uint64
	lostMessage bool   // a message to it was lost since its last request for chunks
	fencedUntil uint64 // it counts as fenced before this tick
	underLeader
}

// underLeader is the part of a record that ends with this replica's leadership.
type underLeader struct {
	snapshotEnd uint64 // the tick after which the offered snapshot counts as failed; 0: none is offered
	copyFails   bool   // see Progress.CopyFails
	allowance   allowance
	lastAppend  appendStart // of the last append with entries
	contact     contact
}

// New returns a Tracker that knows nothing yet.
func New(cfg Config) Tracker { return Tracker{cfg: cfg} }

// find returns a follower's record, or nil.
func (t *Tracker) find(id uint64) *record {
	for i := range t.records {
		if t.records[i].id == id {
			return &t.records[i]
		}
	}
	return nil
}

// get returns a copy of a follower's record.
func (t *Tracker) get(id uint64) record {
	if f := t.find(id); f != nil {
		return *f
	}
	return record{id: id}
}

// edit returns a follower's record, which it adds if necessary. The pointer is valid until the next call.
func (t *Tracker) edit(id uint64) *record {
	if f := t.find(id); f != nil {
		return f
	}

	t.records = append(t.records, record{id: id})
	slices.SortFunc(t.records, func(a, b record) int { return cmp.Compare(a.id, b.id) })
	return t.find(id)
}

// LeadershipLost forgets the snapshots, allowances, appends and contacts.
func (t *Tracker) LeadershipLost() {
	for i := range t.records {
		t.records[i].underLeader = underLeader{}
	}
	t.records = slices.DeleteFunc(t.records, func(f record) bool { return f == record{id: f.id} })
}

// Observation is raft's knowledge of the group at one moment.
type Observation struct {
	Now          uint64 // in ticks
	Term, Commit uint64
	Leads        bool
	LogHangs     bool // this node's
	Conf         *raftpb.ConfState
	Replicas     []Replica // by ascending id, this one included
}

// Replica is the observed state of one member.
type Replica struct {
	ID uint64
	tracker.Progress
	Ineligible, Damaged bool // see Progress
}

// Of returns the state of a member.
func (o *Observation) Of(id uint64) (r Replica, ok bool) {
	for i := range o.Replicas {
		if o.Replicas[i].ID == id {
			return o.Replicas[i], true
		}
	}
	return Replica{}, false
}

// Resumable returns the active followers for which waiting returns true, unless they wait for a snapshot.
func (t *Tracker) Resumable(o *Observation, waiting func(Replica) bool) (ids []uint64) {
	for _, r := range o.Replicas {
		if r.ID != t.cfg.Self && r.RecentActive && r.State != tracker.StateSnapshot && waiting(r) {
			ids = append(ids, r.ID)
		}
	}
	return ids
}

// Successor returns an intact, active voter that has all committed entries.
func (t *Tracker) Successor(o *Observation) (id uint64, ok bool) {
	for _, r := range o.Replicas {
		if r.ID != t.cfg.Self && r.RecentActive && !r.IsLearner && !r.Damaged && r.Match >= o.Commit {
			return r.ID, true
		}
	}
	return 0, false
}
