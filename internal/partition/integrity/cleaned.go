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
	question *request // the leader's AskCleaned, until this replica has answered it
	answered answered

	// Only the leader uses the remaining fields.
	term, round uint64
	roundsDue   int               // how many more rounds to begin
	lowest      int64             // the lowest offset that a replica has reported in this round
	waiting     map[uint64]bool   // replicas that have not answered
	since       map[uint64]uint64 // by replica: answered.since of its last answer
}

// answered is a replica's last answer, and which files it was about.
type answered struct {
	term, round uint64
	to          int64        // the offset that was reported
	clean       int64        // the offset up to which the replica had compacted
	log         *segment.Log // a full copy replaces it
	repairs     int          // the log's State.Repairs

	// since is when, in ns since 1970, the replica began to answer consecutive rounds. After a restart it may have
	// answered a late copy of the last round's question, so the leader trusts an answer only if the replica's previous
	// answer had the same since.
	since uint64
}

// follows reports whether a is for the round after last, and the replica has installed no records from another replica
// between the two.
func (a answered) follows(last answered) bool {
	consecutive := last.term == a.term && last.round == a.round-1
	sameFiles := last.log == a.log && last.repairs == a.repairs
	return consecutive && sameFiles
}

// roundsPerResult is how many rounds the leader needs for a result, because a replica reports an offset only if it has
// also answered the round before.
const roundsPerResult = 2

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
	c.scheduleRounds()
}

// scheduleRounds schedules enough rounds for a new result. mu is held.
func (c *Cleaned) scheduleRounds() {
	c.roundsDue = roundsPerResult
	c.cfg.Partition.Schedule(Prove, 0)
}

// peers returns the other replicas. ok is false while this node's metadata lack a member of the Raft group, which may
// hold deleted records.
func (c *Cleaned) peers() (all []multiraft.Peer, ok bool) {
	r := c.cfg.Partition.Raft()
	if r == nil {
		return nil, false
	}

	all = r.Peers()
	for _, id := range r.MemberIDs() {
		inMetadata := slices.ContainsFunc(all, func(peer multiraft.Peer) bool { return peer.Replica == id })
		if id != r.ID() && !inMetadata {
			return nil, false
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
		c.question = &request{m: m, from: from}
		c.cfg.Partition.Schedule(Prove, 0)
	case WantCleaned:
		c.scheduleRounds()
	case CleanedTo:
		c.takeAnswer(m, from.Replica)
	}
}

// takeAnswer records a follower's CleanedTo, if the current round waits for it. mu is held.
func (c *Cleaned) takeAnswer(m Message, replica uint64) {
	term := m.Sum
	round := uint64(m.To)
	if term != c.term || round != c.round || !c.waiting[replica] {
		return
	}

	delete(c.waiting, replica)
	c.lowest = min(c.lowest, m.From)

	// The answer counts as 0 unless it continues the replica's previous one: see answered.since.
	if len(m.Points) > 0 && m.Points[0].Sum != c.since[replica] {
		c.since[replica] = m.Points[0].Sum
		c.lowest = 0
	}
	c.endRound()
}

// endRound ends the leader's round if all replicas have answered. mu is held.
func (c *Cleaned) endRound() {
	if len(c.waiting) > 0 {
		return
	}

	raised := c.raise(c.lowest)
	if raised {
		c.roundsDue = max(c.roundsDue, 1) // The next round tells the replicas the new offset.
	}
	if c.roundsDue > 0 {
		c.cfg.Partition.Schedule(Prove, 0)
	}
}

// raise advances ByAll, and reports whether it has changed. mu is held.
func (c *Cleaned) raise(to int64) bool {
	if to <= c.byAll.Load() {
		return false
	}
	c.byAll.Store(to)
	return true
}

// step answers the leader or, on the leader, begins the next round.
func (c *Cleaned) step() {
	_ = c.cfg.Store.With(func(l *segment.Log) error {
		l.ForgetHorizon(c.ByAll())
		return nil
	})

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.question != nil {
		c.answerLeader()
	}
	if term := c.cfg.Partition.Leading(); term != 0 && c.roundsDue != 0 {
		c.askFollowers(term)
	}
}

// answerLeader responds to the pending AskCleaned. mu is held.
func (c *Cleaned) answerLeader() {
	ask := c.question.m
	leader := c.question.from
	c.question = nil

	term := ask.Sum
	round := uint64(ask.To)
	saved := len(ask.Points) == 0 || c.membersSaved(ask.Points[0].Index)
	to, ok := c.answer(term, round, saved)
	if !ok {
		return
	}

	m := Message{Kind: CleanedTo, From: to, To: ask.To, Sum: term, Points: []Point{{Sum: c.answered.since}}}
	leader.Send(transport.KindProof, m.Encode())
}

// askFollowers begins the next round. If the current one is incomplete, it repeats the question to the replicas that
// have not answered instead. mu is held.
func (c *Cleaned) askFollowers(term uint64) {
	peers, ok := c.peers()
	if !ok {
		return
	}

	if c.term != term {
		c.term = term
		c.round = 0
		c.waiting = nil
		c.since = map[uint64]uint64{}
	}
	c.dropRoundOfRemoved(peers)
	c.roundsDue--

	confIndex := c.cfg.Partition.Raft().Status().ConfIndex
	if len(c.waiting) == 0 {
		c.beginRound(peers, confIndex)
	}

	ask := Message{Kind: AskCleaned, From: c.ByAll(), To: int64(c.round), Sum: c.term, Points: []Point{{Index: confIndex}}}
	for _, peer := range peers {
		if c.waiting[peer.Replica] {
			peer.Send(transport.KindProof, ask.Encode())
		}
	}
	c.endRound() // Without followers the round is complete already.
}

// beginRound begins the next round with the leader's own answer. mu is held.
func (c *Cleaned) beginRound(peers []multiraft.Peer, confIndex uint64) {
	c.round++
	c.lowest, _ = c.answer(c.term, c.round, c.membersSaved(confIndex))

	c.waiting = make(map[uint64]bool, len(peers))
	for _, peer := range peers {
		c.waiting[peer.Replica] = true
	}
}

// membersSaved reports whether this replica would know the members as of a raft index even right
// after a restart. If not, it asks for a checkpoint. Until then a repair could fetch deleted records from a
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
	awaitedMembers := 0
	for _, peer := range peers {
		if c.waiting[peer.Replica] {
			awaitedMembers++
		}
	}

	if awaitedMembers < len(c.waiting) {
		c.round++
		c.waiting = nil
		c.roundsDue = roundsPerResult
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
	copying := c.cfg.Partition.Copying()
	next := answered{term: term, round: round, since: last.since}
	err := c.cfg.Store.With(func(l *segment.Log) error {
		st := l.State()
		next.log = l
		next.repairs = st.Repairs
		next.clean = st.DurableClean
		return nil
	})

	follows := next.follows(last)
	if !follows {
		next.since = uint64(c.cfg.Node.Clock.Now().UnixNano())
	}

	// While compaction is paused, a reader may hold records that the last pass has removed since. A repair must find
	// their tombstones on the other replicas.
	busy := copying || c.health.Ineligible() || c.cfg.Partition.CompactionPaused()

	// If the members are not saved, the answer stays 0 even if the question is repeated, because a repair from a removed
	// replica may lie in between.
	if err == nil && follows && !busy && saved {
		next.to = min(last.clean, next.clean) // The replica had compacted that far all the time between the two rounds.
	}

	c.answered = next
	return next.to, err == nil
}
