package broker

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// looks returns how often fetches have asked the partitions of a topic since the last call.
func (f *fleet) looks(topic *metadata.Topic) (n int64) {
	for _, p := range topic.Partitions {
		n += f.part(topic.Name, p.Index).looks.Swap(0)
	}
	return n
}

// begin sends the session's next request, and returns once it waits.
func (p *pollFleet) begin(s *sessionClient, req *kmsg.FetchRequest) (finish func() *kmsg.FetchResponse) {
	p.t.Helper()
	req.SessionID = s.id
	req.SessionEpoch = s.epoch
	s.epoch++

	timers := p.clk.Pending()
	corr := s.c.send(s.version, req)
	poll.Until(p.t, time.Minute, "the fetch waits", func() bool { return p.clk.Pending() > timers })
	return func() *kmsg.FetchResponse { return recv[*kmsg.FetchResponse](s.c, corr, req) }
}

// waitReq returns an incremental request that names no partition.
func waitReq(waitMillis, minBytes int32) *kmsg.FetchRequest {
	req := fetchReq(&metadata.Topic{}, waitMillis)
	req.Topics = nil
	req.MinBytes = minBytes
	return req
}

func TestASessionLooksOnlyAtPartitionsThatHaveChanged(t *testing.T) {
	const parts = 500
	p := newPollFleet(t)
	topic := p.topic("t", parts)
	s := &sessionClient{t: t, c: p.c, version: 13}
	s.full(topic, make([]int64, parts)...)
	p.looks(topic)

	expect := func(what string, resp *kmsg.FetchResponse, want []int32, looks int64) {
		t.Helper()
		if got := indices(resp); !slices.Equal(got, want) {
			t.Errorf("%s: partitions %v, want %v", what, got, want)
		}
		if got := p.looks(topic); got != looks {
			t.Errorf("%s: %d looks at partitions, want %d", what, got, looks)
		}
	}
	advance := func(index int32) func(*kmsg.FetchRequest) {
		return func(r *kmsg.FetchRequest) {
			r.Topics = fetchReq(topic, 0, 1).Topics
			r.Topics[0].Partitions[0].Partition = index
		}
	}

	expect("no change", s.next(nil), nil, 0)

	fillPart(t, p.fleet, topic, 7, 1, 10)
	expect("a record between requests", s.next(nil), []int32{7}, 1)
	expect("the client has taken it", s.next(advance(7)), nil, 1)

	finish := p.begin(s, waitReq(500, 1))
	fillPart(t, p.fleet, topic, 400, 1, 10)
	expect("a record during a wait", finish(), []int32{400}, 1)
	expect("the client has taken that", s.next(advance(400)), nil, 1)

	finish = p.begin(s, waitReq(500, 1))
	p.clk.Advance(500 * time.Millisecond)
	expect("a wait in vain", finish(), nil, 0)

	// Idle topics are authorized again from time to time, so that the audit log names them.
	p.clk.Advance(30 * time.Second)
	expect("a recheck", s.next(nil), nil, parts)
}

func TestAFetchSleepsUntilEnoughHasBeenWritten(t *testing.T) {
	const parts, batches = 4, 10
	for name, c := range map[string]struct {
		minBatches, limitBatches int32
		to                       func(batch int32) int32
	}{
		"the minimum":           {batches, 100, func(i int32) int32 { return i % parts }},
		"one partition's limit": {100, batches - 1, func(int32) int32 { return 2 }},
	} {
		for _, inSession := range []bool{true, false} {
			p := newPollFleet(t)
			topic := p.topic("t", parts)
			fillPart(t, p.fleet, p.topic("sample", 1), 0, 1, 100)
			size := int32(len(p.part("sample", 0).batches[0]))

			req := fetchReq(topic, 0, make([]int64, parts)...)
			for i := range req.Topics[0].Partitions {
				req.Topics[0].Partitions[i].PartitionMaxBytes = c.limitBatches * size
			}
			s := &sessionClient{t: t, c: p.c, version: 13, epoch: epochNoSession}
			if inSession {
				req.SessionEpoch = epochNewSession
				s.id = ask[*kmsg.FetchResponse](p.c, s.version, req).SessionID
				s.epoch = 1
				req.Topics = nil
			}

			req.MaxWaitMillis = 60_000
			req.MinBytes = c.minBatches * size
			finish := p.begin(s, req)
			poll.Until(t, time.Minute, "all are watched", func() bool { return p.polls("t", parts-1) > 0 })
			p.looks(topic)

			// A wake-up removes the watch that has caused it, so it shows in the looks or in the watches.
			for i := range int32(batches - 1) {
				fillPart(t, p.fleet, topic, c.to(i), 1, 100)
				if p.polls("t", c.to(i)) != 1 || p.looks(topic) > 0 {
					t.Fatalf("%s, in a session %t: batch %d has woken the fetch", name, inSession, i)
				}
			}

			fillPart(t, p.fleet, topic, c.to(batches-1), 1, 100)
			var got int32
			for _, n := range sizes(finish()) { // The clock stands still.
				got += int32(n)
			}
			if want := min(batches, c.limitBatches) * size; got != want {
				t.Errorf("%s, in a session %t: %d bytes, want %d", name, inSession, got, want)
			}
		}
	}
}

func TestAnEndedSessionLeavesNoWatches(t *testing.T) {
	p := newPollFleet(t)
	topic := p.topic("t", 3)
	watches := func() []int { return []int{p.polls("t", 0), p.polls("t", 1), p.polls("t", 2)} }
	s := &sessionClient{t: t, c: p.c, version: 12}
	s.full(topic, 0, 0, 0)

	s.next(func(r *kmsg.FetchRequest) {
		r.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: "t", Partitions: []int32{0}}}
	})
	fillPart(t, p.fleet, topic, 1, 1, 10)
	if got := watches(); !slices.Equal(got, []int{0, 0, 1}) {
		t.Errorf("after one partition was forgotten and one has changed: %v watches", got)
	}
	s.next(func(r *kmsg.FetchRequest) { r.Topics = fetchReq(topic, 0, 0, 1).Topics })

	// While a request waits, another connection can't use its session, but can end it.
	finish := p.begin(s, waitReq(500, 1))
	other := &sessionClient{t: t, c: p.nodes[1].dial(t), version: 12, id: s.id, epoch: s.epoch}
	if code := other.next(nil).ErrorCode; code != kerr.InvalidFetchSessionEpoch.Code {
		t.Errorf("a request that overtakes a response: error %d", code)
	}
	other.next(func(r *kmsg.FetchRequest) { r.SessionEpoch = epochNoSession })

	fillPart(t, p.fleet, topic, 2, 1, 10)
	if got := indices(finish()); !slices.Equal(got, []int32{2}) {
		t.Errorf("the waiting request got %v", got)
	}
	if got := watches(); !slices.Equal(got, []int{0, 0, 0}) {
		t.Errorf("after the session's end: %v watches", got)
	}
}

// No watch reports that a follower has begun to lag.
func TestAParkedPartitionOfALaggingFollowerIsRefusedSoon(t *testing.T) {
	f, topic, clk := newRackFleet(t)
	s := &sessionClient{t: t, c: f.nodes[2].dial(t), version: 12, epoch: epochNewSession}
	inRack := func(r *kmsg.FetchRequest) { r.Rack = "r2" }
	s.id = s.next(func(r *kmsg.FetchRequest) {
		inRack(r)
		r.Topics = fetchReq(topic, 0, 2).Topics
	}).SessionID

	f.looks(topic)
	if got := indices(s.next(inRack)); len(got) > 0 || f.looks(topic) > 0 {
		t.Fatalf("the partition is not parked: %v", got)
	}

	f.edit(func() { f.lagging = 2 })
	clk.Advance(time.Second)
	resp := s.next(inRack)
	if len(resp.Topics) == 0 || resp.Topics[0].Partitions[0].ErrorCode != kerr.NotLeaderForPartition.Code {
		t.Errorf("%+v", resp)
	}
}

// Behind a single endpoint each fetch must learn the leader's end, of which the follower's watch knows nothing.
func TestAFollowerThatStandsInForTheLeaderIsNotParked(t *testing.T) {
	f := newFleet(t, 2, stoppedClock)
	topic := f.topic("t", 1, 1)
	d := f.part("t", 0)
	d.followerHW = 0
	s := &sessionClient{t: t, c: f.nodes[2].dial(t, "one"), version: 12}
	s.full(topic, 0)

	d.mu.Lock()
	d.hw = 5
	d.mu.Unlock()
	resp := s.next(nil)
	if len(resp.Topics) == 0 || resp.Topics[0].Partitions[0].HighWatermark != 5 {
		t.Errorf("%+v", resp)
	}
}
