package faults

import (
	"time"

	"github.com/chronik-go/chronik/internal/cluster/health"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// GrayFailure is a way in which nodes are slow or partially connected, with the cluster's expected
// reaction.
type GrayFailure struct {
	Name string
	// Begin injects the failure into a node, until the given time.
	Begin  func(w *engine.Cluster, n *engine.Node, until time.Time)
	Expect Expectation
	// Cause is the cause that the nodes must report if Expect is Degraded.
	Cause health.Cause
	// Prompt means that clients notice the failure only as a leader change.
	Prompt bool
}

// Expectation is how the cluster must classify a GrayFailure.
type Expectation int

// With Degraded and CutOff the node must lose its leaderships. With Harmless no leadership may move.
const (
	Degraded Expectation = iota
	CutOff
	Harmless
)

// GrayFailures lists all kinds. Each chooses its severity at random.
var GrayFailures = []GrayFailure{
	{Name: "slow syncs", Begin: slowSyncs, Cause: health.Disk},
	{Name: "slow writes", Begin: slowWrites, Cause: health.Disk},
	{Name: "hanging disk", Begin: hangingDisk, Cause: health.Disk, Prompt: true},
	{Name: "starved", Begin: starved, Cause: health.Processor},
	{Name: "lost packets", Begin: losing(engine.PacketLoss{Chance: 0.15}), Cause: health.Network},
	{Name: "only small packets", Begin: losing(engine.PacketLoss{Largest: 1000}), Cause: health.Network},
	{Name: "cut off from peers", Begin: losing(engine.PacketLoss{Chance: 1}), Expect: CutOff, Prompt: true},
	{Name: OneLinkDown, Begin: oneLinkDown, Cause: health.BrokenLink},
	{Name: "all disks slow", Begin: slowDisks(func(nodes int) int { return nodes }), Expect: Harmless},
	{Name: "half of the disks slow", Begin: slowDisks(func(nodes int) int { return (nodes + 1) / 2 }), Expect: Harmless},
	{Name: "hot partition", Begin: hotPartition, Expect: Harmless},
	{Name: "one pause", Begin: onePause, Expect: Harmless},
	{Name: Distant, Begin: distant, Expect: Harmless},
	{Name: EqualStalls, Begin: equalStalls, Expect: Harmless},
	{Name: "all starved", Begin: allStarved, Expect: Harmless},
}

// EqualStalls names the gray failure in which all disks stall alike.
const EqualStalls = "all disks stall"

// These gray failures need special handling. Distant must be present from a node's start, and OneLinkDown can't be
// injected into the first node.
const (
	Distant     = "distant zone"
	OneLinkDown = "one link down"
)

func slowSyncs(w *engine.Cluster, n *engine.Node, until time.Time) {
	n.Process.Slowness = engine.Slowness{Sync: engine.Between(w.Rand, 150*ms, 600*ms), Until: until}
}

func slowWrites(w *engine.Cluster, n *engine.Node, until time.Time) {
	n.Process.Slowness = engine.Slowness{Sync: engine.Pick(w.Rand, 0, 200*ms), Write: engine.Between(w.Rand, 400*ms, 2*time.Second), Until: until}
}

func hangingDisk(w *engine.Cluster, n *engine.Node, until time.Time) {
	n.Process.Slowness = engine.Slowness{Sync: time.Hour, Write: engine.Pick(w.Rand, 0, time.Hour), Until: until}
}

// starved lets the process run for a tenth of the time.
func starved(w *engine.Cluster, n *engine.Node, until time.Time) {
	period := engine.Between(w.Rand, 300*ms, 700*ms)
	for at := time.Duration(0); at+period < until.Sub(w.Clock.Now()); at += period {
		w.After(at, func() { n.PauseFor(period * 9 / 10) })
	}
}

func losing(loss engine.PacketLoss) func(*engine.Cluster, *engine.Node, time.Time) {
	return func(w *engine.Cluster, n *engine.Node, until time.Time) {
		w.Network.Each(func(l *engine.Link) {
			if l.From == n || l.To == n {
				l.PacketLoss = loss
				l.PacketLoss.Until = until
			}
		})
	}
}

// oneLinkDown breaks the link between n and the node with the next lower id, which must exist. Of these two nodes, the
// cluster must report n as degraded.
func oneLinkDown(w *engine.Cluster, n *engine.Node, until time.Time) {
	w.Network.Link(n.ID, n.ID-1).PacketLoss = engine.PacketLoss{Chance: 1, Until: until}
	w.Network.Link(n.ID-1, n.ID).PacketLoss = engine.PacketLoss{Chance: 1, Until: until}
}

func slowDisks(howMany func(nodes int) int) func(*engine.Cluster, *engine.Node, time.Time) {
	return func(w *engine.Cluster, _ *engine.Node, until time.Time) {
		for _, n := range w.Nodes[:howMany(len(w.Nodes))] {
			n.Process.Slowness = engine.Slowness{Sync: engine.Between(w.Rand, 150*ms, 300*ms), Until: until}
		}
	}
}

// equalStalls gives all disks the same slow syncs, as on shared storage. The stalls begin and end at slightly different
// times, and early enough for the run to check their end too.
func equalStalls(w *engine.Cluster, _ *engine.Node, until time.Time) {
	sync := engine.Pick(w.Rand, 700*ms, 1500*ms, 3*time.Second, time.Hour)
	for _, n := range w.Nodes {
		end := until.Add(-engine.Between(w.Rand, 5*time.Second, 6*time.Second))
		w.After(engine.Between(w.Rand, 0, 500*ms), func() { n.Process.Slowness = engine.Slowness{Sync: sync, Until: end} })
	}
}

func allStarved(w *engine.Cluster, _ *engine.Node, until time.Time) {
	for _, n := range w.Nodes {
		starved(w, n, until)
	}
}

func hotPartition(_ *engine.Cluster, n *engine.Node, until time.Time) {
	n.Process.Slowness = engine.Slowness{Sync: 300 * ms, DiskBytes: 100 << 20, Until: until}
}

func onePause(w *engine.Cluster, n *engine.Node, _ time.Time) {
	n.PauseFor(engine.Between(w.Rand, 200*ms, 700*ms))
}

func distant(w *engine.Cluster, n *engine.Node, _ time.Time) {
	oneWay := engine.Between(w.Rand, 15*ms, 100*ms)
	w.Network.Each(func(l *engine.Link) {
		if l.From == n || l.To == n {
			l.Delay = oneWay
		}
	})
}
