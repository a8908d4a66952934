package faults

import (
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

const ms = time.Millisecond

// Nemesis causes faults in a cluster that clients use, by a plan.
type Nemesis struct {
	*clients.Load
	Plan []Event
	// Only has the indexes of the planned faults that are injected. If it is nil, all are.
	Only map[int]bool
	// Storm lets the power fail again and again. It is nil if faults happen at the times of the
	// plan.
	Storm *Storm
	// Change is the last change of the cluster's membership, nil before the first.
	Change *change
}

// NewNemesis returns a Nemesis that injects the planned faults listed in only, or all of them if only
// is nil.
func NewNemesis(l *clients.Load, plan []Event, only []int) *Nemesis {
	w := &Nemesis{Load: l, Plan: plan}
	if only != nil {
		w.Only = map[int]bool{}
		for _, i := range only {
			w.Only[i] = true
		}
	}
	return w
}

// happens returns whether a fault of the plan is to happen.
func (w *Nemesis) happens(i int) bool { return w.Only == nil || w.Only[i] }

// Event is a planned fault: when it happens, and the seed for its details. The whole plan is drawn
// before the run begins, so that a part of it can be repeated.
type Event struct {
	at   time.Duration // since the beginning of the run
	kind *fault
	seed uint64
}

// String describes the event.
func (e Event) String() string {
	if e.kind.moment != nil {
		return e.kind.name
	}
	return fmt.Sprintf("at %v: %s", e.at.Round(ms), e.kind.name)
}

// fault is a kind of fault.
type fault struct {
	name string
	// strike causes the fault. It returns false if that is not possible at the moment.
	strike func(w *Nemesis, r *rand.Rand) bool
	// always is true for faults that may happen at any time, with a probability that strike sets.
	always bool
	// moment says when a power cut of a storm happens; nil for other faults.
	moment *moment
}

var faults = []*fault{
	{name: "messages dropped", always: true, strike: setNoise(func(n *engine.Noise, r *rand.Rand) { n.Drop = engine.Pick(r, 0.002, 0.02) })},
	{name: "messages doubled", always: true, strike: setNoise(func(n *engine.Noise, r *rand.Rand) { n.Dup = engine.Pick(r, 0.01, 0.05) })},
	{name: "lost answers", always: true, strike: setNoise(func(n *engine.Noise, r *rand.Rand) { n.Answers = engine.Pick(r, 0.002, 0.01) })},
	{name: "power cuts around snapshots", always: true, strike: setNoise(func(n *engine.Noise, r *rand.Rand) { n.SnapshotCuts = 0.2 })},
	{name: "power cuts while starting", always: true, strike: setNoise(func(n *engine.Noise, r *rand.Rand) { n.RestartCuts = engine.Pick(r, 0.1, 0.3) })},
	{name: "power cuts while compacting", always: true, strike: setNoise(func(n *engine.Noise, r *rand.Rand) { n.CleanCuts = engine.Pick(r, 0.01, 0.05) })},
	{name: "isolate", strike: isolate},
	{name: "one-way cut", strike: oneWay},
	{name: "flapping link", strike: flap},
	{name: "half-open link", strike: halfOpen},
	{name: "slow link", strike: slowLink},
	{name: "loss burst", strike: lossBurst},
	{name: "kill", strike: killOne},
	{name: "long absence", strike: absence},
	{name: "power cut", strike: powerOne},
	{name: "power cut in a step", strike: powerInStep},
	{name: "power cut of all", strike: powerAll},
	{name: "pause", strike: pause},
	{name: "slow node", strike: slowNode},
	{name: "slow disk", strike: slowDisk},
	{name: "stalled reads", strike: stallReads},
	{name: "failed sync", strike: failSync},
	{name: "full disk", strike: fullDisk},
	{name: "leadership transfer", strike: transfer},
	{name: "clock jump", strike: clockJump},
	{name: "clock drift", strike: clockDrift},
	{name: "bits flipped", strike: flipBits},
	{name: "replicas moved", strike: moveReplicas},
	{name: "replicas moved under a throttle", strike: moveThrottled},
	{name: "coordinator killed", strike: killCoordinator},
	{name: "coordinator moved", strike: moveCoordinator},
	{name: "coordinator paused", strike: pauseCoordinator},
}

// FaultNames returns the names of the faults that a plan may have. If storm is true, it returns the power cuts of a
// Storm instead.
func FaultNames(storm bool) (names []string) {
	all := slices.Concat(faults, changes, []*fault{unheard})
	if storm {
		all = powerFaults
	}
	for _, f := range all {
		names = append(names, f.name)
	}
	return names
}

func setNoise(set func(n *engine.Noise, r *rand.Rand)) func(*Nemesis, *rand.Rand) bool {
	return func(w *Nemesis, r *rand.Rand) bool {
		set(&w.Noise, r)
		return true
	}
}

// PlanFaults draws a subset of the faults, each with its own rate, so that rare combinations happen
// (Groce et al., "Swarm Testing", ISSTA 2012). Sometimes the plan has only power cuts of the whole
// cluster.
func PlanFaults(r *rand.Rand, chaos time.Duration, busy, bench bool) (plan []Event) {
	rates := make([]float64, len(faults))
	interval := engine.Pick(r, 150*ms, 300*ms, 900*ms)
	storm := r.IntN(6) == 0
	for i, f := range faults {
		switch {
		case bench:
		case busy:
			if f.name == "leadership transfer" || f.name == "slow disk" {
				rates[i] = 1
			}
		case storm:
			if f.name == "power cut of all" {
				rates[i] = 1
			}
			interval = engine.Pick(r, 150*ms, 300*ms, 600*ms)
		case r.IntN(5) < 2:
			rates[i] = engine.Pick[float64](r, 1, 1, 2, 4)
		}
	}
	if bench {
		for i, f := range faults {
			if f.name == "kill" || f.name == "isolate" || f.name == "power cut" {
				rates[i] = 1
			}
		}
		interval = 5 * time.Second
	}
	total := 0.0
	for i, f := range faults {
		if f.always {
			if rates[i] > 0 {
				plan = append(plan, Event{0, f, r.Uint64()})
			}
			rates[i] = 0
		}
		total += rates[i]
	}
	if total == 0 {
		i := slices.IndexFunc(faults, func(f *fault) bool { return f.name == "kill" })
		rates[i], total = 1, 1
	}
	for at := time.Duration(0); ; {
		at += interval/4 + time.Duration(r.Int64N(int64(interval)*7/4))
		if at > chaos {
			return plan
		}
		x := r.Float64() * total
		for i, f := range faults {
			if x -= rates[i]; x < 0 && rates[i] > 0 {
				plan = append(plan, Event{at, f, r.Uint64()})
				break
			}
		}
	}
}

// Start begins to carry out the plan.
func (w *Nemesis) Start() {
	if w.Storm != nil {
		w.Storm.begin()
		return
	}
	for i, e := range w.Plan {
		if !w.happens(i) {
			continue
		}
		w.After(e.at, func() {
			if w.Healed || w.Failed != nil {
				return
			}
			w.Log("fault %d: %s", i, e.kind.name)
			if e.kind.strike(w, rand.New(rand.NewPCG(e.seed, 0x6661))) {
				w.Counts[engine.FaultPrefix+e.kind.name]++
			}
		})
	}
}

func (w *Nemesis) anyNode(r *rand.Rand) *engine.Node { return w.Members[r.IntN(len(w.Members))] }

// anyUp draws a node that runs. It returns nil if none does.
func (w *Nemesis) anyUp(r *rand.Rand) *engine.Node {
	first := r.IntN(len(w.Nodes))
	for i := range w.Nodes {
		if n := w.Nodes[(first+i)%len(w.Nodes)]; n.Up() {
			return n
		}
	}
	return nil
}

// anyLink draws a link. It returns nil if there is only one node.
func (w *Nemesis) anyLink(r *rand.Rand) *engine.Link {
	n := len(w.Nodes)
	if n == 1 {
		return nil
	}
	a := r.IntN(n)
	return w.Network.Link(w.Nodes[a].ID, w.Nodes[(a+1+r.IntN(n-1))%n].ID)
}

// isolate cuts some nodes off from the others, mostly one.
func isolate(w *Nemesis, r *rand.Rand) bool {
	n := len(w.Nodes)
	if n == 1 {
		return false
	}
	in := make([]bool, n)
	in[r.IntN(n)] = true
	for i := range in {
		in[i] = in[i] || r.IntN(4) == 0
	}
	var cut []*engine.Link
	w.Network.Each(func(l *engine.Link) {
		if in[l.From.ID-1] != in[l.To.ID-1] {
			w.CutLink(l, true)
			cut = append(cut, l)
		}
	})
	w.After(engine.Between(r, 50*ms, 2*time.Second), func() {
		for _, l := range cut {
			w.CutLink(l, false)
		}
	})
	return len(cut) > 0
}

func oneWay(w *Nemesis, r *rand.Rand) bool {
	l := w.anyLink(r)
	if l == nil {
		return false
	}
	w.CutLink(l, true)
	w.After(engine.Between(r, 50*ms, 2*time.Second), func() { w.CutLink(l, false) })
	return true
}

func flap(w *Nemesis, r *rand.Rand) bool {
	l := w.anyLink(r)
	if l == nil {
		return false
	}
	var turn func(left int)
	turn = func(left int) {
		w.CutLink(l, left > 0 && !l.Cut && !w.Healed)
		if left > 0 {
			w.After(engine.Between(r, 5*ms, 100*ms), func() { turn(left - 1) })
		}
	}
	turn(12)
	return true
}

// halfOpen makes a link lose all messages unnoticed by either end.
func halfOpen(w *Nemesis, r *rand.Rand) bool {
	l := w.anyLink(r)
	if l == nil {
		return false
	}
	l.HalfOpen = true
	w.Network.Changed(l)
	w.After(engine.Between(r, 100*ms, 3*time.Second), func() {
		l.HalfOpen = false
		w.Network.Changed(l)
	})
	return true
}

func slowLink(w *Nemesis, r *rand.Rand) bool {
	l := w.anyLink(r)
	if l == nil {
		return false
	}
	l.Delay = engine.Between(r, 10*ms, 300*ms)
	w.After(engine.Between(r, 100*ms, 2*time.Second), func() { l.Delay = 0 })
	return true
}

func lossBurst(w *Nemesis, r *rand.Rand) bool {
	loss := uniform(r, 0.05, 0.4)
	w.Network.Each(func(l *engine.Link) { l.Loss = loss })
	w.After(engine.Between(r, 100*ms, time.Second), func() { w.Network.Each(func(l *engine.Link) { l.Loss = 0 }) })
	return len(w.Nodes) > 1
}

func killOne(w *Nemesis, r *rand.Rand) bool {
	n := w.anyUp(r)
	if n == nil {
		return false
	}
	n.Kill()
	if r.IntN(10) < 3 {
		// The power fails before the node restarts, so that the page cache is lost, too.
		w.Counts["power cut after a kill"]++
		n.PowerCut()
	}
	n.RestartIn(engine.Between(r, 10*ms, 2*time.Second))
	return true
}

// absence keeps a node down until the logs of the others have moved on without it.
func absence(w *Nemesis, r *rand.Rand) bool {
	n := w.anyUp(r)
	if n == nil {
		return false
	}
	n.Kill()
	n.RestartIn(engine.Between(r, 2*time.Second, 6*time.Second))
	return true
}

func powerOne(w *Nemesis, r *rand.Rand) bool {
	n := w.anyUp(r)
	if n == nil {
		return false
	}
	n.PowerCut()
	n.RestartIn(engine.Between(r, 10*ms, 2*time.Second))
	return true
}

// powerInStep lets the power fail at one of the next operations on a disk.
func powerInStep(w *Nemesis, r *rand.Rand) bool {
	n := w.anyUp(r)
	if n == nil || n.Process.PowerCutArmed() {
		return false
	}
	n.Process.CutPowerAfter(r.IntN(60), w.DrawPowerCut())
	return true
}

// powerAll lets the power of all members fail.
func powerAll(w *Nemesis, r *rand.Rand) bool {
	longest := engine.Pick(r, 30*ms, 800*ms)
	for _, n := range w.Members {
		n.PowerCut()
		n.RestartIn(engine.Between(r, 5*ms, longest))
	}
	w.Counts["power cuts of the whole cluster"]++
	return true
}

// pause stops a process as SIGSTOP does, and continues it later.
func pause(w *Nemesis, r *rand.Rand) bool {
	n := w.anyUp(r)
	if n == nil || n.Process.Paused {
		return false
	}
	n.PauseFor(engine.Between(r, 50*ms, 2*time.Second))
	return true
}

// slowNode makes every step of a process take longer.
func slowNode(w *Nemesis, r *rand.Rand) bool {
	n := w.anyUp(r)
	if n == nil {
		return false
	}
	p := n.Process
	p.Slow = engine.Between(r, 2*ms, 80*ms)
	p.Delays++
	w.After(engine.Between(r, 200*ms, 2*time.Second), func() { p.Slow = 0 })
	return true
}

// slowDisk makes disk operations slow, or stops the writer of the write-ahead log for a while.
func slowDisk(w *Nemesis, r *rand.Rand) bool {
	n := w.anyUp(r)
	if n == nil {
		return false
	}
	if r.IntN(2) == 0 {
		n.FS.Inject(vfs.Fault{Ops: vfs.OpSync | vfs.OpWrite, Count: 1 + r.IntN(20), Delay: engine.Between(r, 5*ms, 100*ms)})
		return true
	}
	n.Process.StallLog(engine.Between(r, 100*ms, 1500*ms))
	return true
}

func stallReads(w *Nemesis, r *rand.Rand) bool {
	n := w.anyUp(r)
	if n == nil {
		return false
	}
	stall := n.FS.Inject(vfs.Fault{Ops: vfs.OpRead, Count: 1 + r.IntN(10), Delay: engine.Between(r, 10*ms, 400*ms)})
	n.ReadStalls = append(n.ReadStalls, stall)
	return true
}

// failSync makes one of the next syncs fail, upon which the process must stop.
func failSync(w *Nemesis, r *rand.Rand) bool {
	n := w.anyUp(r)
	if n == nil || n.SyncFault != nil {
		return false
	}
	match := engine.Pick(r, "", "*.wal")
	n.SyncFault = n.FS.Inject(vfs.Fault{Ops: vfs.OpSync, Match: match, Skip: r.IntN(10), Err: syscall.EIO})
	return true
}

// fullDisk leaves little free space on a disk, or none, for a while.
func fullDisk(w *Nemesis, r *rand.Rand) bool {
	n := w.anyUp(r)
	if n == nil || n.Full {
		return false
	}
	n.Full = true
	n.FS.SetCapacity(n.FS.Used() + r.Int64N(engine.ReserveBytes*5/4))
	w.After(engine.Between(r, 200*ms, 4*time.Second), func() {
		n.Full = false
		n.FS.SetCapacity(0)
	})
	return true
}

// flipBits changes bits on the disk of a node, or removes files of its segments. It is the same
// node in the whole run, so that a majority of the disks is always intact.
func flipBits(w *Nemesis, r *rand.Rand) bool {
	if w.Workload.Replication < 3 {
		return false
	}
	n := w.Nodes[w.Seed%uint64(len(w.Founders))]
	files := n.LogFiles()
	if n.Unrecoverable || n.Standing != engine.Member || w.leaving() || len(files) == 0 {
		return false
	}
	for range 1 + r.IntN(3) {
		f := files[r.IntN(len(files))]
		fi, err := n.FS.Stat(f)
		if err != nil || fi.Size == 0 {
			continue
		}
		at := r.Int64N(fi.Size)
		if at%4 == 0 && !strings.HasSuffix(f, ".wal") && n.FS.Remove(f) == nil {
			n.FlippedBits++
			w.Log("node %d: %s is lost", n.ID, f)
		} else if n.FS.FlipBit(f, at, uint(r.IntN(8))) == nil {
			n.FlippedBits++
			w.Log("node %d: a bit of %s at %d has changed", n.ID, f, at)
		}
	}
	if r.IntN(4) > 0 {
		loseLastSegments(w, n, files)
	}
	return n.FlippedBits > 0
}

// loseLastSegments removes the last segment of each partition, which is the one that buffered batches would continue.
func loseLastSegments(w *Nemesis, n *engine.Node, files []string) {
	segments := slices.DeleteFunc(files, func(f string) bool { return path.Ext(f) != ".log" })
	for i, f := range segments {
		last := i+1 == len(segments) || path.Dir(segments[i+1]) != path.Dir(f)
		if last && n.FS.Remove(f) == nil {
			n.FlippedBits++
			w.Log("node %d: %s is lost", n.ID, f)
		}
	}
}

// moveReplicas asks for the replicas of a partition to be moved to other nodes, or cancels such a
// move.
func moveReplicas(w *Nemesis, r *rand.Rand) bool {
	n := w.anyUp(r)
	if n == nil || n.Process.Core == nil {
		return false
	}
	topic, index := "", int32(0)
	if some := w.transactionPartitions(n); len(some) > 0 && r.IntN(4) == 0 {
		ref := some[r.IntN(len(some))]
		topic, index = ref.Topic.Name, ref.Partition.Index
	} else if i := r.IntN(len(w.Model.Partitions) + len(w.GroupLogs.Partitions)); i >= len(w.Model.Partitions) {
		topic, index = group.Topic, int32(i-len(w.Model.Partitions)) // the partition of a coordinator
	} else if part := w.Model.Partitions[i]; w.Created[part.TopicIndex] {
		topic, index = part.Topic, part.Index
	} else {
		return false
	}
	var to []int32
	nodes := w.mayHoldReplicas()
	if len(nodes) < int(w.Workload.Replication) {
		return false
	}
	for _, i := range r.Perm(len(nodes))[:w.Workload.Replication] {
		to = append(to, nodes[i].ID)
	}
	ask := controller.Reassignment{Topic: topic, Partition: index, Nodes: to}
	if r.IntN(5) == 0 {
		ask.Nodes, ask.Cancel = nil, true
	}
	w.reassign(n, []controller.Reassignment{ask})
	return true
}

// transactionPartitions returns the partitions of __transaction_state, and of the topic that
// transactional producers write to.
func (w *Nemesis) transactionPartitions(n *engine.Node) []metadata.PartitionRef {
	return slices.DeleteFunc(checks.PartitionsOf(n.Image()), func(ref metadata.PartitionRef) bool {
		return ref.Topic.Name != metadata.TransactionTopic && ref.Topic.Name != checks.TransactionTopic
	})
}

func transfer(w *Nemesis, r *rand.Rand) bool {
	n := w.anyUp(r)
	if n == nil || n.Process.Core == nil {
		return false
	}
	struck := false
	for _, v := range n.Process.Core.RaftGroups().Replicas() {
		if v.IsLeader() {
			to := int32(-1)
			if r.IntN(4) > 0 {
				to = w.anyNode(r).ID
			}
			v.TransferLeadership(to)
			struck = true
		}
	}
	w.Recheck(n.Process)
	return struck
}

// coordinator draws a node that coordinates groups or transactions, and returns it with the internal topic's leader
// replica that makes it a coordinator.
func (w *Nemesis) coordinator(r *rand.Rand) (*engine.Node, *multiraft.Replica) {
	var nodes []*engine.Node
	var led []*multiraft.Replica
	for _, n := range w.Nodes {
		if !n.Up() || n.Process.Core == nil {
			continue
		}
		for _, v := range n.Process.Core.RaftGroups().Replicas() {
			if metadata.IsInternal(v.Topic()) && v.IsLeader() {
				nodes, led = append(nodes, n), append(led, v)
			}
		}
	}
	if len(nodes) == 0 {
		return nil, nil
	}
	i := r.IntN(len(nodes))
	return nodes[i], led[i]
}

// killCoordinator kills a node that coordinates groups or transactions.
func killCoordinator(w *Nemesis, r *rand.Rand) bool {
	n, _ := w.coordinator(r)
	if n == nil {
		return false
	}
	n.Kill()
	n.RestartIn(engine.Between(r, 10*ms, 3*time.Second))
	return true
}

// pauseCoordinator pauses a node that coordinates groups or transactions, long enough for another one to take over. When
// the node resumes, it still believes that it is the coordinator.
func pauseCoordinator(w *Nemesis, r *rand.Rand) bool {
	n, _ := w.coordinator(r)
	if n == nil || n.Process.Paused {
		return false
	}
	n.PauseFor(10*w.Config.Tick + engine.Between(r, 500*ms, 5*time.Second)) // longer than clients.RequestTimeout, so that clients notice
	return true
}

// moveCoordinator transfers the leadership of a partition of __consumer_offsets or
// __transaction_state. The old coordinator still runs, and may not know of the transfer for a
// while.
func moveCoordinator(w *Nemesis, r *rand.Rand) bool {
	n, v := w.coordinator(r)
	if n == nil || len(w.Nodes) == 1 {
		return false
	}
	to := w.anyNode(r).ID
	if to == n.ID {
		to = -1
	}
	v.TransferLeadership(to)
	w.Recheck(n.Process)
	return true
}

// uniform draws a number from least to least+span. The float64 conversion prevents a fused multiply-add, so that all
// CPUs round alike.
func uniform(r *rand.Rand, least, span float64) float64 { return least + float64(span*r.Float64()) }
