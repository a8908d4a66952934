package broker

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// A client that asks for a new topic gets its leaders, even on a node that has not heard of them
// yet. If there are none the wait is bounded, and is not repeated.
func TestMetadataOfNewPartitionsWaitsForLeadersOnce(t *testing.T) {
	f := newFleet(t, 2, func(_ int32, c *Config) { c.AutoCreateWait = time.Minute })
	f.edit(func() { f.leaderless = true })
	f.topic("new", 2)
	describe := kmsg.NewPtrDescribeTopicPartitionsRequest()
	describe.Topics = append(describe.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: "new"})
	describe.ResponsePartitionLimit = 10
	all := metadataReq(false)
	all.Topics = nil
	c, d, e := f.nodes[1].dial(t), f.nodes[1].dial(t), f.nodes[2].dial(t)
	named := metadataReq(false, "new")
	x, y, z := c.send(9, named), d.send(0, describe), e.send(9, all)
	for i := range int32(2) {
		f.lead(f.part("new", i), 1, 2)
	}
	for _, p := range append(recv[*kmsg.MetadataResponse](c, x, named).Topics[0].Partitions, recv[*kmsg.MetadataResponse](e, z, all).Topics[0].Partitions...) {
		if p.ErrorCode != 0 || p.Leader != 1 {
			t.Errorf("%+v", p)
		}
	}
	for _, p := range recv[*kmsg.DescribeTopicPartitionsResponse](d, y, describe).Topics[0].Partitions {
		if p.ErrorCode != 0 || p.LeaderID != 1 {
			t.Errorf("%+v", p)
		}
	}
}

// After the death of a leader, a request for metadata gets the next one although there is none for
// a moment. That holds for every leader that dies.
func TestMetadataWaitsForADeadLeadersSuccessor(t *testing.T) {
	f := newFleet(t, 3, stoppedClock)
	f.topic("t", 2, 3)
	c := f.nodes[1].dial(t)
	req := metadataReq(false, "t")
	ask[*kmsg.MetadataResponse](c, 9, req)
	f.edit(func() { f.dead[3] = true })
	for epoch, next := range []int32{2, 1, 2} {
		corr := c.send(9, req)
		poll.Until(t, time.Minute, "it waits", func() bool { return !f.nodes[1].b.missing.empty() })
		for i := range int32(2) {
			f.lead(f.part("t", i), next, int32(epoch)+10)
		}
		resp := recv[*kmsg.MetadataResponse](c, corr, req)
		for _, p := range resp.Topics[0].Partitions {
			if p.ErrorCode != 0 || p.Leader != next || p.LeaderEpoch != int32(epoch)+10 {
				t.Errorf("%+v", p)
			}
		}
		if len(resp.Brokers) != 2 {
			t.Errorf("brokers: %+v", resp.Brokers)
		}
		f.lead(f.part("t", 1), -1, int32(epoch)+10)
	}
}

// Requests wait only once, and for a bounded time, for a partition that has lost its majority.
func TestMetadataOfALostPartitionIsHeldOnce(t *testing.T) {
	clk := clock.NewSim(time.Unix(1_700_000_000, 0))
	f := newFleet(t, 2, func(_ int32, c *Config) { c.Clock = clk })
	f.topic("t", 1, 2)
	f.lead(f.part("t", 0), -1, 3)
	c := f.nodes[1].dial(t)
	req := metadataReq(false, "t")
	for i := range 3 {
		corr := c.send(9, req)
		if i == 0 {
			poll.Until(t, time.Minute, "it waits", func() bool { return clk.Pending() > 0 && !f.nodes[1].b.missing.empty() })
			clk.Advance(successorTimeout)
		}
		if p := recv[*kmsg.MetadataResponse](c, corr, req).Topics[0].Partitions[0]; p.ErrorCode != 5 || p.Leader != -1 || p.LeaderEpoch != 3 {
			t.Errorf("%+v", p)
		}
	}
}

func TestLeaderlessPartitionsAreWaitedForOnce(t *testing.T) {
	f := newFleet(t, 1)
	f.edit(func() { f.leaderless = true })
	f.topic("t", 3)
	img := f.nodes[1].Image()
	var groups []uint64
	for _, p := range img.Topics.At("t").Partitions {
		groups = append(groups, p.Group)
	}
	var l missingLeaders
	last := func(uint64) (int32, time.Duration) { return -1, 2 * time.Second }
	now := time.Unix(1000, 0)
	const most = 2 * time.Second
	if waitFor, until := l.wait(img, groups[:2], now, last); len(waitFor) != 2 || !until.Equal(now.Add(most)) {
		t.Errorf("at first: %v until %v", waitFor, until)
	}
	if waitFor, until := l.wait(img, groups, now.Add(time.Second), last); len(waitFor) != 3 || !until.Equal(now.Add(3*time.Second)) {
		t.Errorf("a second later, with one more: %v until %v", waitFor, until)
	}
	if waitFor, _ := l.wait(img, groups[:2], now.Add(most), last); len(waitFor) != 0 {
		t.Errorf("waited for again: %v", waitFor)
	}
	if waitFor, _ := l.wait(img, groups, now.Add(time.Hour), last); len(waitFor) != 0 {
		t.Errorf("an hour later: %v", waitFor)
	}
	next := func(uint64) (int32, time.Duration) { return 7, time.Second }
	if waitFor, until := l.wait(img, groups[:1], now, next); len(waitFor) != 1 || !until.Equal(now.Add(time.Second)) {
		t.Errorf("of a later epoch: %v until %v", waitFor, until)
	}
	if gone := l.existing(f.nodes[1].Image()); len(gone) != 3 {
		t.Errorf("%d groups are known", len(gone))
	}
	img = &metadata.Image{}
	if gone := l.existing(img); len(gone) != 0 {
		t.Errorf("%d groups of deleted topics are remembered", len(gone))
	}
}
