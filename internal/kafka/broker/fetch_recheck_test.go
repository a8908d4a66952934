package broker

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A recheck that is due happens at the end of a wait, also if records end it.
func TestAFollowerThatFallsBehindRefusesWhenRecordsEndTheWait(t *testing.T) {
	f, followed, clk := newRackFleet(t)
	led := f.topic("led", 1, 2)

	s := &sessionClient{t: t, c: f.nodes[2].dial(t), version: 12, epoch: epochNewSession}
	s.id = s.next(func(r *kmsg.FetchRequest) {
		r.Rack = "r2"
		r.Topics = append(fetchReq(followed, 0, 2).Topics, fetchReq(led, 0, 0).Topics...)
	}).SessionID

	req := waitReq(5000, 1)
	req.Rack = "r2"
	finish := (&pollFleet{fleet: f, clk: clk}).begin(s, req)
	f.edit(func() { f.lagging = 2 })
	clk.Advance(4 * time.Second)
	fillPart(t, f, led, 0, 1, 10)

	codes := map[string]int16{}
	for _, topic := range finish().Topics {
		codes[topic.Topic] = topic.Partitions[0].ErrorCode
	}
	if codes[followed.Name] != kerr.NotLeaderForPartition.Code {
		t.Errorf("four seconds after the follower fell behind, the response has the error codes %v", codes)
	}
}

// A leader's replica reports all its changes, so the end of a wait has no reason to look at it.
func TestAnIdleSessionLooksAtALeaderOncePerRecheck(t *testing.T) {
	const parts, seconds = 100, 10
	p := newPollFleet(t)
	topic := p.topic("t", parts)

	s := &sessionClient{t: t, c: p.c, version: 12, epoch: epochNewSession}
	s.id = s.next(func(r *kmsg.FetchRequest) {
		r.Rack = "r1"
		r.Topics = fetchReq(topic, 0, make([]int64, parts)...).Topics
	}).SessionID
	p.looks(topic)

	for range 2*seconds + 1 {
		req := waitReq(500, 1)
		req.Rack = "r1"
		finish := p.begin(s, req)
		p.clk.Advance(500 * time.Millisecond)
		finish()
	}

	if got := p.looks(topic); got > parts*seconds {
		t.Errorf("%d looks at %d idle partitions in %d rechecks", got, parts, seconds)
	}
}
