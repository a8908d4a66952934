package fetch

import (
	"math"
	"runtime"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
)

// fetchReq returns a request for the first partitions of a topic.
func fetchReq(topic string, parts int) *kmsg.FetchRequest {
	t := kmsg.FetchRequestTopic{Topic: topic}
	for i := range int32(parts) {
		t.Partitions = append(t.Partitions, kmsg.FetchRequestTopicPartition{Partition: i})
	}
	return &kmsg.FetchRequest{Version: 12, Topics: []kmsg.FetchRequestTopic{t}}
}

func sessionReq(id, epoch int32, parts int) *kmsg.FetchRequest {
	req := fetchReq("t", parts)
	req.SessionID, req.SessionEpoch = id, epoch
	return req
}

// planAndRelease plans a request, and frees its session for the next one.
func planAndRelease(sc *sessionCache, req *kmsg.FetchRequest) (*plan, *kerr.Error) {
	p, kerror := sc.plan(req)
	if kerror == nil && p.session != nil {
		p.session.release()
	}
	return p, kerror
}

func TestFetchSessionEpochWraps(t *testing.T) {
	if nextEpoch(math.MaxInt32) != 1 || nextEpoch(1) != 2 {
		t.Error("0 and -1 have meanings of their own: after the largest comes 1")
	}
	sc := newSessionCache(clock.System{}, 1, 1)
	p, _ := planAndRelease(sc, sessionReq(0, epochNewSession, 1))
	p.session.epoch = math.MaxInt32
	for _, epoch := range []int32{math.MaxInt32, 1, 2} {
		if _, kerror := planAndRelease(sc, sessionReq(p.session.id, epoch, 0)); kerror != nil {
			t.Fatalf("epoch %d: %v", epoch, kerror)
		}
	}
}

func TestFetchSessionsAreBoundedAndIdleOnesReplaced(t *testing.T) {
	clk := clock.NewSim(time.Unix(1_700_000_000, 0))
	sc := newSessionCache(clk, 2, 10)
	create := func(parts int) *session {
		t.Helper()
		p, kerror := planAndRelease(sc, sessionReq(0, 0, parts))
		if kerror != nil || len(p.parts) != parts || p.incremental {
			t.Fatalf("%+v %v", p, kerror)
		}
		return p.session
	}
	a, b := create(3), create(3)
	if a == nil || b == nil || a.id == b.id {
		t.Fatal("two sessions")
	}
	// When the cache is full, clients are served without a session. Sessions in use are not
	// replaced.
	if create(1) != nil {
		t.Fatal("a third")
	}
	clk.Advance(sessionIdle - time.Second)
	if _, kerror := planAndRelease(sc, sessionReq(a.id, 1, 0)); kerror != nil { // a is in use
		t.Fatal(kerror)
	}
	clk.Advance(time.Second)
	c := create(1)
	if c == nil {
		t.Fatal("the idle session was not replaced")
	}
	if _, kerror := planAndRelease(sc, sessionReq(b.id, 1, 0)); kerror == nil || kerror.Code != 70 {
		t.Errorf("pushed out: %v", kerror)
	}
	if _, kerror := planAndRelease(sc, sessionReq(a.id, 2, 0)); kerror != nil {
		t.Errorf("the one in use: %v", kerror)
	}
	// The number of partitions in all sessions is bounded. A full request that is too large gets no
	// session ...
	clk.Advance(2 * sessionIdle)
	if create(11) != nil {
		t.Error("a session above the cap of partitions")
	}
	if len(sc.byID) != 0 || sc.parts != 0 || sc.lru.Len() != 0 {
		t.Errorf("%d sessions, %d partitions, %d in line", len(sc.byID), sc.parts, sc.lru.Len())
	}
	// ... and a session that grows too large ends, so that no partition is silently left out.
	d, e := create(4), create(4)
	grow := func(id, epoch int32, n int) *kmsg.FetchRequest {
		r := sessionReq(id, epoch, 0)
		r.Topics = fetchReq("other", n).Topics
		return r
	}
	if p, kerror := planAndRelease(sc, grow(d.id, 1, 2)); kerror != nil || len(p.session.parts) != 6 {
		t.Errorf("%+v %v", p, kerror)
	}
	if _, kerror := planAndRelease(sc, grow(e.id, 1, 1)); kerror == nil || kerror.Code != 70 {
		t.Errorf("a session that is too large: %v", kerror)
	}
	if len(sc.byID) != 1 || sc.parts != 6 || sc.byID[d.id] == nil {
		t.Errorf("%d sessions, %d partitions", len(sc.byID), sc.parts)
	}
}

// Forgotten partitions do not count against the bound, so they must take no memory.
func TestAFetchSessionGivesBackTheMemoryOfForgottenPartitions(t *testing.T) {
	const parts = 100_000
	sessions := newSessionCache(clock.System{}, 1, 2*parts)
	before := liveHeap()
	p, _ := planAndRelease(sessions, sessionReq(0, epochNewSession, parts))
	id := p.session.id
	for epoch := range int32(10) {
		forget := kmsg.FetchRequestForgottenTopic{Topic: "t"}
		for i := range int32(parts / 10) {
			forget.Partitions = append(forget.Partitions, 1+epoch*parts/10+i)
		}
		p, _ = planAndRelease(sessions, &kmsg.FetchRequest{Version: 12, SessionID: id, SessionEpoch: epoch + 1, ForgottenTopics: []kmsg.FetchRequestForgottenTopic{forget}})
	}
	if due := p.session.due(false); len(due) != 1 || p.session.parts[due[0].PartKey] != due[0] {
		t.Errorf("the session has %d partitions", len(due))
	}
	if kept := liveHeap() - before; kept > 5*parts {
		t.Errorf("a session of one partition keeps %d bytes", kept)
	}
	runtime.KeepAlive(sessions)
}

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestALargeCacheDoesNotFillUpWithAbandonedSessions(t *testing.T) {
	clk := clock.NewSim(time.Unix(1_700_000_000, 0))
	sc := newSessionCache(clk, 10*keptSessions, 10*keptPartitions)
	for range 2 * keptSessions {
		if p, _ := planAndRelease(sc, sessionReq(0, 0, 1)); p.session == nil {
			t.Fatalf("no session beside %d active ones", len(sc.byID))
		}
	}

	clk.Advance(sessionIdle)
	planAndRelease(sc, sessionReq(0, 0, 1))
	if len(sc.byID) != keptSessions {
		t.Errorf("%d sessions are kept, want %d", len(sc.byID), keptSessions)
	}
}
