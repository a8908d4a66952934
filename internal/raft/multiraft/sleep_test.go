package multiraft

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/admission"
	"github.com/chronik-go/chronik/internal/raft/multiraft/quiet"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// newSleepers returns a cluster whose nodes are connected and know of sleeping.
func newSleepers(t *testing.T, opts ...func(*cluster)) *cluster { return newSleepersOf(t, 3, opts...) }

func newSleepersOf(t *testing.T, nodes int, opts ...func(*cluster)) *cluster {
	c := newCluster(t, nodes, append([]func(*cluster){func(c *cluster) {
		c.tune = func(cfg *Config) { cfg.PeerVersion = func(int32) uint32 { return transport.ProtocolVersion } }
	}}, opts...)...)
	for _, id := range c.order {
		c.connect(id)
	}
	return c
}

// connect tells a node and all others that run that they can reach each other.
func (c *cluster) connect(id int32) {
	for _, other := range c.order {
		if n := c.nodes[other]; other != id && n != nil && !n.down {
			c.nodes[id].svc.HandlePeerUp(other)
			c.nodes[other].svc.HandlePeerUp(id)
		}
	}
}

// asleep returns how many replicas sleep.
func (c *cluster) asleep() (n int) {
	for _, id := range c.order {
		if !c.nodes[id].down {
			n += c.nodes[id].svc.Asleep()
		}
	}
	return n
}

// fallAsleep ticks until all replicas sleep, and returns the leader.
func (c *cluster) fallAsleep() int32 {
	c.t.Helper()
	running := 0
	for _, id := range c.order {
		if !c.nodes[id].down {
			running++
		}
	}
	for range 100 {
		if c.tick(1); c.asleep() == running {
			return c.leader()
		}
	}
	c.t.Fatalf("%d of %d replicas sleep after 100 ticks without work", c.asleep(), running)
	return 0
}

// awaitOther ticks until another node than was leads, and returns after how many ticks.
func (c *cluster) awaitOther(was int32, most int) (ticks int) {
	c.t.Helper()
	for ticks = range most {
		for _, id := range c.others(was) {
			if r, ok := c.nodes[id].svc.Group(testGroup); ok && !c.nodes[id].down && r.Status().Ready {
				return ticks
			}
		}
		c.tick(1)
	}
	c.t.Fatalf("no other leader after %d ticks", most)
	return 0
}

func TestIdleGroupSleepsUntilThereIsWork(t *testing.T) {
	c := newSleepers(t)
	c.mustPropose(c.leader(), "a")
	l := c.fallAsleep()
	term, messages := c.replica(l).Term(), 0
	c.seen = func(_, _ int32, env *transport.Envelope) {
		if env.Group == testGroup {
			messages++
		}
	}
	c.tick(200)
	if messages != 0 || c.asleep() != 3 {
		t.Fatalf("%d messages of a group with nothing to do; %d of 3 replicas sleep", messages, c.asleep())
	}
	o := c.propose(l, "b")
	c.settle()
	if !o.done || o.err != nil {
		t.Fatalf("a proposal to a sleeping leader: done %v, error %v, without a tick", o.done, o.err)
	}
	current := false
	c.expect("a", "b")
	c.fallAsleep()
	c.replica(l).ReadIndex(func(err error) { current = err == nil })
	if c.settle(); !current {
		t.Fatal("no current read from a sleeping leader")
	}
	c.fallAsleep()
	c.replica(l).TransferLeadership(-1)
	c.awaitOther(l, 3)
	if now := c.replica(l).Term(); now != term+1 {
		t.Fatalf("term %d became %d", term, now)
	}
}

// A sleeping Raft group gets no heartbeats that could be missing. It replaces its leader all the
// same, whatever happens to it.
func TestSleepingGroupReplacesItsLeader(t *testing.T) {
	silenced := func(c *cluster, l int32, also func(*transport.Envelope) bool) {
		c.cut = func(from, to int32, env *transport.Envelope) bool { return (from == l || to == l) && also(env) }
	}
	all := func(*transport.Envelope) bool { return true }
	for _, test := range []struct {
		name   string
		within int // ticks
		end    func(c *cluster, l int32)
	}{
		{"its process dies", 4, func(c *cluster, l int32) {
			c.kill(l)
			for _, id := range c.others(l) {
				c.nodes[id].svc.HandlePeerDown(l)
			}
		}},
		{"its messages are lost, and nobody notices", 22, func(c *cluster, l int32) { silenced(c, l, all) }},
		{"its process is paused", 22, func(c *cluster, l int32) {
			c.nodes[l].down = true
			t.Cleanup(func() { c.nodes[l].down = false })
		}},
		{"it is fenced", 45, func(c *cluster, l int32) { c.replica(l).fence(errPlanted) }},
		{"it is removed from its node", 45, func(c *cluster, l int32) {
			if err := c.nodes[l].svc.Unregister("t", testGroup, nil); err != nil {
				t.Fatal(err)
			}
		}},
		{"it is fenced, and its last words are lost", 2*quiet.WakeInterval + wakeCheck + 45, func(c *cluster, l int32) {
			silenced(c, l, func(env *transport.Envelope) bool { return env.Group != 0 })
			c.replica(l).fence(errPlanted)
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := newSleepers(t)
			c.leader()
			l := c.fallAsleep()
			test.end(c, l)
			t.Logf("replaced after %d ticks", c.awaitOther(l, test.within))
		})
	}
}

// A leader that sleeps behind a cut steps down, as one that is awake does.
func TestSleepingLeaderWithoutAMajorityStepsDown(t *testing.T) {
	for _, noticed := range []bool{false, true} {
		t.Run(fmt.Sprintf("noticed %v", noticed), func(t *testing.T) {
			c := newSleepers(t)
			c.leader()
			l := c.fallAsleep()
			c.cut = func(from, to int32, _ *transport.Envelope) bool { return from == l || to == l }
			for _, id := range c.others(l) {
				if noticed {
					c.nodes[l].svc.HandlePeerDown(id)
				}
			}
			c.tick(45)
			if st := c.replica(l).Status(); st.IsLeader {
				t.Fatalf("it still leads: %+v", st)
			}
			c.cut = nil
			c.connect(l)
			c.expect()
			c.fallAsleep()
		})
	}
}

// A follower that has not heard that the group sleeps must not lose sight of its leader, or depose
// it.
func TestLostWordThatTheGroupSleepsDeposesNobody(t *testing.T) {
	c := newSleepers(t)
	l := c.leader()
	term, lost := c.replica(l).Term(), 0
	deaf := c.others(l)[0]
	c.cut = func(_, to int32, env *transport.Envelope) bool {
		is := env.Kind == transport.KindSleep && to == deaf
		if is {
			lost++
		}
		return is
	}
	for range 300 {
		if c.tick(1); c.replica(deaf).Status().Leader != replicaOf(l) {
			t.Fatalf("the follower has lost its leader: %+v", c.replica(deaf).Status())
		}
	}
	if now := c.replica(l).Status(); lost < 3 || now.Term != term || !now.IsLeader {
		t.Fatalf("%d words were lost; term %d became %+v", lost, term, now)
	}
	c.cut = nil
	c.fallAsleep()
}

// A replica on a node that is away does not keep the others awake, and is brought up to date when
// it is back.
func TestGroupSleepsWithoutANodeThatIsAway(t *testing.T) {
	c := newSleepers(t)
	l := c.leader()
	away := c.others(l)[1]
	c.kill(away)
	for _, id := range c.others(away) {
		c.nodes[id].svc.HandlePeerDown(away)
	}
	c.mustPropose(l, "a")
	if now := c.fallAsleep(); now != l {
		t.Fatalf("node %d leads in place of %d", now, l)
	}
	c.restart(away)
	c.connect(away)
	c.expect("a")
	c.fallAsleep()
}

// A follower fails at any moment before or during its group's sleep. The leader must not go on
// counting it as active, because a change of members relies on that. Beside a dead node the group
// sleeps, and stays asleep.
func TestAFailedFollowerDoesNotStayActive(t *testing.T) {
	for _, fault := range []string{"dead", "fenced", "not opened after a restart"} {
		for after := range 40 {
			t.Run(fmt.Sprint(fault, "/", after), func(t *testing.T) {
				c := newSleepers(t)
				l := c.leader()
				c.tick(after / 4)
				c.mustPropose(l, "a")
				c.tick(after % 4 * 4)
				failed := c.others(l)[1]
				if fault == "fenced" {
					c.replica(failed).fence(errPlanted)
				} else {
					c.kill(failed)
					for _, id := range c.others(failed) {
						c.nodes[id].svc.HandlePeerDown(failed)
					}
				}
				if fault == "not opened after a restart" {
					c.tick(2)
					c.start(failed)
					c.connect(failed)
				}
				c.tick(40)
				var all []Progress
				c.replica(l).Progress(func(_ uint64, p []Progress, _ error) { all = p })
				c.settle()
				if len(all) != 3 || slices.ContainsFunc(all, func(p Progress) bool { return p.Node == failed && p.Active }) {
					t.Fatalf("node %d has failed, and the leader reports %+v", failed, all)
				}
				for i := 0; fault == "dead" && i < 100; i++ {
					if c.tick(1); c.asleep() != 2 {
						t.Fatalf("%d of 2 replicas sleep", c.asleep())
					}
				}
			})
		}
	}
}

// While any of this holds, somebody needs ticks.
func TestGroupsThatMustStayAwake(t *testing.T) {
	for _, test := range []struct {
		name string
		opt  func(*cluster) // may be nil
		keep func(c *cluster, l int32)
		asks bool // the leader can't know, and the followers refuse
	}{
		{"the others' pulses are lost", func(c *cluster) {
			c.cut = func(_, _ int32, env *transport.Envelope) bool { return env.Kind == transport.KindPulse }
		}, func(*cluster, int32) {}, false},
		{"a follower lacks entries", nil, func(c *cluster, l int32) {
			c.cut = func(_, to int32, env *transport.Envelope) bool {
				return env.Kind == transport.KindRaft && env.Raft.GetType() == raftpb.MsgApp && to != c.others(l)[0] && to != l
			}
			c.mustPropose(l, "a")
		}, false},
		{"a follower's state machine is behind", nil, func(c *cluster, l int32) {
			c.noApply[c.others(l)[0]] = true
			c.mustPropose(l, "a")
		}, true},
		{"a follower should not lead", nil, func(c *cluster, l int32) { c.replica(c.others(l)[0]).SetIneligible(true) }, false},
		{"the followers' answers are recorded", func(c *cluster) { c.keepTimes = true }, func(*cluster, int32) {}, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := newSleepers(t, func(c *cluster) {
				if test.opt != nil {
					test.opt(c)
				}
			})
			l := c.leader()
			c.tick(3)
			test.keep(c, l)
			term, asked := c.replica(l).Term(), false
			c.seen = func(_, _ int32, env *transport.Envelope) { asked = asked || env.Kind == transport.KindSleep }
			for range 60 {
				if c.tick(1); c.asleep() > 1 {
					t.Fatalf("%d replicas sleep", c.asleep())
				}
			}
			if asked != test.asks {
				t.Errorf("the leader said that the group sleeps: %v", asked)
			}
			if now := c.replica(l).Status(); !now.IsLeader || now.Term != term {
				t.Fatalf("term %d became %+v", term, now)
			}
		})
	}
}

// Otherwise one record for each of many partitions would keep all of them awake until the last had its turn.
func TestAGroupSleepsWhileItsProposalWaitsForAdmission(t *testing.T) {
	c := newSleepers(t)
	leader := c.fallAsleep()

	sh := c.replica(leader).shard
	stalled := &admission.Flow[*driver]{Topic: sh.drivers[0].flow.Topic}
	sh.admission.Proposed(stalled, 1<<20, sh.now)

	o := c.propose(leader, "a")
	c.settle()
	if o.done || c.asleep() != 3 {
		t.Fatalf("the proposal is done: %v; %d of 3 replicas sleep", o.done, c.asleep())
	}

	c.clock.Advance(time.Second) // The stalled entry leaves the window.
	c.tick(1)
	if !o.done || o.err != nil || c.asleep() != 0 {
		t.Fatalf("the proposal is done: %v, with %v; %d replicas sleep", o.done, o.err, c.asleep())
	}
}
