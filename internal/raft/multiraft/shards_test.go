package multiraft

import (
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/raft/transport"
)

const manyShards = 16

// newShardedCluster returns a cluster with a Raft group on each of many shards, and the groups' leaders, which are all on
// node 1. The Raft group testGroup shares the first shard.
func newShardedCluster(t *testing.T) (*cluster, []*Replica) {
	c := newSleepers(t, func(c *cluster) {
		tune := c.tune
		c.tune = func(cfg *Config) {
			tune(cfg)
			cfg.Shards = manyShards
		}
	})

	var leaders []*Replica
	for i := range uint64(manyShards) {
		c.register(2, 100+i, false)
		c.register(3, 100+i, false)
		leaders = append(leaders, c.register(1, 100+i, true))
	}
	c.leader()
	c.tick(3)

	for i, r := range leaders {
		if !r.Status().Ready || r.shard.index != (i+1)%manyShards {
			t.Fatalf("group %d is on shard %d: %+v", r.raftGroup, r.shard.index, r.Status())
		}
	}
	return c, leaders
}

func TestIdleShardsAreNotWoken(t *testing.T) {
	c, leaders := newShardedCluster(t)
	c.tick(100)
	svc := c.nodes[1].svc
	if svc.Asleep() != len(leaders)+1 {
		t.Fatalf("only %d replicas sleep", svc.Asleep())
	}

	pulses := 0
	c.seen = func(from, to int32, env *transport.Envelope) {
		if from == 1 && to == 2 && env.Kind == transport.KindPulse {
			pulses++
		}
	}

	woken := 0
	for range wakeCheck {
		svc.Tick()
		svc.Probe()
		for _, worker := range slices.Concat(svc.Shards()[1:], svc.Appliers()[1:]) {
			if worker.Ready() {
				woken++
			}
		}
		c.nodes[2].svc.Tick()
		c.nodes[3].svc.Tick()
		c.settle()
	}
	if woken != manyShards-1 || pulses != wakeCheck/svc.cfg.HeartbeatTicks {
		t.Errorf("in %d ticks, %d shards were woken %d times, and %d pulses were sent", wakeCheck, manyShards-1, woken, pulses)
	}
}

func TestAShardThatHangsAmongIdleOnesStopsThePulses(t *testing.T) {
	c, _ := newShardedCluster(t)
	c.tick(100)
	svc := c.nodes[1].svc
	hanging := svc.shards[5]
	hanging.inbox.take() // Its step begins, and does not end.

	for tick := range 10 {
		c.queue = nil
		svc.Tick()
		for _, sh := range svc.shards {
			if sh != hanging {
				sh.Step()
			}
		}
		if tick > svc.cfg.HeartbeatTicks && len(c.queue) > 0 {
			t.Fatalf("tick %d sends %+v", tick, c.queue)
		}
	}
}

func TestTheNoticesOfAllShardsLeaveTogether(t *testing.T) {
	c, leaders := newShardedCluster(t)
	for _, r := range leaders {
		r.Enqueue(&RawProposal{Data: []byte("x"), OnDone: func(error) {}})
		c.now(func() bool { return false })
		c.clock.Advance(noticeInterval / (2 * manyShards))
	}

	c.clock.Advance(noticeInterval / 2)
	for _, r := range leaders {
		if !r.shard.Ready() {
			t.Errorf("shard %d has a timer of its own", r.shard.index)
		}
	}
}

func TestAFollowerAppliesAnEntryThatWasCommittedBeforeItsOwnSync(t *testing.T) {
	c := newCluster(t, 3)
	leader := c.leader()
	follower := leader%3 + 1
	c.tick(2)

	for _, commitsFirst := range []bool{true, false} {
		c.noLog[follower] = true
		c.propose(leader, "a")
		c.now(func() bool { return false }) // The leader holds its notice back.
		if commitsFirst {
			c.settle()
		}

		c.noLog[follower] = false
		for c.nodes[follower].log.Step() {
		}

		c.settle()
		if got, want := c.replica(follower).AppliedIndex(), c.replica(leader).AppliedIndex(); got != want {
			t.Errorf("committed before the sync: %v; the follower has applied %d of %d entries", commitsFirst, got, want)
		}
	}
}
