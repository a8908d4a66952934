package fetch

import (
	"container/list"
	"crypto/rand"
	"encoding/binary"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// In a fetch session (KIP-227) a client names its partitions once, and later only its changes to
// them. The answers have only the partitions that have changed. A session has an id, and an epoch
// that counts its requests, so that both sides notice a lost or repeated request.

// Special session epochs. Both make a full request.
const (
	epochNewSession = 0  // begin a session
	epochNoSession  = -1 // use no session, and end the session that the request names
)

// sessionIdle is how long a session must have been idle before a new one may replace it, as in
// Kafka's min.incremental.fetch.session.eviction.ms.
const sessionIdle = 2 * time.Minute

// fetchPart is one partition of a fetch, with its session's record of the last answer.
type fetchPart struct {
	request.PartKey
	offset           int64
	maxBytes         int32
	currentEpoch     int32
	lastFetchedEpoch int32

	// The high watermark and the log start in the last answer of the session, -1 if it had none.
	hw, logStart int64
	// reported is the error in that answer, until the client changes its request for the partition.
	reported reportedError
	served   bool // the answer has records of it; only set within session.answered
}

func newFetchPart(k request.PartKey, p *kmsg.FetchRequestTopicPartition) fetchPart {
	return fetchPart{
		PartKey: k, offset: p.FetchOffset, maxBytes: p.PartitionMaxBytes,
		currentEpoch: p.CurrentLeaderEpoch, lastFetchedEpoch: p.LastFetchedEpoch, hw: -1, logStart: -1,
	}
}

// session is one fetch session. mu is never held during a wait.
type session struct {
	id   int32
	byID bool

	mu    sync.Mutex
	epoch int32 // of the next request
	parts map[request.PartKey]*fetchPart
	order []*fetchPart // partitions that last returned records come last, so that none starves
	peak  int          // the most partitions that parts has had

	// Guarded by sessionCache.mu.
	lru     *list.Element
	used    time.Time
	counted int // partitions of this session in sessionCache.parts
}

// sessionCache bounds the number of sessions and of their partitions. A client is served without a session if the cache
// is full, or if its request has a topic name longer than capacity.MaxKeptName.
type sessionCache struct {
	clk                       clock.Clock
	maxSessions, maxParts     int
	sessionsGauge, partsGauge prometheus.Gauge

	mu    sync.Mutex
	byID  map[int32]*session
	lru   list.List // of *session, least recently used first
	parts int
}

func newSessionCache(clk clock.Clock, sessions, parts int) *sessionCache {
	gauge := func(name, help string) prometheus.Gauge {
		return prometheus.NewGauge(prometheus.GaugeOpts(request.MetricOpts(name, help)))
	}
	return &sessionCache{
		clk: clk, maxSessions: sessions, maxParts: parts, byID: map[int32]*session{},
		sessionsGauge: gauge("fetch_sessions", "Fetch sessions held."),
		partsGauge:    gauge("fetch_session_partitions", "Partitions of all fetch sessions."),
	}
}

// plan lists the partitions that one fetch should read.
type plan struct {
	parts       []fetchPart // copies, not shared with the session
	session     *session    // nil if there is none
	incremental bool
}

// plan returns the partitions of a request and of its session.
func (sc *sessionCache) plan(req *kmsg.FetchRequest) (*plan, *kerr.Error) {
	byID := req.Version >= 13
	overlong := slices.ContainsFunc(req.Topics, func(t kmsg.FetchRequestTopic) bool { return len(t.Topic) > capacity.MaxKeptName })
	if req.Version < 7 || req.SessionEpoch == epochNoSession || req.SessionEpoch == epochNewSession {
		if req.SessionID != 0 {
			sc.remove(req.SessionID)
		}
		p := &plan{parts: requested(req, byID)}
		if req.Version >= 7 && req.SessionEpoch == epochNewSession && !overlong {
			p.session = sc.create(p.parts, byID)
		}
		return p, nil
	}
	if overlong {
		sc.remove(req.SessionID)
	}
	s := sc.touch(req.SessionID)
	if s == nil {
		return nil, kerr.FetchSessionIDNotFound
	}
	if s.byID != byID {
		return nil, kerr.FetchSessionTopicIDError
	}
	p, kerror := s.update(req, byID, sc.limitOf(s))
	if kerror != nil {
		if kerror == kerr.FetchSessionIDNotFound {
			sc.remove(s.id)
		}
		return nil, kerror
	}
	sc.recount(s, len(p.parts))
	return p, nil
}

// requested lists the partitions of a request. If a partition is named twice, the second one
// counts.
func requested(req *kmsg.FetchRequest, byID bool) []fetchPart {
	var out []fetchPart
	seen := map[request.PartKey]int{}
	eachRequested(req, byID, func(k request.PartKey, p *kmsg.FetchRequestTopicPartition) {
		if i, ok := seen[k]; ok {
			out[i] = newFetchPart(k, p)
			return
		}
		seen[k] = len(out)
		out = append(out, newFetchPart(k, p))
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

// update applies an incremental request. A session that would exceed limit partitions ends: the
// client is told that it is unknown, and makes a full request. If partitions were silently left out
// instead, the client would never get their records.
func (s *session) update(req *kmsg.FetchRequest, byID bool, limit int) (*plan, *kerr.Error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if req.SessionEpoch != s.epoch {
		return nil, kerr.InvalidFetchSessionEpoch
	}
	s.epoch = nextEpoch(s.epoch)
	full := false
	eachRequested(req, byID, func(k request.PartKey, rp *kmsg.FetchRequestTopicPartition) {
		part := newFetchPart(k, rp)
		if have := s.parts[k]; have != nil {
			part.hw, part.logStart = have.hw, have.logStart
			*have = part
			return
		}
		if len(s.parts) >= limit {
			full = true
			return
		}
		s.parts[k] = new(part)
		s.order = append(s.order, s.parts[k])
	})
	if full {
		return nil, kerr.FetchSessionIDNotFound
	}
	s.peak = max(s.peak, len(s.parts))
	forgotten := false
	for i := range req.ForgottenTopics {
		f := &req.ForgottenTopics[i]
		for _, index := range f.Partitions {
			k := keyOf(byID, f.Topic, f.TopicID, index)
			if s.parts[k] != nil {
				delete(s.parts, k)
				forgotten = true
			}
		}
	}
	if forgotten {
		kept := s.order[:0]
		for _, p := range s.order {
			if s.parts[p.PartKey] == p {
				kept = append(kept, p)
			}
		}
		clear(s.order[len(kept):])
		s.order = kept
		s.shrinkLocked()
	}
	out := &plan{session: s, incremental: true, parts: make([]fetchPart, len(s.order))}
	for i, p := range s.order {
		out.parts[i] = *p
	}
	return out, nil
}

// shrinkLocked reallocates parts and order once more than half of the partitions have been removed, because maps and
// slices do not shrink by themselves.
func (s *session) shrinkLocked() {
	if len(s.order) >= s.peak/2 {
		return
	}
	s.peak, s.order = len(s.order), append([]*fetchPart(nil), s.order...)
	s.parts = make(map[request.PartKey]*fetchPart, len(s.order))
	for _, p := range s.order {
		s.parts[p.PartKey] = p
	}
}

func nextEpoch(e int32) int32 {
	if e == math.MaxInt32 {
		return 1
	}
	return e + 1
}

// answered records the answer in the session, and moves partitions with records behind the others.
func (s *session) answered(reads []fetchRead) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range reads {
		r := &reads[i]
		p := s.parts[r.part.PartKey]
		if p == nil {
			continue
		}
		if p.reported = r.toReport(); r.err != nil {
			p.hw, p.logStart = -1, -1 // the next answer includes the partition even if nothing has changed
			continue
		}
		p.hw, p.logStart = r.res.HighWatermark, r.res.LogStart
		p.served = r.size() > 0
	}
	var served []*fetchPart
	others := s.order[:0]
	for _, p := range s.order {
		if p.served {
			served = append(served, p)
		} else {
			others = append(others, p)
		}
		p.served = false
	}
	s.order = append(others, served...)
}

// create begins a session for a full request. It returns nil if the cache is full.
func (sc *sessionCache) create(parts []fetchPart, byID bool) *session {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	now := sc.clk.Now()
	for len(sc.byID) >= sc.maxSessions || sc.parts+len(parts) > sc.maxParts {
		oldest := sc.lru.Front()
		if oldest == nil || now.Sub(oldest.Value.(*session).used) < sessionIdle {
			return nil
		}
		sc.dropLocked(oldest.Value.(*session))
	}
	s := &session{byID: byID, epoch: 1, parts: make(map[request.PartKey]*fetchPart, len(parts)), used: now, counted: len(parts)}
	for i := range parts {
		p := parts[i]
		s.parts[p.PartKey] = &p
		s.order = append(s.order, &p)
	}
	for s.id == 0 || sc.byID[s.id] != nil {
		s.id = randomID()
	}
	sc.byID[s.id] = s
	s.lru = sc.lru.PushBack(s)
	sc.parts += s.counted
	sc.gauge()
	return s
}

// randomID returns a positive number that can't be guessed, so that no client uses the session of
// another by accident.
func randomID() int32 {
	var b [4]byte
	rand.Read(b[:]) // never fails
	return int32(binary.BigEndian.Uint32(b[:]) & math.MaxInt32)
}

func (sc *sessionCache) touch(id int32) *session {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	s := sc.byID[id]
	if s != nil {
		s.used = sc.clk.Now()
		sc.lru.MoveToBack(s.lru)
	}
	return s
}

// limitOf returns how many partitions s may have.
func (sc *sessionCache) limitOf(s *session) int {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	return sc.maxParts - sc.parts + s.counted
}

func (sc *sessionCache) remove(id int32) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	if s := sc.byID[id]; s != nil {
		sc.dropLocked(s)
	}
}

func (sc *sessionCache) recount(s *session, parts int) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	if sc.byID[s.id] == s {
		sc.parts += parts - s.counted
		s.counted = parts
		sc.gauge()
	}
}

func (sc *sessionCache) dropLocked(s *session) {
	delete(sc.byID, s.id)
	sc.lru.Remove(s.lru)
	sc.parts -= s.counted
	sc.gauge()
}

func (sc *sessionCache) gauge() {
	sc.sessionsGauge.Set(float64(len(sc.byID)))
	sc.partsGauge.Set(float64(sc.parts))
}
