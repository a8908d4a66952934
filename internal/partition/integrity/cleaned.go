package integrity

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// Cleaned finds the offset below which all replicas have removed deleted and aborted records.
// Replicas remove tombstones and markers only below this offset. So any replica can take records
// from any other, however far the two have compacted, and no deleted record comes back.
//
// The leader asks all replicas in consecutive rounds. A replica answers with the offset up to which
// it has compacted. It answers 0 if it is fetching records from another replica, or has fetched
// some since the round before. So there was a moment between the two rounds at which all replicas
// had compacted up to the lowest answer. This stays true: records that a replica fetches from
// another one later were compacted up to there as well.
type Cleaned struct {
	cfg    *Config
	health *Health
	byAll  atomic.Int64

	mu       sync.Mutex
	question *request // of the leader; this replica has yet to answer it
	answered answered

	// Only the leader uses the remaining fields.
	term, round uint64
	more        int               // how many more rounds to begin
	lowest      int64             // the lowest offset that a replica has reported in this round
	waiting     map[uint64]bool   // replicas that have not answered
	since       map[uint64]uint64 // by replica: answered.since of its last answer
}

// answered is a replica's last answer, and which files it was about.
type answered struct {
	term, round uint64
	to          int64
	clean       int64 // up to where the replica had compacted
	log         *segment.Log
	replaced    int
	// since is when, in ns since 1970, the replica began to answer consecutive rounds. After a restart it may have
	// answered a late copy of the last round's question, so the leader trusts an answer only if the replica's previous
	// answer had the same since.
	since uint64
}

// ByAll returns the offset below which all replicas have removed the deleted and aborted records.
func (c *Cleaned) ByAll() int64 { return c.byAll.Load() }

// Ask makes the leader ask the replicas again. It is called while tombstones or markers wait for a
// higher ByAll.
func (c *Cleaned) Ask() {
	if c.cfg.Partition.Leading() == 0 {
		if _, ok := c.peers(); ok {
			c.cfg.tellLeader(Message{Kind: WantCleaned})
		}
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wanted()
}

// wanted schedules two rounds, because a replica reports an offset only if it has also answered the round before. mu is
// held.
func (c *Cleaned) wanted() {
	c.more = 2
	c.cfg.Partition.Schedule(Prove, 0)
}

// peers returns the other replicas. ok is false if one of them is on a node of an older release,
// which can't answer. Tombstones then stay until that node is upgraded. ok is also false while this
// node's metadata lack a member of the Raft group, which may hold deleted records.
func (c *Cleaned) peers() (all []multiraft.Peer, ok bool) {
	r := c.cfg.Partition.Raft()
	if r == nil {
		return nil, false
	}
	all = r.Peers()
	for _, id := range r.MemberIDs() {
		if id != r.ID() && !slices.ContainsFunc(all, func(x multiraft.Peer) bool { return x.Replica == id }) {
			return nil, false
		}
	}
	for _, peer := range all {
		if known := c.cfg.Node.PeerVersion; known != nil {
			if v := known(peer.Node); v != 0 && v < transport.CleanedVersion {
				return nil, false
			}
		}
	}
	return all, true
}

// receive handles a follower's message on the leader, or the leader's message on a follower.
func (c *Cleaned) receive(m Message, from multiraft.Peer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch m.Kind {
	case AskCleaned:
		c.raise(m.From)
		c.question = &request{m, from}
		c.cfg.Partition.Schedule(Prove, 0)
	case WantCleaned:
		c.wanted()
	case CleanedTo:
		if m.Sum == c.term && uint64(m.To) == c.round && c.waiting[from.Replica] {
			delete(c.waiting, from.Replica)
			c.lowest = min(c.lowest, m.From)
			if len(m.Points) > 0 && m.Points[0].Sum != c.since[from.Replica] {
				c.lowest, c.since[from.Replica] = 0, m.Points[0].Sum
			}
			c.endRound()
		}
	}
}

// endRound ends the leader's round if all replicas have answered. mu is held.
func (c *Cleaned) endRound() {
	if len(c.waiting) > 0 {
		return
	}
	if c.raise(c.lowest) {
		c.more = max(c.more, 1) // the next round tells the replicas the new offset
	}
	if c.more > 0 {
		c.cfg.Partition.Schedule(Prove, 0)
	}
}

func (c *Cleaned) raise(to int64) bool {
	if to <= c.byAll.Load() {
		return false
	}
	c.byAll.Store(to)
	return true
}

// step answers the leader or, on the leader, begins the next round.
func (c *Cleaned) step() {
	_ = c.cfg.Store.With(func(l *segment.Log) error { l.ForgetHorizon(c.ByAll()); return nil })
	c.mu.Lock()
	defer c.mu.Unlock()
	if q := c.question; q != nil {
		c.question = nil
		saved := len(q.m.Points) == 0 || c.membersSaved(q.m.Points[0].Index)
		if to, ok := c.answer(q.m.Sum, uint64(q.m.To), saved); ok {
			m := Message{Kind: CleanedTo, From: to, To: q.m.To, Sum: q.m.Sum}
			m.Points = []Point{{Sum: c.answered.since}}
			q.from.Send(transport.KindProof, m.Encode())
		}
	}
	term := c.cfg.Partition.Leading()
	if term == 0 || c.more == 0 {
		return
	}
	peers, ok := c.peers()
	if !ok {
		return
	}
	if c.term != term {
		c.term, c.round, c.waiting, c.since = term, 0, nil, map[uint64]uint64{}
	}
	c.dropRoundOfRemoved(peers)
	c.more--
	confIndex := c.cfg.Partition.Raft().Status().ConfIndex
	if len(c.waiting) == 0 {
		c.round++
		c.lowest, _ = c.answer(c.term, c.round, c.membersSaved(confIndex))
		c.waiting = make(map[uint64]bool, len(peers))
		for _, peer := range peers {
			c.waiting[peer.Replica] = true
		}
	}
	ask := Message{Kind: AskCleaned, From: c.ByAll(), To: int64(c.round), Sum: c.term}
	ask.Points = []Point{{Index: confIndex}}
	for _, peer := range peers {
		if c.waiting[peer.Replica] {
			peer.Send(transport.KindProof, ask.Encode())
		}
	}
	c.endRound()
}

// membersSaved says whether this replica knows the members as of a raft index, also right after a
// restart. If not, it asks for a checkpoint. Until then a repair could fetch deleted records from a
// removed replica, which the leader does not ask.
func (c *Cleaned) membersSaved(index uint64) bool {
	if c.cfg.Partition.SavedIndex() >= index {
		return true
	}
	c.cfg.Partition.SaveDurably()
	return false
}

// dropRoundOfRemoved gives up a round that waits for a replica which is no member any more. The other answers do not
// count, because a replica may have fetched from the removed replica after it answered. One round number is skipped, so
// that no replica treats the next round as consecutive. mu is held.
func (c *Cleaned) dropRoundOfRemoved(peers []multiraft.Peer) {
	members := 0
	for _, peer := range peers {
		if c.waiting[peer.Replica] {
			members++
		}
	}
	if members < len(c.waiting) {
		c.round, c.waiting, c.more = c.round+1, nil, 2
	}
}

// answer returns this replica's answer in a round of a leader's term. A repeated request for a
// round gets the same answer, and a request for an earlier round gets none. saved is the result of
// membersSaved. mu is held.
func (c *Cleaned) answer(term, round uint64, saved bool) (to int64, ok bool) {
	last := c.answered
	if last.term == term && last.round >= round {
		return last.to, last.round == round
	}
	// Copying is checked before the log's state is read, because the applier may install a full copy at any time.
	busy := c.cfg.Partition.Copying()
	now := answered{term: term, round: round}
	err := c.cfg.Store.With(func(l *segment.Log) error {
		st := l.State()
		now.log, now.replaced, now.clean = l, st.Repairs, st.DurableClean
		return nil
	})
	follows := last.term == term && last.round == round-1 && last.log == now.log && last.replaced == now.replaced
	if now.since = last.since; !follows {
		now.since = uint64(c.cfg.Node.Clock.Now().UnixNano())
	}
	// While compaction is paused, a reader may hold records that the last pass has removed since. A repair must find
	// their tombstones on the other replicas.
	busy = busy || c.health.Ineligible() || c.cfg.Partition.CompactionPaused()
	if !saved { // the answer stays 0 if the question is repeated: a repair from a removed replica may lie in between
		busy = true
	}
	if err == nil && follows && !busy {
		now.to = min(last.clean, now.clean) // between the two rounds it had compacted that far
	}
	c.answered = now
	return now.to, err == nil
}
