package multiraft

import (
	"math"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/throttle"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// throttledLearner is a cluster of three nodes to which node 4 is added as a learner. Only the test
// advances its clock. The leader and the learner have budgets with rates in bytes a second.
type throttledLearner struct {
	*cluster
	clk              *clock.Sim
	leader, follower int64
	bytes            int64 // of entries that were sent to the learner
	begun            time.Time
}

func newThrottledLearner(t *testing.T, leader, follower int64) *throttledLearner {
	x := &throttledLearner{clk: clock.NewSim(time.Unix(1000, 0)), leader: leader, follower: follower}
	x.cluster = newCluster(t, 3, func(c *cluster) {
		c.tune = func(cfg *Config) {
			cfg.Clock = x.clk
			cfg.Throttle = &throttle.Replication{Node: cfg.NodeID,
				Leader: throttle.NewLimit(func() int64 { return x.leader }), Follower: throttle.NewLimit(func() int64 { return x.follower }),
				Replicas: func(string) (leader, follower throttle.Replicas) {
					return throttle.ParseReplicas("*"), throttle.ParseReplicas("0:4,7:4")
				}}
		}
		c.seen = func(_, to int32, env *transport.Envelope) {
			if to == 4 && env.Kind == transport.KindRaft && env.Raft.GetType() == raftpb.MsgApp {
				x.bytes += entryBytes(env.Raft.GetEntries())
			}
		}
	})
	return x
}

// join adds the learner, and returns when it has caught up.
func (x *throttledLearner) join(leader int32) {
	x.t.Helper()
	const id = 4
	x.order = append(x.order, id)
	n := &simNode{id: id, c: x.cluster, fs: vfs.NewMem(id), dir: "/log"}
	x.nodes[id] = n
	x.start(id)
	x.register(id, testGroup, false)
	for _, o := range x.order[:3] {
		x.replica(o).SetMembers(x.members())
	}
	x.change(leader, raftpb.ConfChangeAddLearnerNode)
	x.tick(5)
	x.begun, x.bytes = x.clk.Now(), 0
}

func (x *throttledLearner) change(leader int32, typ raftpb.ConfChangeType) {
	x.t.Helper()
	done := false
	var err error
	cc := &raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{{Type: new(typ), NodeId: new(replicaOf(4))}}}
	x.replica(leader).ProposeConfChange(cc, func(e error) { done, err = true, e })
	for range 50 {
		if done {
			break
		}
		x.second(1)
	}
	if !done || err != nil {
		x.t.Fatalf("%v: done %v, error %v", typ, done, err)
	}
}

// second advances the clock by the given tenths of a second, with a tick each.
func (x *throttledLearner) second(tenths int) {
	for range tenths {
		x.clk.Advance(100 * time.Millisecond)
		x.tick(1)
	}
}

// The entries that a learner receives stay within the budget of the sender or the receiver, while
// voters get everything at once. A higher rate takes effect at once.
func TestLearnersAreThrottled(t *testing.T) {
	const rate, size, count = 1000, 500, 100 // 50 s
	for name, rates := range map[string][2]int64{"leader": {rate, math.MaxInt64}, "follower": {math.MaxInt64, rate}, "both": {rate, 2 * rate}} {
		t.Run(name, func(t *testing.T) {
			x := newThrottledLearner(t, rates[0], rates[1])
			l := x.cluster.leader()
			x.join(l)
			for range count {
				x.mustPropose(l, strings.Repeat("x", size))
			}
			x.second(2) // until all know that the last one is committed
			for _, id := range []int32{1, 2, 3} {
				if n := len(x.sm(id).list()); n != count {
					t.Fatalf("node %d, a voter, has applied %d of %d", id, n, count)
				}
			}
			for range 20 {
				x.second(10)
				elapsed := x.clk.Now().Sub(x.begun).Seconds()
				// Each of the two budgets begins with one second's bytes, and may be exceeded by
				// one entry.
				if most := int64(rate*(elapsed+1)) + 2*size; x.bytes > most {
					t.Fatalf("%d bytes after %v s, at most %d", x.bytes, elapsed, most)
				}
			}
			if least := int64(rate * 10); x.bytes < least {
				t.Errorf("only %d bytes in 20 s", x.bytes)
			}
			if n := len(x.sm(4).list()); n == 0 || n == count {
				t.Fatalf("the learner has applied %d of %d: the test shows nothing", n, count)
			}
			x.leader, x.follower = 1<<20, 1<<20
			x.second(20)
			if n := len(x.sm(4).list()); n != count {
				t.Errorf("with the rate raised it has applied %d of %d", n, count)
			}
		})
	}
}

// Voters are not throttled: once the learner becomes a voter, it gets everything at once.
func TestVotersAreNotThrottled(t *testing.T) {
	x := newThrottledLearner(t, 0, 0)
	l := x.cluster.leader()
	x.join(l)
	const count = 20
	for range count {
		x.mustPropose(l, strings.Repeat("x", 500))
	}
	x.second(20)
	if n := len(x.sm(4).list()); n != 0 {
		t.Fatalf("a learner with rate 0 has applied %d", n)
	}
	x.change(l, raftpb.ConfChangeAddNode)
	x.second(10)
	if n := len(x.sm(4).list()); n != count {
		t.Fatalf("a voter has applied %d of %d", n, count)
	}
	// A commit that needs the new voter does not wait either.
	down := int32(1)
	if down == l {
		down = 2
	}
	x.kill(down)
	x.mustPropose(l, "y")
}

// A leader knows whether the Raft group commits without a given replica.
func TestCommitsWithout(t *testing.T) {
	c := newCluster(t, 3)
	l := c.leader()
	c.tick(30)
	var others []int32
	for _, id := range c.order {
		if id != l {
			others = append(others, id)
		}
	}
	r := c.replica(l)
	for _, id := range others {
		if !commitsWithout(r, replicaOf(id)) {
			t.Errorf("all replicas are alive, but the leader does not commit without replica %d", replicaOf(id))
		}
		if commitsWithout(c.replica(id), replicaOf(l)) {
			t.Error("a follower says that it commits without others")
		}
	}
	c.kill(others[0])
	c.propose(l, "more")
	c.nodes[l].svc.HandleDropped(others[0], testGroup, replicaOf(others[0]), false)
	c.tick(30)
	if commitsWithout(r, replicaOf(others[1])) {
		t.Error("with one of three replicas down, the leader needs the other follower")
	}
	if !commitsWithout(r, replicaOf(others[0])) {
		t.Error("the leader does not commit without the replica that is down")
	}
}

// The cache is full of entries that wait for a voter, which needs entries from the disk. So does a
// throttled learner, which always answers first. The voter gets its turn all the same.
func TestAThrottledLearnerDoesNotKeepColdEntriesFromAVoter(t *testing.T) {
	x := newThrottledLearner(t, 0, 0)
	x.walOf = func(o *wal.Options) { o.CacheBytes = 32 << 10 }
	throttled := x.tune
	x.tune = func(cfg *Config) { throttled(cfg); cfg.MaxEntryBytes, cfg.PrefetchBytes = 4<<10, 16<<10 }
	for _, id := range x.order {
		x.stop(id)
		x.restart(id)
	}
	l := x.cluster.leader()
	far, near := x.others(l)[0], x.others(l)[1]
	x.join(l)
	x.order = []int32{4, l, far, near}
	for i := range 130 {
		if i == 30 {
			x.kill(far)
		}
		x.mustPropose(l, strings.Repeat("x", 1000))
	}
	x.kill(near)
	var last *outcome
	for range 60 {
		last = x.propose(l, strings.Repeat("y", 1000))
		x.settle()
	}
	x.restart(far)
	x.second(200)
	if !last.done || last.err != nil {
		t.Fatalf("a proposal with a majority up: %+v; the voter is at %d, the leader's log ends at %d", last,
			x.replica(far).AppliedIndex(), x.nodes[l].log.Group(testGroup).LastIndex())
	}
}

// A replica whose log hangs answers heartbeats, and acknowledges nothing.
func TestAVoterWhoseLogHangsDoesNotKeepUp(t *testing.T) {
	for i, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			c := newCluster(t, 3)
			l := c.leader()
			c.tick(30)
			ids := append([]int32{l}, c.others(l)...)
			c.kill(ids[2])
			c.mustPropose(l, "a")
			c.noLog = map[int32]bool{ids[i]: true}
			defer clear(c.noLog)
			c.propose(l, "b")
			c.settle()
			c.clock.Advance(2 * leadership.Leniency * time.Second)
			c.tick(300)
			for tick := range 100 {
				c.tick(1)
				for _, id := range ids[:2] {
					if commitsWithout(c.replica(id), replicaOf(ids[2])) {
						t.Fatalf("tick %d: node %d does not need the third replica", tick, id)
					}
				}
			}
		})
	}
}

func commitsWithout(r *Replica, replica uint64) bool {
	return r.driver().followers.CommitsWithout(r.driver().observeFollowers(), replica)
}
