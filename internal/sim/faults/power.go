package faults

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// cutsOfARun is the least number of power cuts of the whole cluster in a run of Options.Power.
const cutsOfARun = 100

// The counters of runs of Options.Power. CutsOfAll are the power cuts that came after the cluster
// had recovered from the one before: every partition was read completely, and more batches were
// acknowledged. CutsInRecovery came earlier.
const (
	CutsOfAll       = "power cuts of the whole cluster"
	CutsInRecovery  = "power cuts of the whole cluster while it recovers"
	ChecksAfterACut = "logs read completely after a power cut"
	ackedAfterACut  = "acknowledged batches checked after a power cut"
)

// moment says when the power of all machines fails.
type moment struct {
	// matches reports whether a disk operation starts the countdown to the power cut. It is nil if no operation does.
	matches func(op vfs.Op, name string) bool
	// event names the event that starts the countdown instead: see Storm.Happened. If it is empty,
	// too, the power fails after a random time.
	event string
	// spread is the greatest number of disk operations, on all machines, from the start of the countdown to the power
	// cut.
	spread int
	// early is true if the power cut does not wait until the cluster has recovered from the one
	// before.
	early bool
}

const namesChange = vfs.OpCreate | vfs.OpLink | vfs.OpRename | vfs.OpRemove | vfs.OpSyncDir

// powerFaults lists the kinds of power cut in a storm, one for each moment. Each has the same chance to be in the plan
// of a run.
var powerFaults = []*fault{
	{name: "power cut of all at any time", moment: &moment{}},
	{name: "power cut of all at a write of the log", moment: &moment{spread: 3, matches: func(op vfs.Op, name string) bool {
		return op == vfs.OpWrite && strings.HasSuffix(name, ".wal")
	}}},
	{name: "power cut of all at a sync", moment: &moment{spread: 2, matches: func(op vfs.Op, _ string) bool { return op&(vfs.OpSync|vfs.OpSyncDir) != 0 }}},
	{name: "power cut of all at a segment roll", moment: &moment{spread: 12, matches: func(op vfs.Op, name string) bool {
		return op == vfs.OpCreate && strings.HasSuffix(name, ".log")
	}}},
	{name: "power cut of all at a new log file", moment: &moment{spread: 8, matches: func(op vfs.Op, name string) bool {
		return op&(namesChange|vfs.OpTruncate) != 0 && strings.HasSuffix(name, ".wal")
	}}},
	{name: "power cut of all at a change of names", moment: &moment{spread: 6, matches: func(op vfs.Op, _ string) bool { return op&namesChange != 0 }}},
	{name: "power cut of all at a compaction", moment: &moment{spread: 40, matches: engine.BeginsReplacement}},
	{name: "power cut of all in an election", moment: &moment{spread: 40, event: ElectionEvent}},
	{name: "power cut of all around a snapshot", moment: &moment{spread: 60, event: SnapshotEvent}},
	{name: "power cut of all in recovery", moment: &moment{early: true}},
}

// Events that a moment may wait for.
const (
	ElectionEvent = "election"
	SnapshotEvent = "snapshot"
)

// momentWithin is how long a storm waits for a moment's disk operation or event. After that the power fails anyway.
const momentWithin = 500 * ms

// Storm lets the power of all machines fail again and again, as the plan says. Between two power
// cuts it reads every partition from its new leader, checks that everything acknowledged is there,
// and waits until more has been acknowledged.
type Storm struct {
	w    *Nemesis
	next int // index in the plan
	// armed is the next power cut, nil if there is none.
	armed *fault
	rand  *rand.Rand // draws the details of this power cut
	need  int        // how many batches must be acknowledged before this power cut
	due   bool       // the armed power cut may now happen
	left  int        // disk operations until the power fails; -1 before the countdown
	turn  int        // numbers the power cuts, so that the timer of an earlier one does nothing

	since  time.Time           // when the power last failed
	acked  int                 // batches acknowledged before the last power cut
	unread []*checks.Partition // the partitions not yet checked since the last power cut
	absent *engine.Node        // a node that stays down longer than the others
	backAt time.Time
}

// NewStorm returns a storm that follows the plan of w.
func NewStorm(w *Nemesis) *Storm { return &Storm{w: w} }

// PlanPower draws which moments a run has, and the order of its power cuts.
func PlanPower(r *rand.Rand) (plan []Event) {
	for _, f := range faults {
		switch f.name {
		case "messages dropped", "messages doubled", "lost answers", "power cuts while starting":
			if r.IntN(5) == 0 {
				plan = append(plan, Event{kind: f, seed: r.Uint64()})
			}
		}
	}
	var swarm []*fault
	for _, f := range powerFaults {
		if r.IntN(3) > 0 {
			swarm = append(swarm, f)
		}
	}
	if len(swarm) == 0 || len(swarm) == 1 && swarm[0].moment.early {
		swarm = append(swarm, powerFaults[0]) // early power cuts alone would leave the cluster no time to do anything
	}
	for late := 0; late < cutsOfARun; {
		f := swarm[r.IntN(len(swarm))]
		if !f.moment.early {
			late++
		}
		plan = append(plan, Event{kind: f, seed: r.Uint64()})
	}
	return plan
}

// begin enables the plan's background faults, such as dropped messages, and arms the first power cut.
func (s *Storm) begin() {
	s.since, s.left = s.w.Clock.Now(), -1
	s.unread = append(s.unread[:0], s.w.Model.Partitions...)
	s.arm()
}

// arm arms the next power cut of the plan.
func (s *Storm) arm() {
	w := s.w
	s.armed, s.due, s.left = nil, false, -1
	for s.turn++; s.next < len(w.Plan); {
		i, e := s.next, w.Plan[s.next]
		s.next++
		if !w.happens(i) {
			continue
		}
		r := rand.New(rand.NewPCG(e.seed, 0x706f))
		if e.kind.always {
			e.kind.strike(w, r)
			w.Counts[engine.FaultPrefix+e.kind.name]++
			continue
		}
		s.armed, s.rand, s.need = e.kind, r, 1+r.IntN(10)
		w.Log("fault %d: %s, after %d batches", i, e.kind.name, s.need)
		break
	}
	if s.armed != nil && s.armed.moment.early {
		s.due = true
		if s.rand.IntN(2) == 0 {
			s.left = s.rand.IntN(300)
		}
		s.later(engine.UpTo(s.rand, 300*ms))
	}
}

// later lets the power fail after d, unless it has failed before.
func (s *Storm) later(d time.Duration) {
	turn := s.turn
	s.w.After(d, func() {
		if s.turn == turn && !s.w.Healed && s.w.Failed == nil {
			s.strike(nil)
		}
	})
}

// Observe is called every few milliseconds. It checks the partitions that have recovered since the
// last power cut, and decides whether the next one is due.
func (s *Storm) Observe() {
	w := s.w
	if w.Healed {
		return
	}
	s.read()
	if w.Failed != nil {
		return
	}
	recovered := len(s.unread) == 0 && w.Model.Acked > s.acked
	if took := w.Clock.Now().Sub(s.since); !recovered && took > w.Bound(s.within()) {
		w.Fail("%v after the power failed, %d of %d partitions have no leader that serves, and %d batches have been acknowledged: %s", took, len(s.unread),
			len(w.Model.Partitions), w.Model.Acked-s.acked, w.Describe())
		return
	}
	if s.armed == nil || s.due || !recovered || w.Model.Acked-s.acked < s.need {
		return
	}
	s.due = true
	if m := s.armed.moment; m.matches == nil && m.event == "" {
		s.later(engine.UpTo(s.rand, 100*ms))
	} else {
		s.later(momentWithin)
	}
}

// within is how long the cluster may take to recover. If links lose messages, they also lose
// requests between nodes, which are sent again after five seconds. A node that starts may lose
// several in a row before the others know its address.
func (s *Storm) within() time.Duration {
	if s.w.Noise.Drop > 0 {
		return 2 * checks.WritableWithin
	}
	return checks.WritableWithin
}

// Over returns whether all power cuts of the plan have happened, and the cluster has recovered from
// the last one.
func (s *Storm) Over() bool {
	return s.armed == nil && len(s.unread) == 0 && s.w.Model.Acked > s.acked
}

// Operation is called before each disk operation. It returns true if it has let the power fail.
func (s *Storm) Operation(p *engine.Process, op vfs.Op, name string) (struck bool) {
	if !s.due || s.w.Healed || s.w.Failed != nil {
		return false
	}
	m := s.armed.moment
	if s.left < 0 && m.matches != nil && m.matches(op, name) {
		s.left = s.rand.IntN(m.spread)
	}
	switch {
	case s.left < 0:
		return false
	case s.left > 0:
		s.left--
		return false
	}
	s.strike(p)
	return true
}

// Happened is called for events that are no disk operations.
func (s *Storm) Happened(event string) {
	if s != nil && s.due && s.left < 0 && s.armed.moment.event == event {
		s.left = s.rand.IntN(s.armed.moment.spread)
	}
}

// strike lets the power of all machines fail, and arms the next power cut. If p is not nil, the
// power of its machine fails within the current step.
func (s *Storm) strike(p *engine.Process) {
	w, r := s.w, s.rand
	kind := CutsInRecovery
	if len(s.unread) == 0 && w.Model.Acked > s.acked {
		kind = CutsOfAll
	}
	w.Log("%s: %d batches acknowledged since the last cut", s.armed.name, w.Model.Acked-s.acked)
	w.Counts[kind]++
	w.Counts[engine.FaultPrefix+s.armed.name]++
	now := w.Clock.Now()
	if s.absent != nil && !now.Before(s.backAt) {
		s.absent = nil
	}
	away := s.absent == nil && len(w.Nodes) > 2 && r.IntN(6) == 0
	longest := engine.Pick(r, 5*ms, 30*ms, 200*ms)
	for _, n := range w.Nodes {
		if p != nil && n.Process == p {
			p.CutPower(w.DrawPowerCut())
		} else {
			n.PowerCutWith(w.DrawPowerCut())
		}
	}
	for i, at := range r.Perm(len(w.Nodes)) {
		n := w.Nodes[at]
		switch {
		case n == s.absent:
		case i == 0 && away:
			// This node stays down longer, so the other nodes' Raft logs may no longer have the entries that it needs.
			d := engine.Between(r, 500*ms, 4*time.Second)
			s.absent, s.backAt = n, now.Add(d)
			n.RestartIn(d)
		default:
			n.RestartIn(engine.Between(r, ms, longest))
		}
	}
	s.since, s.acked = now, w.Model.Acked
	s.unread = append(s.unread[:0], w.Model.Partitions...)
	s.arm()
}

// read checks the partitions that have a leader again since the last power cut.
func (s *Storm) read() {
	w := s.w
	for i := 0; i < len(s.unread) && w.Failed == nil; {
		if p := s.unread[i]; s.readFromLeader(p) {
			s.unread = append(s.unread[:i], s.unread[i+1:]...)
		} else {
			i++
		}
	}
}

func (s *Storm) readFromLeader(p *checks.Partition) bool {
	for _, n := range s.w.Nodes {
		if !n.Up() || n.Process.Core == nil {
			continue
		}
		v, ok := n.Process.Core.Partitions().Lookup(p.Topic, p.Index)
		if !ok {
			continue
		}
		if raft, ok := n.Process.Core.RaftGroups().Group(v.Group()); ok && raft.Status().Ready {
			s.check(p, v, n.ID)
			return true
		}
	}
	return false
}

// check reads the log of a leader completely. It must be intact and without gaps, contain only
// batches that were sent, and contain everything acknowledged.
func (s *Storm) check(p *checks.Partition, v *partition.Partition, node int32) {
	w := s.w
	start, hw := v.LogStart(), v.HighWatermark()
	where := fmt.Sprintf("node %d after a power cut", node)
	raw, err := checks.ReadReplica(v, start, hw)
	if err != nil {
		w.Fail("%s, %s: reading from %d to %d: %v", p, where, start, hw, err)
		return
	}
	w.Counts[ChecksAfterACut]++
	if p.Compacted != nil {
		w.Model.Audit(p, start, hw, raw, where)
		return
	}
	end, ok := w.Model.CheckRecords(p, start, raw, where)
	switch {
	case !ok:
	case end != hw:
		w.Fail("%s, %s: the log ends at %d, its high watermark is %d", p, where, end, hw)
	default:
		w.Counts[ackedAfterACut] += w.CheckAcked(p, node, start, hw)
	}
}
