package broker

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// pollFleet is a fleet of one node whose clock the test sets, and a client.
type pollFleet struct {
	*fleet
	clk *clock.Sim
	c   *client
}

func newPollFleet(t *testing.T) *pollFleet {
	p := &pollFleet{clk: clock.NewSim(time.Unix(1_700_000_000, 0))}
	p.fleet = newFleet(t, 1, func(_ int32, c *Config) { c.Clock = p.clk })
	p.c = p.nodes[1].dial(t)
	return p
}

// polls returns the number of fetches that wait for a partition.
func (f *fleet) polls(name string, i int32) int {
	d := f.part(name, i)
	return d.watchers.Len()
}

// waited sends a fetch, checks that it waits for a partition, ends the wait, and returns the
// answer.
func (p *pollFleet) waited(version int16, req *kmsg.FetchRequest, name string, i int32) *kmsg.FetchResponse {
	p.t.Helper()
	corr := p.c.send(version, req)
	poll.Until(p.t, time.Minute, "the fetch waits", func() bool { return p.polls(name, i) > 0 && p.clk.Pending() > 0 })
	p.clk.Advance(time.Duration(req.MaxWaitMillis) * time.Millisecond)
	return recv[*kmsg.FetchResponse](p.c, corr, req)
}

// A fetch waits for fetch.min.bytes only if there are no more records. If a limit cut the answer,
// waiting would not help.
func TestFetchDoesNotWaitWhereALimitCutTheAnswer(t *testing.T) {
	p := newPollFleet(t)
	topic := p.topic("t", 3)
	for i := range int32(2) {
		fillPart(t, p.fleet, topic, i, 4, 1000)
	}
	one := len(p.part("t", 0).batches[0])
	for name, e := range map[string]struct {
		max, partMax int
		want         []int
	}{
		"a partition's limit":                         {1 << 20, 2*one + 10, []int{2 * one, 2 * one, 0}},
		"the response's limit":                        {3*one + 10, 1 << 20, []int{3 * one, 0, 0}},
		"the response's limit, in the next partition": {5*one + 10, 1 << 20, []int{4 * one, one, 0}},
		"no limit allows a batch":                     {1 << 20, 1, []int{one, 0, 0}},
	} {
		req := fetchReq(topic, 3_600_000, 0, 0, 0)
		req.MinBytes, req.MaxBytes = 1<<20, int32(e.max)
		for i := range req.Topics[0].Partitions {
			req.Topics[0].Partitions[i].PartitionMaxBytes = int32(e.partMax)
		}
		// The clock does not advance, so that any answer shows that there was no wait.
		if got := sizes(ask[*kmsg.FetchResponse](p.c, 12, req)); !slices.Equal(got, e.want) {
			t.Errorf("%s: %v, want %v", name, got, e.want)
		}
	}
	// All records together are less than fetch.min.bytes: the fetch waits.
	req := fetchReq(topic, 500, 0, 0, 0)
	req.MinBytes = 1 << 20
	if got := sizes(p.waited(12, req, "t", 2)); !slices.Equal(got, []int{4 * one, 4 * one, 0}) {
		t.Errorf("after the wait: %v", got)
	}
}

// Only the partition whose next batch exceeds its limit is left out, and it is the first in its
// turn.
func TestFetchLeavesOutOnlyWhatDoesNotFit(t *testing.T) {
	f := newFleet(t, 1)
	topic := f.topic("t", 4)
	for i, size := range []int{100, 5000, 100, 5000} {
		fillPart(t, f, topic, int32(i), 3, size)
	}
	size := func(i int32) int { return len(f.part("t", i).batches[0]) }
	req := fetchReq(topic, 0, 0, 0, 0, 0)
	for i := range req.Topics[0].Partitions {
		req.Topics[0].Partitions[i].PartitionMaxBytes = 1000
	}
	c := f.nodes[1].dial(t)
	if got, want := sizes(ask[*kmsg.FetchResponse](c, 12, req)), []int{3 * size(0), 0, 3 * size(2), 0}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	// In a session partitions with records go to the end. So the large batches come first in later
	// answers, one after the other, and are complete.
	s := &sessionClient{t: t, c: c, version: 12}
	req.SessionEpoch = 0
	resp := ask[*kmsg.FetchResponse](c, 12, req)
	s.id, s.epoch = resp.SessionID, 1
	at := make([]int64, 4)
	take := func(r *kmsg.FetchResponse) {
		for _, part := range r.Topics[0].Partitions {
			at[part.Partition] = max(at[part.Partition], fetchedEnd(part.RecordBatches))
		}
	}
	take(resp)
	for range 10 {
		r := s.next(func(r *kmsg.FetchRequest) {
			again := fetchReq(topic, 0, at...).Topics[0]
			for i := range again.Partitions {
				again.Partitions[i].PartitionMaxBytes = 1000
			}
			r.Topics = append(r.Topics, again)
		})
		if len(r.Topics) > 0 {
			take(r)
		}
	}
	if !slices.Equal(at, []int64{3, 3, 3, 3}) {
		t.Errorf("read up to %v", at)
	}
}

// A deleted topic neither ends the wait for other topics nor delays their records.
func TestFetchWaitsBesideADeletedTopic(t *testing.T) {
	p := newPollFleet(t)
	topic := p.topic("t", 1)
	gone := fetchReq(&metadata.Topic{Name: "gone", ID: [16]byte{9}}, 0, 0).Topics[0]
	for _, v := range []int16{4, 12, 13, 18} {
		code := int16(3)
		if v >= 13 {
			code = 100
		}
		req := fetchReq(topic, 500, p.part("t", 0).hw)
		req.Topics = append(req.Topics, gone)
		if r := p.waited(v, req, "t", 0); r.Topics[0].Partitions[0].ErrorCode != 0 || r.Topics[1].Partitions[0].ErrorCode != code {
			t.Errorf("v%d: %+v", v, r.Topics)
		}
		corr := p.c.send(v, req)
		poll.Until(t, time.Minute, "it waits", func() bool { return p.polls("t", 0) > 0 })
		fillPart(t, p.fleet, topic, 0, 1, 10)
		if r := recv[*kmsg.FetchResponse](p.c, corr, req); len(r.Topics[0].Partitions[0].RecordBatches) == 0 || r.Topics[1].Partitions[0].ErrorCode != code {
			t.Errorf("v%d, with records: %+v", v, r.Topics)
		}
		// There is no other topic to wait for.
		req.Topics = req.Topics[1:]
		if r := ask[*kmsg.FetchResponse](p.c, v, req); r.Topics[0].Partitions[0].ErrorCode != code {
			t.Errorf("v%d, alone: %+v", v, r.Topics)
		}
	}
}

// In a session an error is answered at once, and later answers repeat it without ending the wait.
// Otherwise a client that ignores the error would fetch again at once. The wait is short, and ends
// when the error changes.
func TestFetchSessionRepeatsErrorsAtAPace(t *testing.T) {
	p := newPollFleet(t)
	topic := p.topic("t", 2)
	s := &sessionClient{t: t, c: p.c, version: 17}
	full := fetchReq(topic, 60_000, 0, 99)
	full.SessionEpoch = 0
	code := func(r *kmsg.FetchResponse, want int16) {
		t.Helper()
		if len(r.Topics) != 1 || len(r.Topics[0].Partitions) != 1 || r.Topics[0].Partitions[0].ErrorCode != want {
			t.Fatalf("%+v, want error %d", r.Topics, want)
		}
	}
	resp := ask[*kmsg.FetchResponse](p.c, 17, full)
	if s.id, s.epoch = resp.SessionID, 1; resp.Topics[0].Partitions[1].ErrorCode != 1 {
		t.Fatalf("%+v", resp.Topics)
	}
	next := func(during func()) *kmsg.FetchResponse {
		t.Helper()
		req := fetchReq(&metadata.Topic{}, 60_000)
		req.Topics, req.SessionID, req.SessionEpoch = nil, s.id, s.epoch
		s.epoch++
		corr := p.c.send(17, req)
		if during != nil {
			poll.Until(t, time.Minute, "it waits", func() bool { return p.polls("t", 0) > 0 && p.clk.Pending() > 0 })
			during()
		}
		return recv[*kmsg.FetchResponse](p.c, corr, req)
	}
	code(next(func() { p.clk.Advance(request.ErrorPause) }), 1)
	// Records of other partitions are answered at once.
	r := next(func() { fillPart(t, p.fleet, topic, 0, 1, 10) })
	if len(r.Topics[0].Partitions) != 2 {
		t.Fatalf("%+v", r.Topics)
	}
	// A different error is answered at once, and so is a different leader in the error.
	p.lead(p.part("t", 0), 1, 3)
	p.setNode(metadata.Node{ID: 2, KafkaHost: "127.0.0.1", KafkaPort: 1})
	s.next(func(r *kmsg.FetchRequest) { r.Topics = append(r.Topics, fetchReq(topic, 0, 1).Topics[0]) })
	p.lead(p.part("t", 1), -1, 3)
	code(next(nil), 6)
	p.clk.Advance(time.Minute) // the leader change is old now
	p.nodes[1].b.env.LeaderChanges.Old(p.part("t", 1).group, 4)
	p.clk.Advance(time.Minute)
	code(next(func() { p.lead(p.part("t", 1), 2, 4) }), 6)
	code(next(func() { p.clk.Advance(request.ErrorPause) }), 6)
	// A client that changes its request is answered at once.
	r = s.next(func(r *kmsg.FetchRequest) {
		r.MaxWaitMillis = 60_000
		again := fetchReq(topic, 0, 0, 7).Topics[0]
		again.Partitions = again.Partitions[1:]
		r.Topics = append(r.Topics, again)
	})
	code(r, 6)
}

// A follower that has not reached an offset answers when it has.
func TestFollowerFetchWaitsForTheOffset(t *testing.T) {
	f := newFleet(t, 2, stoppedClock)
	topic := f.topic("t", 1, 2)
	fillPart(t, f, topic, 0, 5, 10)
	d := f.part("t", 0)
	behind := func(hw int64) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.followerHW = hw
		d.watchers.Notify(partition.UrgentChange)
	}
	behind(3)
	c := f.nodes[1].dial(t)
	req := fetchReq(topic, 60_000, 4)
	corr := c.send(12, req)
	poll.Until(t, time.Minute, "it waits", func() bool { return f.polls("t", 0) > 0 })
	behind(5)
	if p := firstFetched(t, recv[*kmsg.FetchResponse](c, corr, req)); p.ErrorCode != 0 || fetchedEnd(p.RecordBatches) != 5 {
		t.Errorf("%+v", p)
	}
}
