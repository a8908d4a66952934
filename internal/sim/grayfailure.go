package sim

import (
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/health"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/sim/faults"
)

// A run with Options.Sick uses production timeouts, and injects one of faults.GrayFailures. Timed
// clients check latency, while the usual clients check that nothing is lost.
const (
	// mitigatedWithin is the guarantee: after this time, no client task takes longer than maxTaskLatency.
	mitigatedWithin = 10 * time.Second
	// maxTaskLatency allows for a transaction's requests and one retry backoff of 100 ms. The healthy nodes share the
	// leaderships out, and so may redirect a client later, as they do when a node has stopped.
	maxTaskLatency = 160 * ms
	// promptRecord bounds the latency of every record if GrayFailure.Prompt is set.
	promptRecord        = 5 * time.Second
	grayFailureDuration = mitigatedWithin + 4*time.Second
	// returnsWithin bounds the time from a failure's end until the node leads its partitions again.
	returnsWithin = 75 * time.Second
)

func newGrayFailureWorld(o Options) *world {
	draw := engine.RandStreams(o.Seed)
	r := draw(4)
	set := benchSettings()
	set.nodes, set.topics, set.beat = engine.Pick(r, 3, 3, 3, 4, 5), []int{3}, 2
	set.producers, set.idempotent, set.pace = 2, 0.7, 1500*ms
	set.groups, set.members, set.offsetParts, set.session, set.rebalance = 1, 2, 3, 6*time.Second, 9*time.Second
	set.segment.RetentionBytes, set.retention = -1, time.Hour
	set.transactional = transactional{transactional: 1, txnStates: 3, txnParts: 2, txnTimeout: 5 * time.Second, txnExpiration: time.Hour}
	w := newWorldOf(o, set, nil)
	w.Model.Rules.Scripted = true // The model does not know the records of timed clients.
	if r.IntN(3) == 0 {
		w.startShares(draw(12))
	}
	return w
}

// grayFailureRun is the state of a run with Options.Sick.
type grayFailureRun struct {
	*world
	grayFailure faults.GrayFailure
	target      *engine.Node
	timed       *clients.TimedLoad
}

// playGrayFailure replaces the usual fault injection phase.
func (w *world) playGrayFailure() {
	s := grayFailureRun{world: w, grayFailure: faults.GrayFailures[w.Seed%uint64(len(faults.GrayFailures))]}
	if s.target = engine.Pick(w.Rand, w.Nodes...); s.grayFailure.Name == faults.OneLinkDown {
		s.target = engine.Pick(w.Rand, w.Nodes[1:]...)
	}
	w.Counts[engine.FaultPrefix+s.grayFailure.Name]++
	if s.grayFailure.Name == faults.Distant {
		s.grayFailure.Begin(w.Cluster, s.target, time.Time{})
	}
	s.startTimed()
	w.Run(engine.Between(w.Rand, 6*time.Second, 7*time.Second), nil)

	began := w.Clock.Now()
	w.Log("node %d: %s", s.target.ID, s.grayFailure.Name)
	if s.grayFailure.Name != faults.Distant {
		s.grayFailure.Begin(w.Cluster, s.target, began.Add(grayFailureDuration))
	}
	if s.grayFailure.Expect == faults.Harmless {
		s.checkNothingMoves()
	} else {
		w.Run(mitigatedWithin, s.checkNoFalsePositive)
		s.checkDetection()
		w.Run(grayFailureDuration-mitigatedWithin, s.checkNoFalsePositive)
		s.checkTimings(began)
	}
	s.timed.Over = true
	if s.grayFailure.Expect == faults.Degraded && w.Rand.IntN(5) == 0 {
		s.checkReturn()
	}
}

func (s *grayFailureRun) fail(format string, args ...any) {
	s.Fail("node %d of %d, %s: "+format, append([]any{s.target.ID, len(s.Nodes), s.grayFailure.Name}, args...)...)
}

func (s *grayFailureRun) others() []*engine.Node {
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(n *engine.Node) bool { return n == s.target })
}

func (s *grayFailureRun) startTimed() {
	partitions := int32(len(s.Nodes))
	s.createTimedTopic(partitions)
	s.timed = s.StartTimed(partitions, engine.Pick(s.Rand, s.others()...).ID)
}

func (w *world) allRegistered() bool {
	return !slices.ContainsFunc(w.Nodes, func(n *engine.Node) bool { return !n.Up() || !n.Process.Registered })
}

// createTimedTopic waits for all nodes to start, and creates the topic of the timed clients.
func (w *world) createTimedTopic(partitions int32) {
	w.Run(time.Minute, w.allRegistered)

	created := false
	w.NewClient(func(c *clients.Client) {
		if code, err := c.CreateWith(clients.TimedTopic, partitions, 3, nil); code != nil || err != nil {
			w.Fail("creating a topic: %v %v", code, err)
		}
		created = true
	})
	w.Run(time.Minute, func() bool { return created })
}

// checkNoFalsePositive fails the run if any node is wrongly reported as degraded.
func (s *grayFailureRun) checkNoFalsePositive() bool {
	for _, n := range s.Nodes {
		for _, f := range n.Process.Core.Health().Degraded {
			if f.Node != s.target.ID || s.grayFailure.Expect == faults.Harmless {
				s.fail("node %d calls a node sick that is not: %+v", n.ID, f)
			}
		}
	}
	return s.Failed != nil
}

func (s *grayFailureRun) checkNothingMoves() {
	taken := func() (terms map[uint64]uint64) {
		terms = map[uint64]uint64{}
		for _, n := range s.Nodes {
			for _, r := range n.Process.Core.RaftGroups().Replicas() {
				terms[r.GroupID()] = max(terms[r.GroupID()], r.Term())
			}
		}
		return terms
	}
	before := taken()
	s.Run(grayFailureDuration, s.checkNoFalsePositive)
	after, moved := taken(), 0
	for raftGroup, term := range before {
		if after[raftGroup] != term {
			moved++
		}
	}
	if moved > 0 {
		s.fail("%d leaderships have moved", moved)
	}
}

// led returns the topics of the Raft groups that the target node leads.
func (s *grayFailureRun) led() (topics []string) {
	for _, r := range s.target.Process.Core.RaftGroups().Replicas() {
		if r.IsLeader() {
			topics = append(topics, r.Topic())
		}
	}
	return topics
}

func (s *grayFailureRun) checkDetection() {
	if s.grayFailure.Cause == health.Network && s.target.Process.Core.Health().CutOff {
		s.grayFailure.Expect = faults.CutOff // Lost packets may delay the node's heartbeats too.
	}
	if s.grayFailure.Expect == faults.CutOff && !s.target.Process.Core.Health().CutOff {
		s.fail("it does not know that it is cut off")
	}
	for _, n := range s.others() {
		degraded := n.Process.Core.Health().Degraded
		if s.grayFailure.Expect == faults.Degraded && (len(degraded) != 1 || degraded[0].Cause != s.grayFailure.Cause) {
			s.fail("after %v the verdict of node %d is %+v", mitigatedWithin, n.ID, degraded)
		}
	}
	if led := s.led(); len(led) > 0 {
		s.fail("after %v it still leads partitions of %v", mitigatedWithin, led)
	}
}

// checkTimings checks the latency of all tasks since the failure began.
func (s *grayFailureRun) checkTimings(began time.Time) {
	hidden := began.Add(mitigatedWithin)
	for _, t := range s.timed.Timings {
		ended := t.Ended
		if ended.IsZero() {
			ended = s.Clock.Now()
		}
		took := ended.Sub(t.Began)
		slow := min(took, ended.Sub(hidden)) > maxTaskLatency+t.Detour
		if slow || s.grayFailure.Prompt && strings.HasPrefix(t.Task, "record") && took > promptRecord {
			s.fail("the task %s has begun after %v, and has taken %v", t.Task, t.Began.Sub(began), took)
		}
		if t.Began.After(hidden) {
			s.Counts["tasks beside a sick node"]++
		}
	}
}

// checkReturn checks that the recovered node gets its partition of the timed topic back, but not at once.
func (s *grayFailureRun) checkReturn() {
	leads := func() bool { return slices.Contains(s.led(), clients.TimedTopic) }
	if s.Run(10*time.Second, leads) {
		s.fail("it leads again without a probation")
	}
	if !s.Run(returnsWithin, leads) {
		s.fail("it does not lead again after %v", returnsWithin)
	}
	s.Counts["sick nodes that lead again"]++
}
