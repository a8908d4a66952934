package engine

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord"
	nodepkg "github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// Epoch is when simulated time begins.
var Epoch = time.UnixMilli(1_700_000_000_000)

// observeEvery is how often Observer.Observe is called.
const observeEvery = 20 * time.Millisecond

// Config says how machines and the network behave, and how nodes are configured.
type Config struct {
	Seed     uint64
	Nodes    int           // how many nodes bootstrap the cluster
	Tick     time.Duration // Raft's tick interval
	DiskTime time.Duration // the longest that a worker which writes to the disk takes for a step
	StepTime time.Duration // the longest that another worker takes for a step
	NetDelay time.Duration // the longest that a message takes
	// WALFileBytes, WALCacheBytes and WALExtentBytes are wal.Options.FileBytes, CacheBytes and
	// ExtentBytes.
	WALFileBytes, WALCacheBytes, WALExtentBytes int64
	WALLimits                                   wal.Limits
	WALExpireAfter                              time.Duration
	// Marks is true if nodes keep and exchange the marks that reveal an old copy of a disk.
	Marks bool
	// Store is the cluster's object store, and ForeignStore is the store that --restore-from names. Both may be nil.
	Store, ForeignStore *Store
	// ReplicationStore is the bucket for remote replication, or nil.
	ReplicationStore *Store
	// Successor gives the cluster an id other than the default one.
	Successor bool
	// Configure completes the configuration of a node. Tune sets the values that users of a server can't configure.
	Configure func(*config.Node)
	Tune      func(*nodepkg.Tuning)
	// Trace is given every line of the trace; nil disables that, and makes runs much faster.
	Trace func(line string)
}

// Observer learns of the events in a cluster as they happen. Its methods are called on the
// simulator's thread and must not wait.
type Observer interface {
	// Observe is called every 20 ms of simulated time.
	Observe()
	// Elected is called when a replica learns that it has won an election.
	Elected(r *multiraft.Replica, term uint64, node int32)
	// Sent is called for every message that a node sends, Arrived for those that reach another
	// node.
	Sent(from *Process, env *transport.Envelope)
	Arrived(from, to *Process, env *transport.Envelope)
	// Logged is called for every line that a process logs.
	Logged(p *Process, line *LogLine)
	// Operation is called before each operation of a process on its disk. It returns true if it has
	// cut the machine's power.
	Operation(p *Process, op vfs.Op, name string) bool
	// GroupLog returns the log that the coordinator of a partition of __consumer_offsets uses in
	// place of l.
	GroupLog(p *Process, partition int32, l coord.Log) coord.Log
}

// Cluster is a cluster on simulated machines. The scheduler, the network and the faults each have their own random
// number generator, so that leaving out one fault changes little else in the run.
type Cluster struct {
	scheduler
	Config      Config
	observer    Observer
	wrongClock  wrongClock
	Seed        uint64
	sched       *rand.Rand // draws which worker runs next, and how long it takes
	NetworkRand *rand.Rand // draws delays and losses
	Rand        *rand.Rand // draws the effects of faults and restarts

	Founders []bootstrap.Founder
	// Nodes are all nodes that ever existed, in the order of their ids, which start at 1. Members are the nodes that
	// belong to the cluster now.
	Nodes   []*Node
	Members []*Node
	Network *Network
	threads []*Thread
	// Noise has the faults that occur all the time until the cluster is healed.
	Noise  Noise
	Healed bool // Heal has been called, so no more faults occur

	trace    trace
	Counts   Counts
	Messages int   // how many messages between nodes have arrived
	Failed   error // the first violation, which ends the run
}

// Noise are probabilities of faults that may happen at any time.
type Noise struct {
	Drop, Dup      float64 // a message between nodes is dropped, or duplicated
	Answers        float64 // a response to a client is lost with its connection
	SnapshotCuts   float64 // the power fails around a snapshot
	RestartCuts    float64 // the power fails while a process starts
	CleanCuts      float64 // the power fails around an operation on a file of a compaction
	unreportedLoss float64 // a message is lost and its sender not told
}

// NewCluster makes machines whose disks belong to a cluster that has just formed. None of them
// runs.
func NewCluster(cfg Config, observer Observer) *Cluster {
	draw := RandStreams(cfg.Seed)
	w := &Cluster{
		Config: cfg, observer: observer, Seed: cfg.Seed, sched: draw(1), NetworkRand: draw(2), Rand: draw(3),
		Counts: Counts{}, trace: trace{sink: cfg.Trace}, Noise: Noise{unreportedLoss: 0.1},
	}
	w.Clock = clock.NewSim(Epoch)
	for id := int32(1); id <= int32(cfg.Nodes); id++ {
		w.Founders = append(w.Founders, bootstrap.Founder{Node: id, Dir: dirOf(id)})
		if cfg.Successor {
			w.Founders[id-1].Dir[15]++
		}
	}
	for _, f := range w.Founders {
		w.Nodes = append(w.Nodes, newFounder(w, f.Node))
	}
	w.Members = slices.Clone(w.Nodes)
	w.Network = newNetwork(w)
	return w
}

// dirOf returns the UUID of a founder's data directory, in the form that this release creates (see
// bootstrap.Identity.KafkaGroups).
func dirOf(node int32) uuid.UUID { return uuid.UUID{1, byte(node), 6: 0x80} }

// Log adds a line to the trace.
func (w *Cluster) Log(format string, args ...any) {
	at := w.Clock.Now().Sub(Epoch)
	text := fmt.Sprintf(format, args...)
	w.trace.Mix(uint64(at))
	w.trace.mixString(text)
	w.trace.print(at, text)
}

// TraceHash is a hash of everything that has happened, in order.
func (w *Cluster) TraceHash() uint64 { return w.trace.Sum }

// Event adds an event to the trace. values go into the hash, and line is called only if the trace
// has lines.
func (w *Cluster) Event(line func() string, values ...uint64) {
	at := w.Clock.Now().Sub(Epoch)
	w.trace.Mix(uint64(at))
	w.trace.Mix(values...)
	if w.trace.sink != nil {
		w.trace.print(at, line())
	}
}

// Fail ends the run with a violation. Only the first one counts.
func (w *Cluster) Fail(format string, args ...any) {
	if w.Failed != nil {
		return
	}
	w.Failed = fmt.Errorf(format, args...)
	w.Log("VIOLATION %s", w.Failed)
}

func (w *Cluster) chance(p float64) bool { return p > 0 && w.Rand.Float64() < p }

func (w *Cluster) between(lo, hi time.Duration) time.Duration { return Between(w.Rand, lo, hi) }

// After runs f on this thread, d from now.
func (w *Cluster) After(d time.Duration, f func()) { w.Clock.AfterFunc(d, f) }

// Run advances simulated time by d, or until stop returns true. It reports whether stop returned true. stop may be nil.
func (w *Cluster) Run(d time.Duration, stop func() bool) bool {
	end := w.Clock.Now().Add(d)
	look := w.Clock.Now()
	for w.Failed == nil {
		w.runReady()
		next, ok := w.Clock.NextDeadline()
		if !ok || next.After(end) {
			w.Clock.RunUntil(end)
			w.runReady()
			return stop != nil && w.Failed == nil && stop()
		}
		if next.After(w.Clock.Now()) {
			w.steps = 0
			if !look.After(w.Clock.Now()) {
				look = w.Clock.Now().Add(observeEvery)
				w.observer.Observe()
				if stop != nil && stop() {
					return true
				}
			}
		}
		w.Clock.RunNext()
	}
	return false
}

// StopAll ends every task, at the end of a run.
func (w *Cluster) StopAll() {
	for _, n := range w.Nodes {
		if n.Process != nil {
			n.Process.Dead = true
			w.kill(n.Process)
		}
	}
	for _, t := range w.threads {
		t.task.killed = true
		w.ended = append(w.ended, t.task)
	}
	w.current = nil
	w.unwindEnded()
	for _, co := range w.idle {
		co.stop()
	}
}

// Heal ends all faults: every link works, every node runs, every disk is quick, and every clock
// runs at the right speed.
func (w *Cluster) Heal() {
	w.Healed = true
	w.Log("healed")
	w.CorrectClock()
	w.Network.Each(func(l *Link) { l.Cut, l.HalfOpen, l.Delay, l.Loss = false, false, 0, 0 })
	w.Network.Each(func(l *Link) { w.Network.check(l, w.Network.between(5*time.Millisecond, 100*time.Millisecond)) })
	for _, n := range w.Nodes {
		n.SetClockRate(1)
		if n.SyncFault != nil && n.SyncFault.Fired() == 0 {
			n.SyncFault.Remove()
			n.SyncFault = nil
		}
		for _, stall := range n.ReadStalls {
			stall.Remove()
		}
		n.FS.SetCapacity(0)
		if n.Unrecoverable {
			continue
		}
		if n.Process != nil {
			n.Process.Slow, n.Process.cut = 0, -1
			n.Process.Resume()
			continue
		}
		if n.Standing == Member {
			n.Boot(-1, w.DrawPowerCut())
		}
	}
}

// SetStanding changes a node's membership state.
func (w *Cluster) SetStanding(n *Node, s Standing) {
	n.Standing = s
	w.Members = slices.DeleteFunc(slices.Clone(w.Nodes), func(n *Node) bool { return n.Standing != Member })
}

// AddNode adds a machine with an empty disk, which does not run yet.
func (w *Cluster) AddNode() *Node {
	n := newNode(w, int32(len(w.Nodes)+1))
	w.Nodes = append(w.Nodes, n)
	w.Network.grow()
	w.SetStanding(n, Member)
	return n
}

// LatestImage is the latest metadata that a running node has, nil if there is none.
func (w *Cluster) LatestImage() (img *metadata.Image) {
	for _, n := range w.Members {
		if n.Up() && n.Process.Core != nil {
			if i := n.Image(); img == nil || i.Index > img.Index {
				img = i
			}
		}
	}
	return img
}

// BitsFlipped says whether bits have changed on any disk.
func (w *Cluster) BitsFlipped() bool {
	return slices.ContainsFunc(w.Nodes, func(n *Node) bool { return n.FlippedBits > 0 })
}

// AnyUnrecoverable reports whether any member has stopped permanently because of disk corruption.
func (w *Cluster) AnyUnrecoverable() bool {
	return slices.ContainsFunc(w.Members, func(n *Node) bool { return n.Unrecoverable })
}

// IntactNode returns the first member that disk corruption has not stopped.
func (w *Cluster) IntactNode() *Node {
	return w.Members[slices.IndexFunc(w.Members, func(n *Node) bool { return !n.Unrecoverable })]
}

// Describe returns the state of all nodes and their replicas, for the report of a violation.
func (w *Cluster) Describe() string {
	var b strings.Builder
	for _, n := range w.Nodes {
		if n.Unrecoverable {
			fmt.Fprintf(&b, " node %d is ruined;", n.ID)
			continue
		}
		if !n.Up() || n.Process.Core == nil {
			fmt.Fprintf(&b, " node %d is down (%v);", n.ID, n.Standing)
			continue
		}
		fmt.Fprintf(&b, " node %d, metadata %d, registered %v:", n.ID, n.Image().Index, n.Process.Registered)
		for _, r := range n.Process.Core.RaftGroups().Replicas() {
			st := r.Status()
			fmt.Fprintf(&b, " %s-%d term %d leader %d ready %v commit %d applied %d", r.Topic(), r.Partition(), st.Term, st.LeaderNode, st.Ready,
				st.Commit, st.Applied)
			if r.Fenced() {
				b.WriteString(" fenced")
			}
			if p, ok := n.Process.Core.Partitions().Lookup(r.Topic(), r.Partition()); ok {
				fmt.Fprintf(&b, " replica %d log %d to %d", p.ReplicaID(), p.LogStart(), p.HighWatermark())
				if d := p.Damage(); len(d) > 0 {
					fmt.Fprintf(&b, " damage %+v", d)
				}
			}
			b.WriteString(";")
		}
	}
	return b.String()
}

// CutLink makes a link drop all messages if cut is true, and restores the link otherwise.
func (w *Cluster) CutLink(l *Link, cut bool) {
	l.Cut = cut
	w.Network.Changed(l)
}

// Bound returns a time limit for progress after healing: d plus 100 Raft ticks.
func (w *Cluster) Bound(d time.Duration) time.Duration { return d + 100*w.Config.Tick }
