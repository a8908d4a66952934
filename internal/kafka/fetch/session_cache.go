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

// sessionIdle is how long a session must have been idle before a new one may replace it, as in
// Kafka's min.incremental.fetch.session.eviction.ms.
const sessionIdle = 2 * time.Minute

// keptSessions and keptPartitions are how many sessions and partitions a cache keeps even if they are idle. A larger cache
// would otherwise fill up with the sessions of consumers that have left without ending them.
const (
	keptSessions   = 2000
	keptPartitions = 500_000
)

// sessionCache bounds the number of sessions and of their partitions. A client is served without a session if the cache
// is full, or if its request has a topic name longer than capacity.MaxKeptName.
type sessionCache struct {
	clk                       clock.Clock
	maxSessions, maxParts     int
	sessionsGauge, partsGauge prometheus.Gauge

	mu    sync.Mutex
	byID  map[int32]*session
	lru   list.List // of *session, least recently used first
	parts int       // the sum of session.counted over byID
}

func newSessionCache(clk clock.Clock, sessions, parts int) *sessionCache {
	gauge := func(name, help string) prometheus.Gauge {
		return prometheus.NewGauge(prometheus.GaugeOpts(request.MetricOpts(name, help)))
	}
	return &sessionCache{
		clk:           clk,
		maxSessions:   sessions,
		maxParts:      parts,
		byID:          map[int32]*session{},
		sessionsGauge: gauge("fetch_sessions", "Fetch sessions held."),
		partsGauge:    gauge("fetch_session_partitions", "Partitions of all fetch sessions."),
	}
}

// plan returns the partitions of a request and of its session.
func (sc *sessionCache) plan(req *kmsg.FetchRequest) (*plan, *kerr.Error) {
	byID := req.Version >= topicIDVersion
	full := req.Version < sessionVersion || req.SessionEpoch == epochNoSession || req.SessionEpoch == epochNewSession
	if full {
		return sc.planFull(req, byID), nil
	}
	return sc.planIncremental(req, byID)
}

// planFull handles a request that lists all its partitions. It ends the client's session, and may begin a new one.
func (sc *sessionCache) planFull(req *kmsg.FetchRequest, byID bool) *plan {
	if req.SessionID != noSessionID {
		sc.remove(req.SessionID)
	}

	p := &plan{parts: requested(req, byID)}
	wantsSession := req.Version >= sessionVersion && req.SessionEpoch == epochNewSession
	if wantsSession && !hasOverlongName(req) {
		p.session = sc.create(p.parts, byID)
	}
	return p
}

// planIncremental handles a request that lists only the changes to its session.
func (sc *sessionCache) planIncremental(req *kmsg.FetchRequest, byID bool) (*plan, *kerr.Error) {
	if hasOverlongName(req) {
		sc.remove(req.SessionID)
	}

	s := sc.touch(req.SessionID)
	if s == nil {
		return nil, kerr.FetchSessionIDNotFound
	}
	if s.byID != byID {
		return nil, kerr.FetchSessionTopicIDError
	}

	kerror := s.acquire(req.SessionEpoch)
	if kerror != nil {
		return nil, kerror
	}

	fits := s.update(req, sc.limitOf(s))
	if !fits {
		sc.remove(s.id)
		s.release()
		return nil, kerr.FetchSessionIDNotFound
	}

	sc.recount(s, len(s.parts))
	return &plan{session: s, incremental: true}, nil
}

// hasOverlongName reports whether a topic name in the request is too long to keep in a session.
func hasOverlongName(req *kmsg.FetchRequest) bool {
	return slices.ContainsFunc(req.Topics, func(t kmsg.FetchRequestTopic) bool { return len(t.Topic) > capacity.MaxKeptName })
}

// create begins a session for a full request. It returns nil if the cache is full.
func (sc *sessionCache) create(parts []*fetchPart, byID bool) *session {
	sc.mu.Lock()
	defer sc.mu.Unlock()

	now := sc.clk.Now()
	fits := sc.evictLocked(len(parts), now)
	if !fits {
		return nil
	}

	s := newSession(parts, byID)
	s.used = now
	s.counted = len(parts)
	for s.id == noSessionID || sc.byID[s.id] != nil {
		s.id = randomID()
	}

	sc.byID[s.id] = s
	s.lru = sc.lru.PushBack(s)
	sc.parts += s.counted
	sc.updateGaugesLocked()
	return s
}

// evictLocked drops idle sessions until a new one with that many partitions fits, and reports whether it does.
func (sc *sessionCache) evictLocked(parts int, now time.Time) bool {
	for !sc.hasRoom(parts, min(sc.maxSessions, keptSessions), min(sc.maxParts, keptPartitions)) && sc.lru.Len() > 0 {
		oldest := sc.lru.Front().Value.(*session)
		if now.Sub(oldest.used) < sessionIdle {
			break
		}
		sc.dropLocked(oldest)
	}
	return sc.hasRoom(parts, sc.maxSessions, sc.maxParts)
}

// hasRoom reports whether a further session with that many partitions is within the given limits. mu must be held.
func (sc *sessionCache) hasRoom(parts, maxSessions, maxParts int) bool {
	return len(sc.byID) < maxSessions && sc.parts+parts <= maxParts
}

// randomID returns a positive number that can't be guessed, so that no client uses the session of
// another by accident.
func randomID() int32 {
	var b [4]byte
	rand.Read(b[:]) // never fails
	return int32(binary.BigEndian.Uint32(b[:]) & math.MaxInt32)
}

// touch returns a session and marks it as used. It returns nil for an unknown id.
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

// recount records how many partitions s has now, unless it has been dropped meanwhile.
func (sc *sessionCache) recount(s *session, parts int) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	if sc.byID[s.id] == s {
		sc.parts += parts - s.counted
		s.counted = parts
		sc.updateGaugesLocked()
	}
}

func (sc *sessionCache) dropLocked(s *session) {
	delete(sc.byID, s.id)
	sc.lru.Remove(s.lru)
	sc.parts -= s.counted
	s.end()
	sc.updateGaugesLocked()
}

func (sc *sessionCache) updateGaugesLocked() {
	sc.sessionsGauge.Set(float64(len(sc.byID)))
	sc.partsGauge.Set(float64(sc.parts))
}
