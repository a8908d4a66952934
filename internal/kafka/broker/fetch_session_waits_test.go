package broker

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// Nothing removes an abandoned session while the cache has room, so it must not cost each write a visit.
func TestASessionWhoseClientLeftDuringAWaitDoesNotSlowDownWrites(t *testing.T) {
	const sessions = 20
	p := newPollFleet(t)
	topic := p.topic("t", 1)

	for range sessions {
		s := &sessionClient{t: t, c: p.nodes[1].dial(t), version: 12}
		s.full(topic, 0)
		p.begin(s, waitReq(60_000, 1<<20))

		timers := p.clk.Pending()
		s.c.nc.Close()
		poll.Until(t, time.Minute, "the fetch has ended", func() bool { return p.clk.Pending() < timers })
	}

	fillPart(t, p.fleet, topic, 0, 100, 10)
	if got := p.polls("t", 0); got > 0 {
		t.Errorf("after 100 writes, each further one still visits %d watches of clients that have left", got)
	}
}

// Kafka handles a connection's requests one by one, so a client may send the next epoch before it has the last response.
func TestPipelinedFetchesOfASessionAreAccepted(t *testing.T) {
	p := newPollFleet(t)
	topic := p.topic("t", 1)
	s := &sessionClient{t: t, c: p.c, version: 12}
	s.full(topic, 0)

	finish := p.begin(s, waitReq(500, 1))
	next := waitReq(0, 1)
	next.SessionID = s.id
	next.SessionEpoch = s.epoch
	corr := s.c.send(s.version, next)

	fillPart(t, p.fleet, topic, 0, 1, 10)
	finish()
	if err := kerr.ErrorForCode(recv[*kmsg.FetchResponse](s.c, corr, next).ErrorCode); err != nil {
		t.Error(err)
	}
}

// The session leaves out what has not changed, but not the error of a follower that has fallen behind during the wait.
func TestAFollowerThatFallsBehindDuringAWaitRefusesAtItsEnd(t *testing.T) {
	f, topic, clk := newRackFleet(t)
	s := &sessionClient{t: t, c: f.nodes[2].dial(t), version: 12, epoch: epochNewSession}
	s.id = s.next(func(r *kmsg.FetchRequest) {
		r.Rack = "r2"
		r.Topics = fetchReq(topic, 0, 2).Topics
	}).SessionID

	req := waitReq(5000, 1)
	req.Rack = "r2"
	finish := (&pollFleet{fleet: f, clk: clk}).begin(s, req)
	f.edit(func() { f.lagging = 2 })
	clk.Advance(5 * time.Second)

	resp := finish()
	if len(resp.Topics) == 0 || resp.Topics[0].Partitions[0].ErrorCode != kerr.NotLeaderForPartition.Code {
		t.Errorf("five seconds after the follower fell behind, the response has %+v", resp.Topics)
	}
}
