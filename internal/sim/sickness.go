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
	hiddenWithin = 10 * time.Second
	soundTask    = 140 * ms
	// promptRecord bounds the latency of every record if GrayFailure.Prompt is set.
	promptRecord = 5 * time.Second
	ailmentLasts = hiddenWithin + 4*time.Second
	// returnsWithin bounds the time from a failure's end until the node leads its partitions again.
	returnsWithin = 75 * time.Second
)

func newSickWorld(o Options) *world {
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
type sickRun struct {
	*world
	ailment faults.Ailment
	patient *engine.Node
	timed   *clients.TimedLoad
}

// playGrayFailure replaces the usual fault injection phase.
func (w *world) playSickness() {
	s := sickRun{world: w, ailment: faults.Ailments[w.Seed%uint64(len(faults.Ailments))]}
	if s.patient = engine.Pick(w.Rand, w.Nodes...); s.ailment.Name == faults.OneLinkDown {
		s.patient = engine.Pick(w.Rand, w.Nodes[1:]...)
	}
	w.Counts[engine.FaultPrefix+s.ailment.Name]++
	if s.ailment.Name == faults.Distant {
		s.ailment.Begin(w.Cluster, s.patient, time.Time{})
	}
	s.startTimed()
	w.Run(engine.Between(w.Rand, 6*time.Second, 7*time.Second), nil)

	began := w.Clock.Now()
	w.Log("node %d: %s", s.patient.ID, s.ailment.Name)
	if s.ailment.Name != faults.Distant {
		s.ailment.Begin(w.Cluster, s.patient, began.Add(ailmentLasts))
	}
	if s.ailment.Verdict == faults.Harmless {
		s.checkNothingMoves()
	} else {
		w.Run(hiddenWithin, s.blamesAnother)
		s.checkVerdict()
		w.Run(ailmentLasts-hiddenWithin, s.blamesAnother)
		s.checkTimings(began)
	}
	s.timed.Over = true
	if s.ailment.Verdict == faults.Sick && w.Rand.IntN(5) == 0 {
		s.checkReturn()
	}
}

func (s *sickRun) fail(format string, args ...any) {
	s.Fail("node %d of %d, %s: "+format, append([]any{s.patient.ID, len(s.Nodes), s.ailment.Name}, args...)...)
}

func (s *sickRun) others() []*engine.Node {
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(n *engine.Node) bool { return n == s.patient })
}

func (s *sickRun) startTimed() {
	s.Run(time.Minute, func() bool {
		return !slices.ContainsFunc(s.Nodes, func(n *engine.Node) bool { return !n.Process.Registered })
	})
	partitions, created := int32(len(s.Nodes)), false
	s.NewClient(func(c *clients.Client) {
		if code, err := c.CreateWith(clients.TimedTopic, partitions, 3, nil); code != nil || err != nil {
			s.fail("creating a topic: %v %v", code, err)
		}
		created = true
	})
	s.Run(time.Minute, func() bool { return created })
	s.timed = s.StartTimed(partitions, engine.Pick(s.Rand, s.others()...).ID)
}

// checkNoFalsePositive fails the run if any node is wrongly reported as degraded.
func (s *sickRun) blamesAnother() bool {
	for _, n := range s.Nodes {
		for _, f := range n.Process.Core.Health().Sick {
			if f.Node != s.patient.ID || s.ailment.Verdict == faults.Harmless {
				s.fail("node %d calls a node sick that is not: %+v", n.ID, f)
			}
		}
	}
	return s.Failed != nil
}

func (s *sickRun) checkNothingMoves() {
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
	s.Run(ailmentLasts, s.blamesAnother)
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
func (s *sickRun) led() (topics []string) {
	for _, r := range s.patient.Process.Core.RaftGroups().Replicas() {
		if r.IsLeader() {
			topics = append(topics, r.Topic())
		}
	}
	return topics
}

func (s *sickRun) checkVerdict() {
	if s.ailment.Cause == health.Network && s.patient.Process.Core.Health().CutOff {
		s.ailment.Verdict = faults.CutOff // Its heartbeats wait behind a packet too.
	}
	if s.ailment.Verdict == faults.CutOff && !s.patient.Process.Core.Health().CutOff {
		s.fail("it does not know that it is cut off")
	}
	for _, n := range s.others() {
		sick := n.Process.Core.Health().Sick
		if s.ailment.Verdict == faults.Sick && (len(sick) != 1 || sick[0].Cause != s.ailment.Cause) {
			s.fail("after %v the verdict of node %d is %+v", hiddenWithin, n.ID, sick)
		}
	}
	if led := s.led(); len(led) > 0 {
		s.fail("after %v it still leads partitions of %v", hiddenWithin, led)
	}
}

// checkTimings checks the latency of all tasks since the failure began.
func (s *sickRun) checkTimings(began time.Time) {
	hidden := began.Add(hiddenWithin)
	for _, t := range s.timed.Timings {
		ended := t.Ended
		if ended.IsZero() {
			ended = s.Clock.Now()
		}
		took := ended.Sub(t.Began)
		slow := min(took, ended.Sub(hidden)) > soundTask+t.Detour
		if slow || s.ailment.Prompt && strings.HasPrefix(t.Task, "record") && took > promptRecord {
			s.fail("the task %s has begun after %v, and has taken %v", t.Task, t.Began.Sub(began), took)
		}
		if t.Began.After(hidden) {
			s.Counts["tasks beside a sick node"]++
		}
	}
}

// checkReturn checks that the recovered node gets its partition of the timed topic back, but not at once.
func (s *sickRun) checkReturn() {
	leads := func() bool { return slices.Contains(s.led(), clients.TimedTopic) }
	if s.Run(10*time.Second, leads) {
		s.fail("it leads again without a probation")
	}
	if !s.Run(returnsWithin, leads) {
		s.fail("it does not lead again after %v", returnsWithin)
	}
	s.Counts["sick nodes that lead again"]++
}
