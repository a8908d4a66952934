package catchup

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// stagedLife is how long a staged generation waits for its snapshot to be installed. After that, a
// newer attempt may replace it.
const stagedLife = 10 * time.Second

var (
	// ErrSuperseded ends an attempt that a newer one replaces.
	ErrSuperseded = errors.New("partition: a newer snapshot is fetched instead")
	// ErrNoProgress ends an attempt whose source is silent.
	ErrNoProgress = errors.New("partition: the leader sent nothing for too long")
)

// Target is a snapshot's description of the log: the raft index that it stands for, and the offsets
// between which records are wanted.
type Target struct {
	Index      uint64
	Start, End int64
	// StateBytes is the size of the state at Index if it is too large for a message, and must be
	// fetched first; else 0. TakeState gets the fetched state, and returns an error if the state
	// can't be used.
	StateBytes int64
	TakeState  func(state []byte) error
	// Listed, if set, returns the offset below which object storage has the records (KIP-1023). It
	// is called once the state is known.
	Listed func() int64
	HasLed bool // the replica has led in this process; only the coverage probe probeLed uses this
}

// Stager fetches the records that a snapshot describes before raft installs it. There is one
// attempt at a time.
type Stager struct {
	cfg   *Config
	inbox Inbox

	// failedThrottleable says that an attempt has failed to write while it was throttleable; see resumeThrottle. Only
	// the manager's step uses it.
	failedThrottleable bool

	mu      sync.Mutex
	closed  bool
	attempt *attempt
}

// attempt is a fetch under way. Only the manager's step uses it, apart from the fields that the
// stager's mu guards.
type attempt struct {
	target Target
	source multiraft.Peer
	done   func(error)

	// Under Stager.mu.
	finished bool
	slot     bool              // it holds one of the node's slots
	gen      *store.Generation // with full: the new generation

	begun        bool
	state        []byte    // the part of the state fetched so far, with Target.StateBytes
	next         int64     // next offset to fetch; while the state is fetched, the next byte of it
	session      uint64    // of the requests
	waiting      bool      // for an answer
	unavailable  bool      // the last answer was that the source can't read the records
	retryAt      time.Time // when the request is sent again
	lastProgress time.Time // also set while a throttle of this node, and not the source, delays the attempt

	retryAfter time.Duration // the silence after which a request is repeated; see noteDuplicate
	arrived    int64         // how many chunks the source's node had sent when this session began or got its last chunk

	askedAt  time.Time // when the last request was sent
	answered int       // chunks since then that were new, and not throttled

	// A full copy is fetched into a new generation, a delta into the one in use.
	full      bool
	verify    bool  // the next chunk begins with this replica's last batch, to be compared
	unflushed int64 // bytes appended since the last flush
	start     int64 // with full: where the new log starts
	copying   bool  // with full: the first chunk has come
	horizon   int64 // with copying: Chunk.Horizon of the first chunk

	// throttleable says that the Raft group commits without this replica, which may therefore be throttled.
	// leaderThrottles says that the source does throttle it. A throttled attempt needs no slot.
	throttleable    bool
	leaderThrottles bool
	throttledUntil  time.Time // when this node's own throttle is asked again
	inquireAt       time.Time // when throttleable becomes stale, so that inquire asks the source again
}

// NewStager returns a stager without an attempt.
func NewStager(cfg *Config) *Stager { return &Stager{cfg: cfg} }

// Begin fetches the data that a snapshot describes from source, in the place of an earlier attempt.
// done is called once, with nil when all of it is durable here.
func (s *Stager) Begin(target Target, source multiraft.Peer, done func(error)) {
	s.Cancel(ErrSuperseded)
	a := &attempt{target: target, source: source, done: done, lastProgress: s.cfg.Node.Clock.Now(), retryAfter: RetryInterval}
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		done(multiraft.ErrStopped)
		return
	}
	s.attempt = a
	s.mu.Unlock()
	s.cfg.Partition.Schedule(Stage, 0)
}

// Receive takes a chunk that the attempt under way has asked for.
func (s *Stager) Receive(c Chunk, from multiraft.Peer) bool { return s.inbox.Put(c, from) }

// Busy says whether an attempt is under way, or has fetched a copy that waits to be installed.
func (s *Stager) Busy() bool {
	_, _, staged := s.cfg.Store.Staged()
	s.mu.Lock()
	defer s.mu.Unlock()
	return staged || s.attempt != nil
}

// Copied returns how many bytes of a full copy the attempt under way has fetched.
func (s *Stager) Copied() int64 {
	var g *store.Generation
	s.mu.Lock()
	if s.attempt != nil {
		g = s.attempt.gen
	}
	s.mu.Unlock()
	if g == nil {
		return 0
	}
	return g.Size()
}

// Cancel ends the attempt under way, if there is one, with err.
func (s *Stager) Cancel(err error) {
	s.mu.Lock()
	a := s.attempt
	s.mu.Unlock()
	if a != nil {
		s.end(a, err)
	}
}

// Close ends the attempt under way, and refuses those to come.
func (s *Stager) Close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.Cancel(multiraft.ErrStopped)
}

// end finishes an attempt exactly once, and hands its new generation to the store: to be installed,
// or to be removed if it failed.
func (s *Stager) end(a *attempt, err error) {
	s.mu.Lock()
	if a.finished {
		s.mu.Unlock()
		return
	}
	a.finished = true
	if s.attempt == a {
		s.attempt = nil
		s.inbox.Close()
	}
	switch {
	case a.gen == nil:
	case err == nil && a.full:
		s.cfg.Store.Stage(a.gen, s.cfg.Node.Clock.Now())
	default:
		s.cfg.Store.Retire(a.gen)
	}
	slot := a.slot
	a.slot = false
	s.mu.Unlock()
	if slot {
		s.cfg.Partition.ReleaseSlot()
	}
	if err != nil {
		s.cfg.Partition.Schedule(Retire, 0)
	}
	a.done(err)
}

// Step moves the attempt under way on by one chunk, and says whether it can go on at once.
func (s *Stager) Step() (more bool) {
	g := s.cfg.Store.Acquire()
	defer s.cfg.Store.Release()
	s.mu.Lock()
	a := s.attempt
	s.mu.Unlock()
	if a == nil || g == nil {
		return false
	}
	now := s.cfg.Node.Clock.Now()
	if !s.mayRun(a, now) {
		return false
	}
	more, err := s.advance(g, a, now)
	if err != nil {
		if errors.Is(err, store.ErrStorage) {
			s.cfg.Logger.Error("staging a snapshot", "index", a.target.Index, "error", err)
			s.failedThrottleable = s.failedThrottleable || a.throttleable
		}
		s.end(a, err)
	}
	return more
}

// mayRun says whether an attempt may go on now. It takes one of the node's slots if it needs one.
// A new attempt also waits as long as a generation that was staged before may still be installed.
func (s *Stager) mayRun(a *attempt, now time.Time) bool {
	staged, since, ok := s.cfg.Store.Staged()
	mayBeInstalled := ok && a.target.Index != staged && now.Sub(since) < stagedLife
	if mayBeInstalled && !a.begun {
		s.cfg.Partition.Schedule(Stage, stagedLife-now.Sub(since))
		return false
	}
	s.mu.Lock()
	hasSlot := a.slot
	s.mu.Unlock()
	if hasSlot || !s.needsSlot(a) {
		return true
	}
	if !s.cfg.Partition.TakeSlot() {
		return false
	}
	s.mu.Lock()
	a.slot = !a.finished
	kept := a.slot
	s.mu.Unlock()
	if !kept {
		s.cfg.Partition.ReleaseSlot()
	}
	a.lastProgress = now // the wait for a slot is not the source's fault
	return kept
}

// advance takes the next step of an attempt:
//
//  1. Decide between a delta and a full copy. If a later chunk shows that a delta will not do, the
//     attempt starts over.
//  2. Append the next chunk, if one has come.
//  3. If everything is here, make it durable and finish.
//  4. Otherwise ask for more, unless this node's throttle forbids it, or give up if the source is
//     silent.
func (s *Stager) advance(g *store.Generation, a *attempt, now time.Time) (more bool, err error) {
	if !a.begun {
		if err := s.begin(g, a); err != nil {
			return false, err
		}
	}
	c, left, received := s.inbox.Take()
	if received && c.From == inquiry { // an inquiry's response may be stale, so it can only lift the throttle
		needed := c.Status == Deferred && !c.Throttleable
		a.throttleable, received = a.throttleable && !needed, false
	}
	if received {
		a.arrived = s.cfg.Node.arrivals.from(a.source.Node).chunks
	}
	if received && c.Status == OK && c.From < a.next {
		s.noteDuplicate(a, now)
	} else if received {
		s.takeFlags(a, &c, now)
		progress, err := s.takeChunk(g, a, &c)
		if err != nil {
			return false, err
		}
		if progress || c.Status == Deferred || !a.begun { // also if the attempt starts over
			a.lastProgress = now
		}
		if progress && !c.Throttled {
			a.answered++
		}
		if c.Last && c.Status != Unavailable { // a source that can't read the records is asked again at retryAt
			a.waiting = false
		}
	}
	if received && a.waiting { // the link is not silent, so the other chunks may be on their way
		s.retryLater(a, now)
	}
	mayAsk := !a.waiting || !now.Before(a.retryAt)
	switch {
	case a.begun && a.target.StateBytes == 0 && a.next >= a.target.End:
		return false, s.complete(g, a)
	case left > 0 || !a.begun: // another chunk is here, or the attempt starts over
		return true, nil
	case !a.waiting && s.heldBack(a, now): // a request that the throttle has allowed may be repeated
		a.lastProgress = now // a delay by this node's throttle is not the source's fault
		a.inquire(now)
	case now.Sub(a.lastProgress) >= s.cfg.Node.Timeout+a.retryAfter-RetryInterval && // leaves time for a retry
		!s.behindOthers(a, now):
		return false, fmt.Errorf("%w: stuck at offset %d of %d", ErrNoProgress, a.next, a.target.End)
	case mayAsk:
		s.request(a, now)
	}
	return false, nil
}

// noteDuplicate notes a chunk that has come before: a request was repeated too early. The duplicate
// has waited behind the previous chunk, so the time between them is what one chunk takes. From now
// on the attempt waits for twice that time, because further duplicates would fill a slow link.
func (s *Stager) noteDuplicate(a *attempt, now time.Time) {
	a.retryAfter = max(a.retryAfter, min(2*now.Sub(a.lastProgress), s.cfg.Node.Timeout))
	a.lastProgress = now // the source is not silent
}

// behindOthers says whether the answer may be waiting on a slow link, behind chunks of other
// partitions or of an earlier session. A new attempt would wait behind such chunks again.
func (s *Stager) behindOthers(a *attempt, now time.Time) bool {
	link := s.cfg.Node.arrivals.from(a.source.Node)
	others := link.chunks - a.arrived
	return !a.unavailable && others > 0 && others < maxAhead && now.Sub(link.last) < s.cfg.Node.Timeout
}

// retryLater schedules a step that asks again if no chunk comes until then. The wait grows while the response may be
// queued behind other chunks, because each retry adds another response to the link.
func (s *Stager) retryLater(a *attempt, now time.Time) {
	wait := a.retryAfter
	if s.behindOthers(a, now) {
		wait = max(wait, now.Sub(a.lastProgress)/2)
	}
	a.retryAt = now.Add(wait)
	s.cfg.Partition.Schedule(Stage, wait)
}

// begin decides between a delta and a full copy, and opens a session with the source.
func (s *Stager) begin(g *store.Generation, a *attempt) error {
	a.session = s.cfg.Node.Sessions.Add(1)
	s.mu.Lock()
	if !a.finished {
		s.inbox.Open(a.session, a.source)
	}
	s.mu.Unlock()
	a.begun, a.waiting, a.copying, a.verify = true, false, false, false
	a.arrived = s.cfg.Node.arrivals.from(a.source.Node).chunks
	if a.target.StateBytes > 0 {
		a.next, a.state = 0, nil
		return nil
	}
	s.resumeThrottle(a)

	end := g.State().End
	a.start = max(a.start, a.target.Start)                               // the source may have said since that its log starts later
	if a.target.Listed != nil && (a.full || end < a.start || end == 0) { // no file is worth keeping
		a.start = max(a.start, a.target.Listed())
	}
	if !a.full && end >= a.start {
		// The delta begins with this replica's last batch. If the leader has the same batch there,
		// all earlier records are the same, too. The batch is compared even if nothing is missing:
		// after an unclean election the leader may have others than were fetched or applied here.
		last := min(end, a.target.End)
		if a.next, a.verify = end, last > a.start; a.verify {
			a.next = last - 1
		}
		s.cfg.Logger.Info("catching up by delta", "from", end, "to", a.target.End, "leader", a.source.Node)
		return nil
	}
	if a.target.Index <= g.Number { // the new directory is named after the index
		return fmt.Errorf("%w: generation %d is not above %d", ErrMalformed, a.target.Index, g.Number)
	}
	a.full = true
	a.start = min(a.start, a.target.End)
	a.next = a.start
	s.cfg.Logger.Warn("catching up by full copy", "own_end", end, "leader_start", a.start, "to", a.target.End, "leader", a.source.Node)
	return s.openGeneration(a)
}

// request asks for the next chunks, and schedules a step that asks again if no answer has come.
// A repeated request is for one chunk, because the earlier ones may still be on their way. Where a
// throttle is configured for this replica's incoming traffic, it asks for one chunk of records at a
// time, even before the leader has said whether the throttle applies.
func (s *Stager) request(a *attempt, now time.Time) {
	chunks := nextWindow(a.answered, now.Sub(a.askedAt))
	a.askedAt = now
	a.answered = 0
	r := Request{Chunks: chunks, Session: a.session, From: a.next, To: a.target.End}
	if a.waiting {
		r.Chunks = 1
	}
	a.waiting = true
	if a.target.StateBytes > 0 {
		r.State, r.To = a.target.Index, a.target.StateBytes
	} else if limit := s.limit(); limit != nil {
		r.Chunks = 1
		r.KiB = uint16(max(1, min(limit.Piece(s.cfg.Node.ChunkBytes)>>10, math.MaxUint16)))
	}
	a.source.Send(transport.KindDeltaRequest, r.Encode())
	s.retryLater(a, now)
}
