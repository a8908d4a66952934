package fetch

import (
	"cmp"
	"container/list"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
)

// In a fetch session (KIP-227) a client names its partitions once, and later only its changes to
// them. The answers have only the partitions that have changed. A session has an id, and an epoch
// that counts its requests, so that both sides notice a lost or repeated request.

// Special session epochs. Both make a full request.
const (
	epochNewSession = 0  // begin a session
	epochNoSession  = -1 // use no session, and end the session that the request names
)

// firstEpoch is the epoch of a session's first incremental request, and follows the highest epoch.
const firstEpoch = 1

// noSessionID is the session id of a request or response without a session.
const noSessionID = 0

// fetchPart is one partition of a fetch, with its session's record of the last answer.
type fetchPart struct {
	request.PartKey
	offset           int64
	maxBytes         int32
	currentEpoch     int32
	lastFetchedEpoch int32

	read  int32 // its index in fetchOp.reads, unless it is parked
	watch partition.Watch

	// The high watermark and the log start in the last answer of the session, noOffset if it had none.
	highWatermark, logStart int64
	// turn orders a session's partitions. Those that last returned records come last, so that none starves.
	turn uint64
	// reported is the error in the last answer, until the client changes its request for the partition.
	reported reportedError
	parked   bool // see parking.go
	followed bool // a follower was allowed to give the last answer
}

func newFetchPart(k request.PartKey) fetchPart {
	return fetchPart{PartKey: k, highWatermark: noOffset, logStart: noOffset}
}

// ask stores the client's request for the partition.
func (p *fetchPart) ask(rp *kmsg.FetchRequestTopicPartition) {
	p.offset = rp.FetchOffset
	p.maxBytes = rp.PartitionMaxBytes
	p.currentEpoch = rp.CurrentLeaderEpoch
	p.lastFetchedEpoch = rp.LastFetchedEpoch
	p.reported = reportedError{}
}

// session is one fetch session. It serves one request at a time.
type session struct {
	id     int32
	byID   bool              // the session's requests name topics by id
	waiter *partition.Waiter // of the watches of its partitions

	mu    sync.Mutex
	epoch int32 // of the next request
	busy  bool  // a request is using the session
	ended bool  // it is no longer in the cache

	// These fields belong to the request that has set busy.
	parts         map[request.PartKey]*fetchPart
	active        []*fetchPart // the values of parts that are not parked; during a fetch, its reads have them instead
	peak          int          // the most partitions that parts has had
	turns         uint64       // the highest fetchPart.turn
	leastMaxBytes int32        // no partition has a lower limit
	premises      premises     // of the parked partitions

	// Guarded by sessionCache.mu.
	lru     *list.Element
	used    time.Time
	counted int // partitions of this session in sessionCache.parts
}

// newSession returns a busy session with copies of some partitions.
func newSession(parts []*fetchPart, byID bool) *session {
	s := &session{
		byID:          byID,
		waiter:        partition.NewWaiter(),
		epoch:         firstEpoch,
		busy:          true,
		parts:         make(map[request.PartKey]*fetchPart, len(parts)),
		peak:          len(parts),
		leastMaxBytes: math.MaxInt32,
	}
	for _, p := range parts {
		s.insert(new(*p)) // Each has its own memory, which is freed when the client forgets it.
		s.leastMaxBytes = min(s.leastMaxBytes, p.maxBytes)
	}
	return s
}

// plan says what one fetch should read.
type plan struct {
	parts       []*fetchPart // of a full request
	session     *session     // nil if there is none; otherwise the fetch reads the session's partitions, and must release it
	incremental bool
}

// requested lists the partitions of a request. If a partition is named twice, the second one
// counts.
func requested(req *kmsg.FetchRequest, byID bool) []*fetchPart {
	count := 0
	for i := range req.Topics {
		count += len(req.Topics[i].Partitions)
	}

	memory := make([]fetchPart, count)
	out := make([]*fetchPart, 0, count)
	seen := make(map[request.PartKey]*fetchPart, count)
	eachRequested(req, byID, func(k request.PartKey, rp *kmsg.FetchRequestTopicPartition) {
		p := seen[k]
		if p == nil {
			p = &memory[len(out)]
			*p = newFetchPart(k)
			seen[k] = p
			out = append(out, p)
		}
		p.ask(rp)
	})
	return out
}

func eachRequested(req *kmsg.FetchRequest, byID bool, fn func(request.PartKey, *kmsg.FetchRequestTopicPartition)) {
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			fn(keyOf(byID, t.Topic, t.TopicID, t.Partitions[j].Partition), &t.Partitions[j])
		}
	}
}

func keyOf(byID bool, name string, id [16]byte, index int32) request.PartKey {
	if byID {
		return request.PartKey{ID: id, Index: index}
	}
	return request.PartKey{Topic: name, Index: index}
}

// acquire makes the session busy for an incremental request with an epoch. A client can't know the next epoch to be valid
// before it has the last response, so a request that overtakes that response is rejected.
func (s *session) acquire(epoch int32) *kerr.Error {
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case s.ended:
		return kerr.FetchSessionIDNotFound
	case epoch != s.epoch || s.busy:
		return kerr.InvalidFetchSessionEpoch
	}

	s.epoch = nextEpoch(s.epoch)
	s.busy = true
	return nil
}

// release ends a request's use of the session.
func (s *session) release() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.busy = false
	s.stopIfUnusedLocked()
}

// end is called when the session leaves the cache. A request that is using it goes on.
func (s *session) end() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.ended = true
	s.stopIfUnusedLocked()
}

// stopIfUnusedLocked stops the watches of a session that has ended, because idle partitions would keep it in memory.
func (s *session) stopIfUnusedLocked() {
	if !s.ended || s.busy {
		return
	}
	for _, p := range s.parts {
		p.watch.Stop()
	}
}

func nextEpoch(e int32) int32 {
	if e == math.MaxInt32 {
		return firstEpoch
	}
	return e + 1
}

// update applies an incremental request. It returns false if the session would exceed limit partitions. The session must
// then end, so that the client makes a full request. If partitions were silently left out instead, the client would never
// get their records.
func (s *session) update(req *kmsg.FetchRequest, limit int) (fits bool) {
	fits = true
	eachRequested(req, s.byID, func(k request.PartKey, rp *kmsg.FetchRequestTopicPartition) {
		p := s.parts[k]
		switch {
		case p != nil:
			s.activate(p)
		case len(s.parts) >= limit:
			fits = false
			return
		default:
			p = new(newFetchPart(k))
			s.insert(p)
		}

		p.ask(rp)
		s.leastMaxBytes = min(s.leastMaxBytes, p.maxBytes)
	})

	s.peak = max(s.peak, len(s.parts))
	s.forget(req.ForgottenTopics)
	return fits
}

// insert adds a partition behind the others.
func (s *session) insert(p *fetchPart) {
	s.moveBack(p)
	s.parts[p.PartKey] = p
	s.active = append(s.active, p)
}

func (s *session) moveBack(p *fetchPart) {
	s.turns++
	p.turn = s.turns
}

// activate makes sure that the next fetch reads a partition.
func (s *session) activate(p *fetchPart) {
	if p.parked {
		p.parked = false
		s.active = append(s.active, p)
	}
}

// forget removes partitions from the session.
func (s *session) forget(topics []kmsg.FetchRequestForgottenTopic) {
	before := len(s.parts)
	for i := range topics {
		t := &topics[i]
		for _, index := range t.Partitions {
			k := keyOf(s.byID, t.Topic, t.TopicID, index)
			if p := s.parts[k]; p != nil {
				p.watch.Stop()
				p.parked = false // so that a change that was reported earlier does not activate it
				delete(s.parts, k)
			}
		}
	}
	if len(s.parts) == before {
		return
	}

	s.active = slices.DeleteFunc(s.active, func(p *fetchPart) bool { return s.parts[p.PartKey] != p })
	s.shrink()
}

// shrink reallocates parts once more than half of the partitions have been removed, because maps do not shrink by
// themselves.
func (s *session) shrink() {
	if len(s.parts) >= s.peak/2 {
		return
	}

	s.peak = len(s.parts)
	parts := make(map[request.PartKey]*fetchPart, len(s.parts))
	maps.Copy(parts, s.parts)
	s.parts = parts
}

// due returns the partitions that a fetch must look at, in their order: those that are not parked, and those that have
// changed. With all it unparks every partition. The fetch must pass each of its reads to answered.
func (s *session) due(all bool) []*fetchPart {
	for _, watch := range s.waiter.Changed() {
		s.activate(watch.Key.(*fetchPart))
	}
	if all {
		for _, p := range s.parts {
			s.activate(p)
		}
	}

	due := s.active
	s.active = nil
	slices.SortFunc(due, byTurn)
	return due
}

// parked returns the parked partitions in their order.
func (s *session) parked() (parts []*fetchPart) {
	for _, p := range s.parts {
		if p.parked {
			parts = append(parts, p)
		}
	}
	slices.SortFunc(parts, byTurn)
	return parts
}

func byTurn(a, b *fetchPart) int { return cmp.Compare(a.turn, b.turn) }

// answered records the answer to a read, and parks its partition or keeps it for the next fetch.
func (s *session) answered(r *fetchRead, park bool) {
	p := r.part
	p.parked = park
	p.followed = r.followed
	if !park {
		s.active = append(s.active, p)
	}

	p.reported = r.toReport()
	if r.err != nil {
		// The next answer includes the partition even if nothing has changed.
		p.highWatermark = noOffset
		p.logStart = noOffset
		return
	}

	p.highWatermark = r.result.HighWatermark
	p.logStart = r.result.LogStart
	if r.size() > 0 {
		s.moveBack(p)
	}
}
