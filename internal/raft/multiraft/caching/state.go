// Package caching decides which entries may be acknowledged before they are synced, and which votes count afterwards.
//
// A Cacher's replicas may acknowledge entries before they are on disk, and then forget them in a
// power cut. Raft alone would lose a committed entry if one replica forgets it and votes for a
// candidate without it. These rules prevent that (rule 24 of docs/internals/raft.md):
//
//  1. A replica knows that it may have forgotten entries of a term, and starts in a later one
//     (wal.Group.Forgot). So the old leader, which counts on those entries, steps down. It
//     campaigns again at once.
//  2. The replica's vote is doubtful for a candidate without an entry of a later term. Such a
//     candidate may lack forgotten entries, whereas the leader of a later term had them all.
//  3. Doubtful votes count only if all voters grant theirs. Then no voter has a longer log. Voters
//     must change through a joint configuration, as package reconcile does it. A simple change from
//     two to three voters would leave one replica as the only common member of two quorums.
//  4. While a member's node is unavailable or the members change, entries are synced, so that the
//     next election does not need all voters (allCanVote).
//  5. Entries are also synced while a member's node is not connected, because its vote may be needed.
//  6. A leader syncs before it offers a snapshot. The follower's state machine keeps the data that
//     it fetches, even if the snapshot is never installed.
//
// Entries are therefore lost only if all replicas that had them have forgotten them.
package caching

import (
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/multiraft/roster"
)

// Cacher says which entries of a state machine may be acknowledged before they are synced. The shard calls it.
type Cacher interface {
	// SyncWithin returns how long an entry may stay unsynced, 0 if it must be synced before it is
	// acknowledged.
	SyncWithin(data []byte) time.Duration
	// UncleanElections says whether a leader may be elected without the voters that are
	// unavailable, although only they may still have acknowledged entries.
	UncleanElections() bool
	// MayHaveLost says that this replica leads term, perhaps without entries that were
	// acknowledged. All earlier entries are applied, and LeaderReady follows at once.
	MayHaveLost(term uint64)
}

// Config describes the replica that a State belongs to.
type Config struct {
	Self          uint64
	ElectionTicks uint64
	Cacher        Cacher // nil: all entries are synced
	Roster        *roster.Roster
	Log           interface{ Forgot() (term uint64) } // as in wal.Group
}

// State is a replica's state for these rules. Only the shard uses it, except for NeedsAllVotes. Init must be the first
// call.
type State struct {
	cfg  Config
	used bool // this process has given the log a cached write

	// Invariant: the term of each never decreases.
	preVotes, votes Election

	// waitingSince is the tick, plus 1, at which doubtful votes first lacked a voter since the last leader, or 0.
	//
	// Invariant: waiting says that it is not 0, and warned implies that.
	waitingSince uint64
	waiting      atomic.Bool
	warned       bool

	lossyTerm uint64 // the last term that this replica won although it may lack acknowledged entries
}

// Init sets the configuration.
func (s *State) Init(cfg Config) { s.cfg = cfg }

// SyncWithin returns wal.Write.SyncWithin for entries that are about to be written, 0 if they must be synced. available
// says whether another member's node is connected and alive.
func (s *State) SyncWithin(entries []*raftpb.Entry, conf *raftpb.ConfState, available func(int32) bool) time.Duration {
	if s.cfg.Cacher == nil || len(entries) == 0 {
		return 0
	}

	var within time.Duration
	for _, e := range entries {
		if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 {
			return 0
		}
		// The entries belong to one topic, so SyncWithin returns either the same duration or 0 for each.
		within = s.cfg.Cacher.SyncWithin(e.Data)
		if within == 0 {
			return 0
		}
	}
	if !s.allCanVote(conf, available) {
		return 0
	}

	s.used = true
	return within
}

// allCanVote says whether an election that needs all voters could succeed. A node has two members
// while a corrupt or lost replica is replaced, and that replica never votes again. During a
// membership change, the voter with the longest log may not know yet that it can campaign.
func (s *State) allCanVote(conf *raftpb.ConfState, available func(node int32) bool) bool {
	if len(conf.GetLearners()) > 0 || len(conf.GetVotersOutgoing()) > 0 {
		return false
	}

	members := s.cfg.Roster.Members()
	for i, m := range members {
		away := m.Replica != s.cfg.Self && !available(m.Node)
		sharesNode := slices.ContainsFunc(members[:i], func(o leadership.Member) bool { return o.Node == m.Node })
		if away || sharesNode {
			return false
		}
	}
	return true
}

// NeedsSync says whether m offers a snapshot that may cover cached entries. It must wait until they are durable.
func (s *State) NeedsSync(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgSnap && s.used }

// Tell sets the RejectHint of this replica's responses to the term of which it may have lost cached entries. If there
// is such a term, a granted vote is sent as a rejection, so that raft does not count it.
func (s *State) Tell(responses []*raftpb.Message, hasLeader bool) {
	for _, m := range responses {
		switch {
		case m.GetReject():
		case IsVote(m):
			m.RejectHint = new(s.cfg.Log.Forgot())
			m.Reject = new(m.GetRejectHint() != 0)
		case m.GetType() == raftpb.MsgAppResp && m.GetIndex() == 0 && !hasLeader:
			m.RejectHint = new(s.cfg.Log.Forgot()) // raft's answer to the leader of an earlier term
		}
	}
}

// Deposes says whether a follower's answer has a term above the leader's because the follower may have lost cached
// entries (rule 1 above).
func Deposes(answer *raftpb.Message, leaderTerm uint64) bool {
	return answer.GetTerm() > leaderTerm && !answer.GetReject() && answer.GetRejectHint() != 0
}
