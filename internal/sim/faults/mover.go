package faults

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// mover is a client that moves replicas under a throttle, as kafka-reassign-partitions does.
type mover struct {
	*clients.Client
	w *Nemesis
}

// moveThrottled sets a throttle, and asks for moves. After a while it removes the throttle, changes
// it, or leaves it until the end of the run.
func moveThrottled(w *Nemesis, r *rand.Rand) bool {
	if len(w.mayHoldReplicas()) <= int(w.Workload.Replication) || slices.Contains(w.Created, false) {
		return false
	}
	w.NewClient(func(c *clients.Client) {
		m := mover{c, w}
		for again := true; again && !w.Healed; again = r.IntN(3) == 0 {
			if !m.throttle(engine.Pick[int64](r, 0, 2<<10, 8<<10, 8<<10, 32<<10, 128<<10), drawThrottled(r)) {
				return
			}
			c.Sleep(checks.Settling + c.Between(0, 300*ms)) // Wait until every node knows the throttle.
			for range 1 + r.IntN(3) {
				moveOne(w, r)
				c.Sleep(c.Between(0, 300*ms))
			}
			c.Sleep(engine.Between(r, 300*ms, 5*time.Second))
		}
		if !w.Healed && r.IntN(2) == 0 {
			m.throttle(-1, [2]string{})
		}
	})
	return true
}

// moveOne requests that one replica of the partition with the most records be reassigned to another node.
func moveOne(w *Nemesis, r *rand.Rand) {
	n, part := w.anyUp(r), slices.MaxFunc(w.Model.Partitions, func(a, b *checks.Partition) int { return cmp.Compare(a.AckedEnd, b.AckedEnd) })
	if n == nil || n.Process.Core == nil || !w.Created[part.TopicIndex] {
		return
	}
	t := n.Image().Topics.At(part.Topic)
	if t == nil {
		return
	}
	to := checks.NodesOf(t.Partitions[part.Index])
	if r.IntN(3) == 0 {
		r.Shuffle(len(to), func(i, k int) { to[i], to[k] = to[k], to[i] })
	}
	nodes := w.mayHoldReplicas()
	for _, i := range r.Perm(len(nodes)) {
		if id := nodes[i].ID; !slices.Contains(to, id) {
			to[r.IntN(len(to))] = id
			w.reassign(n, []controller.Reassignment{{Topic: part.Topic, Partition: part.Index, Nodes: to}})
			return
		}
	}
}

// drawThrottled chooses random values for leader.replication.throttled.replicas and
// follower.replication.throttled.replicas. Each is empty, "*", or a list of partition:broker pairs.
func drawThrottled(r *rand.Rand) [2]string {
	pairs := "0:1,0:2,0:4,1:1,1:3,1:5,2:2,2:6"
	return engine.Pick(r, [2]string{"*", "*"}, [2]string{"*", ""}, [2]string{"", "*"}, [2]string{"*", pairs}, [2]string{pairs, "*"})
}

// throttle sets the rate of all nodes, and the throttled replicas of all topics. among has the throttled leader replicas
// and the throttled follower replicas. A rate below 0 removes the throttle. It tries until the cluster is healed, and
// returns whether it has succeeded.
func (m mover) throttle(rate int64, among [2]string) bool {
	w := m.w
	for first := true; first || !w.Healed; first = false {
		names := []string{}
		for i := range w.Created {
			names = append(names, checks.TopicName(i))
		}
		if img := w.LatestImage(); img != nil && img.Topics.At(group.Topic) != nil {
			names = append(names, group.Topic)
		}
		if err := m.SetThrottle(m.AnyNode(), rate, among, names); err == nil {
			w.Log("replication is throttled to %d bytes a second, of the replicas %q", rate, among)
			if rate < 0 {
				w.Counts["throttles removed"]++
			} else {
				w.Counts["throttles set"]++
			}
			return true
		}
		m.Sleep(m.Between(20*ms, 200*ms))
	}
	return false
}

// LiftThrottles removes the throttles that are left after healing, or raises their rates.
func (w *Nemesis) LiftThrottles() {
	if !w.Throttles.Used || w.Failed != nil {
		return
	}
	done := false
	w.NewClient(func(c *clients.Client) {
		rate, among := int64(-1), [2]string{}
		if c.Rand.IntN(2) == 0 {
			rate, among = 1<<20, [2]string{"*", "*"}
		}
		for !done {
			done = mover{c, w}.throttle(rate, among)
		}
	})
	if !w.Run(w.Bound(checks.WritableWithin), func() bool { return done }) && w.Failed == nil {
		w.Fail("the throttles can't be removed %v after healing: %s", w.Bound(checks.WritableWithin), w.Describe())
	}
}
