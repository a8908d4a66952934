package multiraft

import (
	"maps"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

func TestEachLeaderChangeIsCountedOnceWithItsReason(t *testing.T) {
	for why, cause := range map[leadership.Reason]func(c *cluster, l int32){
		leadership.Requested:    func(c *cluster, l int32) { c.replica(l).TransferLeadership(-1) },
		leadership.Reassignment: func(c *cluster, l int32) { c.replica(l).TransferTo(replicaOf(c.others(l)[0])) },
		leadership.Ineligible:   func(c *cluster, l int32) { c.nodes[l].svc.SetIneligible(true) },
		leadership.Corruption:   func(c *cluster, l int32) { c.replica(l).SetIneligible(true) },
		leadership.Degraded:     func(c *cluster, l int32) { c.nodes[l].svc.SetNodeHealth([]int32{l}, c.others(l), nil) },
		leadership.DiskStall:    (*cluster).outpace,
		leadership.LeaderLost:   (*cluster).kill,
		leadership.Timeout: func(c *cluster, l int32) {
			c.mustPropose(l, "a")
			c.silence(l)
		},
		leadership.Unspecified: func(c *cluster, l int32) {
			c.seen = func(_, _ int32, env *transport.Envelope) {
				if env.Raft.GetType() == raftpb.MsgTimeoutNow {
					env.Raft.Context = nil
				}
			}
			c.replica(l).TransferLeadership(-1)
		},
	} {
		t.Run(why.String(), func(t *testing.T) {
			c := newSleepers(t)
			cause(c, c.fallAsleep())
			c.tick(120)
			got := map[leadership.Reason]uint64{}
			for _, n := range c.nodes {
				for reason := range leadership.Reasons {
					if count := n.svc.LeaderChanges(reason); count > 0 {
						got[reason] += count
					}
				}
			}
			if want := (map[leadership.Reason]uint64{leadership.Startup: 1, why: 1}); !maps.Equal(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
		})
	}
}

func TestAStoppingNodeAcceptsLeadershipOnlyFromAnother(t *testing.T) {
	c := newSleepers(t)
	l := c.leader()
	stopping := c.others(l)[0]
	c.nodes[stopping].svc.BeginShutdown()
	c.replica(l).TransferFor(leadership.Rebalance, stopping)
	c.mustPropose(l, "a")
	c.tick(30)
	if c.leader() != l {
		t.Fatal("the leadership has gone to a stopping node")
	}
	c.replica(l).TransferFor(leadership.Shutdown, stopping)
	c.tick(10)
	if c.leader() != stopping {
		t.Fatal("one stopping node waits for another")
	}
}
