package catchup

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/throttle"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

const (
	// maxFollowers bounds the followers that a partition serves at a time. It never keeps more than
	// one request of each.
	maxFollowers = 16
	// cursorLife is how long a follower counts as catching up after its last request. It also stops counting once it
	// has received no new records for this long.
	cursorLife = 30 * time.Second
)

// Server sends records to replicas that ask for them. It runs on followers as well as leaders, and sends only records
// that it knows to be committed.
type Server struct {
	cfg *Config

	mu     sync.Mutex
	closed bool
	queue  []Request
	armed  bool // a timer is set for requests that wait for a budget
	// cursors hold how far each follower has fetched. Retention keeps the records that these
	// followers still need, within bounds.
	cursors []cursor
	offered offered            // the state of the latest Offer
	fetched map[uint64]offered // by replica id, the state that the replica has begun to fetch
}

// offered is a state that followers fetch in parts.
type offered struct {
	index uint64
	state []byte
	last  time.Time // when it was offered, or a part of it was sent
}

// cursor tracks how far one follower has fetched.
type cursor struct {
	replica  uint64
	session  uint64
	next     int64
	last     time.Time
	furthest int64     // offset up to which records were sent
	stuck    time.Time // since when no chunk has gone beyond furthest; zero: the last one did
}

// noteChunk notes whether the chunk that was just sent had new records.
func (c *cursor) noteChunk() {
	switch {
	case c.next > c.furthest:
		c.furthest, c.stuck = c.next, time.Time{}
	case c.stuck.IsZero():
		c.stuck = c.last
	}
}

// NewServer returns a server without requests.
func NewServer(cfg *Config) *Server { return &Server{cfg: cfg} }

// Close drops all requests, and those to come.
func (s *Server) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue, s.closed = nil, true
}

// Offer stores the state at a raft index for followers to fetch. The previously offered state is kept only for
// followers that have begun to fetch it. The caller must not change state afterwards.
func (s *Server) Offer(index uint64, state []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.offered = offered{index, state, s.cfg.Node.Clock.Now()}
}

// Offered returns the state at a raft index, nil unless it is the latest offer and still kept.
func (s *Server) Offered(index uint64) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.offered.index != index {
		return nil
	}
	s.offered.last = s.cfg.Node.Clock.Now()
	return s.offered.state
}

// stateFor returns the state that a request asks for, nil if it is not kept any more. It keeps that
// state for the follower: two slow followers would otherwise end each other's fetches forever.
func (s *Server) stateFor(r *Request) []byte {
	state := s.Offered(r.State)
	s.mu.Lock()
	defer s.mu.Unlock()
	own, known := s.fetched[r.peer.Replica]
	if own.index == r.State {
		state = own.state
	}
	if state != nil && (known || len(s.fetched) < maxFollowers) {
		if s.fetched == nil {
			s.fetched = map[uint64]offered{}
		}
		s.fetched[r.peer.Replica] = offered{r.State, state, s.cfg.Node.Clock.Now()}
	}
	return state
}

// Tidy drops the offered states once no follower fetches them any more.
func (s *Server) Tidy(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.queue) == 0 && now.Sub(s.offered.last) >= cursorLife {
		s.offered = offered{}
	}
	maps.DeleteFunc(s.fetched, func(replica uint64, o offered) bool {
		waits := slices.ContainsFunc(s.queue, func(r Request) bool { return r.peer.Replica == replica && r.State == o.index })
		return !waits && now.Sub(o.last) >= cursorLife
	})
}

// Receive keeps a request until Step answers it. A newer request of a replica replaces the older
// one, for which it no longer waits.
func (s *Server) Receive(body []byte, from multiraft.Peer) {
	r, err := DecodeRequest(body)
	if err != nil {
		s.cfg.Logger.Warn("delta request dropped", "from", from.Node, "error", err)
		return
	}
	if r.peer = from; r.State == inquiry {
		s.answerInquiry(&r)
		return
	}
	if from.Congested && s.absorbRepetition(&r) {
		return
	}

	// Requests for a state are never throttled. Every snapshot transfers the whole state, and a throttled transfer
	// might take longer than the Raft log keeps the entries after the snapshot. The follower would then never catch up.
	r.peer.Throttleable = from.Throttleable && r.State == 0
	if s.enqueue(r) {
		s.cfg.Partition.Schedule(Serve, 0)
	}
}

// absorbRepetition reports whether a request asks for records that were sent already, and keeps its cursor alive if so.
// On a narrow link, the answers to such requests would leave no room for new records.
func (s *Server) absorbRepetition(r *Request) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	i := slices.IndexFunc(s.cursors, func(c cursor) bool { return c.replica == r.peer.Replica && c.session == r.Session })
	if i < 0 || r.From >= s.cursors[i].next {
		return false
	}

	s.cursors[i].last = s.cfg.Node.Clock.Now()
	return true
}

// answerInquiry tells a follower whether it may be throttled, and keeps its cursor alive.
func (s *Server) answerInquiry(r *Request) {
	s.mu.Lock()
	for i := range s.cursors {
		if c := &s.cursors[i]; c.replica == r.peer.Replica {
			c.last = s.cfg.Node.Clock.Now()
		}
	}
	s.mu.Unlock()
	c := Chunk{Status: Deferred, Throttleable: r.peer.Throttleable, Session: r.Session, From: inquiry}
	r.peer.Send(transport.KindDeltaChunk, c.Encode())
}

func (s *Server) enqueue(r Request) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	for i := range s.queue {
		if s.queue[i].peer.Replica == r.peer.Replica {
			s.queue[i] = r
			return true
		}
	}
	if len(s.queue) >= maxFollowers {
		return false
	}
	s.queue = append(s.queue, r)
	return true
}

// Step sends one chunk, if the node's rates allow, and says whether there is more to send.
func (s *Server) Step() (more bool) {
	now := s.cfg.Node.Clock.Now()
	if wait := s.cfg.Node.Rate.Wait(now); wait > 0 {
		s.resumeIn(wait)
		return false
	}
	r, wait := s.next(now)
	if r == nil {
		if wait > 0 {
			s.resumeIn(wait)
		}
		return false
	}
	limit := s.limitOf(r)
	c, next := s.read(r, limit)
	c.Throttleable, c.Throttled = r.peer.Throttleable, limit != nil
	body := c.Encode()
	s.cfg.Node.Rate.Spend(len(body))
	if limit != nil {
		limit.Spend(len(body))
	}
	r.peer.Send(transport.KindDeltaChunk, body)
	return s.sent(r, next, c.Last)
}

// sent removes a request from the queue after its last chunk. After any other chunk it moves the
// request to the end, so that followers take turns.
func (s *Server) sent(r *Request, next int64, last bool) (more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.moveCursor(r, next); c != nil {
		c.noteChunk()
	}
	for i, q := range s.queue {
		if q.peer.Replica != r.peer.Replica || q.Session != r.Session || q.From != r.From || q.Chunks != r.Chunks {
			continue // another replica's request, or a newer request of the same replica
		}
		s.queue = slices.Delete(s.queue, i, i+1)
		if !last {
			q.From, q.Chunks = next, q.Chunks-1
			s.queue = append(s.queue, q)
		}
		break
	}
	return len(s.queue) > 0
}

// limitOf returns the throttle against which the answer to a request counts, or nil.
func (s *Server) limitOf(r *Request) *throttle.Limit {
	if !r.peer.Throttleable {
		return nil
	}
	return s.cfg.Node.Throttle.Outbound(s.cfg.Topic, s.cfg.Index, r.peer.Node)
}

// next returns the first request that may be served now. If there is none, wait is how long the
// throttled ones have to wait. Each of these followers is told once that it has to wait, because
// one that hears nothing gives up.
func (s *Server) next(now time.Time) (next *Request, wait time.Duration) {
	s.mu.Lock()
	var tell []Request
	for i := range s.queue {
		q := &s.queue[i]
		if limit := s.limitOf(q); limit != nil {
			if w := limit.Wait(now); w > 0 {
				if wait == 0 || w < wait {
					wait = w
				}
				if !q.deferred {
					q.deferred = true
					s.moveCursor(q, q.From)
					tell = append(tell, *q)
				}
				continue
			}
		}
		r := *q
		next = &r
		break
	}
	s.mu.Unlock()
	for _, q := range tell {
		c := Chunk{Status: Deferred, Throttleable: true, Throttled: true, Session: q.Session, From: q.From, Start: s.cfg.Partition.LogStart()}
		q.peer.Send(transport.KindDeltaChunk, c.Encode())
	}
	return next, wait
}

// resumeIn schedules another Step after wait, for the requests that a rate limit delays.
func (s *Server) resumeIn(wait time.Duration) {
	s.mu.Lock()
	armed := s.armed
	s.armed = true
	s.mu.Unlock()
	if !armed {
		s.cfg.Node.Clock.AfterFunc(wait, s.resume)
	}
}

func (s *Server) resume() {
	s.mu.Lock()
	s.armed = false
	s.mu.Unlock()
	s.cfg.Partition.Schedule(Serve, 0)
}

// read reads the next chunk of a request.
func (s *Server) read(r *Request, limit *throttle.Limit) (c Chunk, next int64) {
	size := s.cfg.Node.ChunkBytes
	if r.KiB > 0 {
		size = min(size, int(r.KiB)<<10)
	}
	if limit != nil {
		size = limit.Piece(size)
	}
	c = Chunk{Status: Unavailable, Last: true, Session: r.Session, From: r.From, Start: s.cfg.Partition.LogStart()}
	if r.State != 0 {
		if state := s.stateFor(r); r.To <= int64(len(state)) {
			next = min(r.From+int64(size), r.To)
			c.Status, c.Last, c.End, c.Batches = OK, r.Chunks <= 1 || next == r.To, next, state[r.From:next]
		}
		return c, next
	}
	to := min(r.To, s.cfg.Partition.HighWatermark())
	switch {
	case r.From < c.Start:
		c.Status = BelowStart
		return c, r.From
	case r.From >= to:
		return c, r.From
	}
	next = r.From
	read := s.cfg.Store.Acquire()
	s.cfg.Store.Release()
	batches, err := s.cfg.Partition.ReadVerified(ioClass(r.peer.Throttleable), r.From, to, size)
	if err == nil && len(batches) == 0 && read != nil && to > read.State().Holes {
		batches = s.batchAcross(r.From, to)
	}
	if err == nil {
		next, err = store.EndOffset(batches)
	}
	// This is read after the records, so that it covers all records that compaction had removed by
	// the time they were read.
	gone := s.cfg.Store.With(func(l *segment.Log) error {
		if read == nil || read.Log != l {
			return segment.ErrReplaced
		}
		at := l.State()
		c.Holes, c.Horizon = at.Holes, at.Horizon
		return nil
	})
	err = cmp.Or(err, gone)
	if err == nil && len(batches) == 0 && to <= c.Holes {
		next = to // compaction has left nothing up to there
	}
	if err != nil || next <= r.From {
		s.cfg.Logger.Warn("cannot read for a follower that catches up", "offset", r.From, "error", err)
		return c, r.From
	}
	c.Status, c.Last, c.End, c.Batches = OK, r.Chunks <= 1 || next >= to, next, batches
	return c, next
}

// batchAcross returns the batch that holds the offsets from and to, if there is one. A requester whose segment ends at
// the offset to learns from this batch that its records differ from this replica's.
func (s *Server) batchAcross(from, to int64) []byte {
	b, _ := s.cfg.Partition.ReadVerified(iosched.CatchUp, from, s.cfg.Partition.HighWatermark(), 1)
	if h, err := record.ParseHeader(b); err != nil || h.BaseOffset > from || h.LastOffset() < to {
		return nil
	}
	return b
}

// moveCursor notes how far a follower has got, and returns its cursor, if it has one. mu is held.
func (s *Server) moveCursor(r *Request, next int64) *cursor {
	if r.State != 0 {
		return nil // next is a position in the state
	}
	now, replica := s.cfg.Node.Clock.Now(), r.peer.Replica
	s.dropOldCursors(now)
	i := slices.IndexFunc(s.cursors, func(c cursor) bool { return c.replica == replica })
	if i < 0 {
		if i = len(s.cursors); i >= maxFollowers {
			return nil
		}
		s.cursors = append(s.cursors, cursor{replica: replica})
	}
	c := &s.cursors[i]
	c.next, c.last = next, now
	c.session = r.Session
	return c
}

// dropOldCursors forgets the followers that have stopped asking. mu is held.
func (s *Server) dropOldCursors(now time.Time) {
	s.cursors = slices.DeleteFunc(s.cursors, func(c cursor) bool { return now.Sub(c.last) >= cursorLife })
}

// Pinned returns the lowest offset that a follower still has to fetch, but at most limit. Retention keeps the records
// from this offset on. A follower does not count if it keeps asking for the same records, as one with a full disk does.
func (s *Server) Pinned(now time.Time, limit int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropOldCursors(now)
	for _, c := range s.cursors {
		if c.stuck.IsZero() || now.Sub(c.stuck) < cursorLife {
			limit = min(limit, c.next)
		}
	}
	return limit
}
