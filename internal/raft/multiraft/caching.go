package multiraft

import (
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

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

// uncleanAfter is for how many election timeouts a candidate with doubtful votes waits for the
// other voters. Then it warns, and goes on without them if the Cacher allows that.
const uncleanAfter = 10

// caching is a replica's state for these rules. Only the shard uses it, except for waiting.
type caching struct {
	sm   Cacher // nil: all entries are synced
	used bool   // this process has given the log a cached write

	preVotes, votes ballots
	waitingSince    uint64      // the tick, plus 1, of the first doubtful vote since the last leader; 0: none
	waiting         atomic.Bool // waitingSince is set
	warned          bool
	lossyTerm       uint64 // the last term that this replica won although it may lack acknowledged entries
}

// ballots are the votes granted in one election.
type ballots struct {
	term     uint64
	granted  []uint64
	doubtful []*raftpb.Message
	counted  bool // the doubtful votes were passed to raft
}

// within returns wal.Write.SyncWithin for entries, 0 if they must be synced.
func (c *caching) within(r *Replica, entries []*raftpb.Entry) (d time.Duration) {
	if c.sm == nil {
		return 0
	}
	for i := range entries {
		e := entries[i]
		if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 {
			return 0
		}
		// The entries belong to one topic, so SyncWithin returns either the same duration or 0 for each.
		d = c.sm.SyncWithin(e.Data)
		if d == 0 {
			return 0
		}
	}
	if !r.allCanVote() {
		return 0
	}
	c.used = true
	return d
}

// allCanVote says whether an election that needs all voters could succeed. A node has two members
// while a corrupt or lost replica is replaced, and that replica never votes again. During a
// membership change, the voter with the longest log may not know yet that it can campaign.
func (r *Replica) allCanVote() bool {
	if cs := r.confs.last(); len(cs.GetLearners()) > 0 || len(cs.GetVotersOutgoing()) > 0 {
		return false
	}
	members := r.Members()
	for i, m := range members {
		away := m.Replica != r.id && !r.shard.mayCacheWith(m.Node)
		if away || slices.ContainsFunc(members[:i], func(o Member) bool { return o.Node == m.Node }) {
			return false
		}
	}
	return true
}

// holdsSnapshot returns true if m offers a snapshot that may cover cached entries. It sends m once
// they are durable.
func (c *caching) holdsSnapshot(r *Replica, m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgSnap || !c.used {
		return false
	}
	offer := []*raftpb.Message{m}
	r.svc.cfg.Log.Append(wal.Write{Group: r.logID, Sync: true, Done: func(err error) {
		if err != nil {
			r.logRefused(err)
			return
		}
		r.deliver(offer)
	}})
	return true
}

// mayCacheWith says whether another member's node allows cached entries (rules 4 and 5 above).
func (sh *shard) mayCacheWith(node int32) bool {
	version := sh.svc.cfg.PeerVersion
	return sh.peers[node] == leadership.Alive && version != nil && version(node) != 0
}

// tell sets the RejectHint of this replica's responses to the term of which it may have lost cached entries. If there
// is such a term, a granted vote is sent as a rejection, so that raft does not count it.
func (c *caching) tell(r *Replica, responses []*raftpb.Message) {
	for i := range responses {
		switch m := responses[i]; {
		case m.GetReject():
		case isVote(m):
			m.RejectHint = new(r.log.Forgot())
			m.Reject = new(m.GetRejectHint() != 0)
		case m.GetType() == raftpb.MsgAppResp && m.GetIndex() == 0 && r.view.Load().leader == 0:
			m.RejectHint = new(r.log.Forgot()) // raft's answer to the leader of an earlier term
		}
	}
}

func isVote(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgVoteResp || m.GetType() == raftpb.MsgPreVoteResp
}

// vote gives raft a vote or pre-vote, unless it is doubtful and does not count yet.
func (c *caching) vote(r *Replica, m *raftpb.Message) {
	forgot := m.GetRejectHint()
	if m.GetReject() && forgot == 0 {
		r.step(m)
		return
	}

	m = &raftpb.Message{Type: m.Type, From: m.From, To: m.To, Term: m.Term} // the vote as granted
	t := &c.votes
	if m.GetType() == raftpb.MsgPreVoteResp {
		t = &c.preVotes
	}
	// A vote for a term beyond the next one responds to a request from before a power failure, in which this replica
	// lost its latest term. That vote must not displace the ballots of the present election.
	if m.GetTerm() < t.term || m.GetTerm() > r.rn.BasicStatus().GetTerm()+1 {
		return
	}
	if m.GetTerm() > t.term {
		*t = ballots{term: m.GetTerm()}
	}
	if !slices.Contains(t.granted, m.GetFrom()) {
		t.granted = append(t.granted, m.GetFrom())
	}
	t.doubtful = slices.DeleteFunc(t.doubtful, func(d *raftpb.Message) bool { return d.GetFrom() == m.GetFrom() })
	leaderless := func() bool { return r.rn.BasicStatus().Lead == 0 }
	open := leaderless()
	if last, _ := r.log.Term(r.log.LastIndex()); forgot != 0 && last <= forgot {
		t.doubtful = append(t.doubtful, m)
	} else {
		r.step(m)
	}
	if len(t.doubtful) > 0 && leaderless() && c.doubtfulCount(r, t) {
		t.counted = true
		for _, d := range t.doubtful {
			r.step(d)
		}
	}
	if open && t.counted && !leaderless() {
		if n := len(r.confs.last().GetVoters()); len(t.granted) < n || len(t.doubtful) > n/2 {
			c.lossyTerm = t.term
		}
	}
}

// doubtfulCount says whether the doubtful votes of an election count.
func (c *caching) doubtfulCount(r *Replica, t *ballots) bool {
	cs := r.confs.last()
	var absent []int32
	for _, id := range slices.Concat(cs.GetVoters(), cs.GetVotersOutgoing()) {
		if node, _ := r.nodeOf(id); !slices.Contains(t.granted, id) && !slices.Contains(absent, node) {
			absent = append(absent, node)
		}
	}
	if len(absent) == 0 {
		return true
	}
	if c.waitingSince == 0 {
		c.waitingSince = r.tickCount + 1
		c.waiting.Store(true)
	}
	if r.tickCount < c.waitingSince+uncleanAfter*uint64(r.svc.cfg.ElectionTicks) {
		return false
	}
	unclean := c.sm != nil && c.sm.UncleanElections()
	if !c.warned && !unclean {
		c.warned = true
		r.logger.Warn("no leader: replicas may have lost cached records in a crash, so the election needs all replicas. "+
			"Start their nodes, or set unclean.leader.election.enable=true on the topic to give up the records that only they have",
			"waiting_for_nodes", absent)
	}
	return unclean
}

// leaderReady is called before the replica begins to serve as the leader of term.
func (c *caching) leaderReady(term uint64) {
	if c.sm != nil && c.lossyTerm == term {
		c.sm.MayHaveLost(term)
	}
}

// leaderKnown ends the wait for voters.
func (c *caching) leaderKnown() {
	c.waitingSince = 0
	c.warned = false
	c.waiting.Store(false)
}

// NeedsAllVotes says whether a replica has got doubtful votes since it last knew a leader.
func (r *Replica) NeedsAllVotes() bool { return r.caching.waiting.Load() }

// answered gives raft a follower's answer to an append or a heartbeat.
func (c *caching) answered(r *Replica, m *raftpb.Message) {
	if r.history.followerIsAhead(r, m) {
		return
	}
	st := r.view.Load()
	r.step(m)
	if st.isLeader && m.GetTerm() > st.term && !m.GetReject() && m.GetRejectHint() != 0 {
		// The follower may have lost cached entries, and its higher term has deposed this leader, which campaigns again
		// at once. As in a leadership transfer, the others vote although they have just heard from a leader.
		r.step(&raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: new(m.GetFrom()), To: new(r.id), Term: new(m.GetTerm())})
	}
}
