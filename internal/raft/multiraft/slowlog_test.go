package multiraft

import (
	"fmt"
	"testing"
	"time"
)

// slowTick lets a tick pass, in which a log is written only if its oldest write has waited for its node's latency.
func (c *cluster) slowTick(latency func(node int32) time.Duration) {
	c.clock.Advance(100 * time.Millisecond)
	for _, id := range c.order {
		c.noLog[id] = true
		if n := c.nodes[id]; !n.down && n.log.Stalled() >= latency(id) {
			n.log.Step()
		}
	}
	c.tick(1)
	clear(c.noLog)
}

// Rule 28. The latencies differ a little, so that each node is the last to write now and then.
func TestEquallySlowLogsChangeNoLeader(t *testing.T) {
	for _, latency := range []time.Duration{1500 * time.Millisecond, 6 * time.Second} {
		t.Run(latency.String(), func(t *testing.T) {
			c := newSleepers(t)
			l := c.leader()
			term := c.replica(l).Term()
			for i := range 600 {
				c.propose(l, fmt.Sprint(i))
				c.slowTick(func(node int32) time.Duration { return latency + time.Duration(node)*latency/20 })
				if r := c.replica(l); !r.IsLeader() || r.Term() != term || r.driver().followers.LaggingVoters() > 0 {
					t.Fatalf("tick %d: term %d became %+v, with %d lagging voters",
						i, term, r.Status(), r.driver().followers.LaggingVoters())
				}
			}
			c.mustPropose(l, "last")
		})
	}
}

// A vote takes three seconds, which is more than the longest election timeout. The bound allows for split votes.
func TestAnElectionEndsAlthoughVotesWaitForSlowLogs(t *testing.T) {
	for name, begin := range map[string]func(*cluster, int32){
		"transfer": func(c *cluster, l int32) { c.replica(l).TransferLeadership(-1) },
		"crash":    (*cluster).kill,
	} {
		t.Run(name, func(t *testing.T) {
			c := newSleepers(t)
			l := c.leader()
			term := c.replica(l).Term()
			begin(c, l)
			for tick := range 900 {
				c.slowTick(func(int32) time.Duration { return 1500 * time.Millisecond })
				for _, id := range c.order {
					if st := c.replica(id).Status(); st.Ready && st.Term > term {
						t.Logf("a leader serves after %d ticks and %d terms", tick, st.Term-term)
						return
					}
				}
			}
			t.Fatal("no leader")
		})
	}
}

// The ticks are on time, but every node's shards are in a step of three election timeouts.
func TestEquallyBusyShardsChangeNoLeader(t *testing.T) {
	c := newSleepers(t)
	l := c.fallAsleep()
	term := c.replica(l).Term()
	for range 30 {
		for _, id := range c.order {
			c.nodes[id].svc.Tick()
		}
	}
	c.tick(30)
	if now := c.replica(l).Term(); now != term {
		t.Fatalf("term %d became %d", term, now)
	}
}
