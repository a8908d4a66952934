package engine

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	nodepkg "github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/service/reconcile"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

const dataDir = "/data"

// Node is a machine. Its disk and its clock outlive the processes that run on it.
type Node struct {
	w       *Cluster
	ID      int32
	FS      *vfs.Mem
	Process *Process // nil while nothing runs
	Sent    Traffic  // to other nodes
	// boots counts the processes that have started on the node. A scheduled restart does nothing if the count has
	// changed in the meantime.
	boots int
	// At the simulated time `since`, the machine's monotonic clock showed `elapsed`, and it has run at `rate` from then
	// on. The wall clock is ahead of the monotonic clock by `skew`.
	elapsed time.Duration
	since   time.Time
	rate    float64
	skew    time.Duration
	// SyncFault is an injected failure of a sync. The process must stop when it happens.
	SyncFault *vfs.Injected
	// ReadStalls last for a number of reads, which a node may make only much later. Healing removes them.
	ReadStalls    []*vfs.Injected
	Full          bool // its disk has little free space, or none
	FlippedBits   int  // bits that have changed on its disk
	Unrecoverable bool // it has stopped because of disk corruption, and stays down
	Standing      Standing
	Leaving       bool // its replicas are being moved away
	Off           bool // its operator has stopped it, and it stays down
	disks         int  // how many disks the node has had
	remounted     bool // it has run with another disk in between, so the cluster may refuse this one
	Refused       int  // how often the cluster has refused it
}

// Standing is a node's membership state.
type Standing int

const (
	Member    Standing = iota
	Restored           // its disk was replaced by an old copy: it must stop
	Removed            // it was removed from the cluster, which must reject its data directory
	Discarded          // switched off permanently
)

// String describes the node, as in "node 3 is removed".
func (s Standing) String() string {
	return [...]string{"a member", "a node with an old disk", "removed", "switched off"}[s]
}

// Process is a process of a node, from its start to its end.
type Process struct {
	Node      *Node
	Life      Life
	fs        *vfs.Mem
	Dead      bool          // it has ended; the rest of the current step has no effect
	Paused    bool          // by SIGSTOP
	toRecheck bool          // it is in scheduler.toRecheck
	Slow      time.Duration // the maximum extra delay of each step
	Delays    int           // how often it was paused or slowed
	Slowness  Slowness
	log       *wal.Log
	// identity is that of the data directory, nil until it has been read.
	identity *bootstrap.Identity
	marks    *bootstrap.Marks // nil without Config.Marks, and until the log is open
	Core     *nodepkg.Core    // nil until the node belongs to the cluster, and has opened its replicas
	actors   []*actor
	tasks    []*task
	timers   *machineTimer // the linked list of armed timers
	held     []func()      // callbacks that came while it was paused
	later    []unit        // the work that was queued when it was paused
	fatal    error
	// Registered is true when the cluster knows the process's address, and everything that the node
	// holds is open.
	Registered bool
	// cut is the number of disk operations until the power fails, -1 for never. cutKeep decides
	// which writes survive on the disk then.
	cut     int
	cutKeep vfs.PowerCut
}

// Life identifies a process by its node and its boot count.
type Life struct {
	Node int32
	Boot int
}

// newNode makes a machine with an empty disk.
func newNode(w *Cluster, id int32) *Node {
	n := &Node{w: w, ID: id, since: Epoch, rate: 1}
	n.newDisk()
	return n
}

// newDisk puts an empty disk into the machine.
func (n *Node) newDisk() {
	n.FS = vfs.NewMem(n.w.Seed<<8 + uint64(n.ID) + uint64(n.disks)<<32)
	n.disks++
	n.FS.SetNow(n.w.Clock.Now)
	if err := vfs.MkdirAllSync(n.FS, dataDir); err != nil {
		panic(err)
	}
}

// newFounder makes one of the nodes that formed the cluster.
func newFounder(w *Cluster, id int32) *Node {
	n := newNode(w, id)
	identity := &bootstrap.Identity{
		Format: bootstrap.FormatVersion, Dir: w.Founders[id-1].Dir, Node: id, ClusterID: bootstrap.ClusterID(w.Founders), Founders: w.Founders,
	}
	if err := identity.Save(n.FS, dataDir); err != nil {
		panic(err)
	}
	return n
}

// time reads the machine's wall clock.
func (n *Node) time() time.Time {
	d := n.uptime()
	return reading(Epoch.Add(d+n.skew), d)
}

// uptime is how long the machine has been running, by its own monotonic clock.
func (n *Node) uptime() time.Duration {
	d := n.w.Clock.Now().Sub(n.since)
	if n.rate != 1 {
		d = time.Duration(float64(d) * n.rate)
	}
	return n.elapsed + d
}

// SetClockRate sets the rate at which the machine's time passes from then on. It is 1 for a correct
// clock.
func (n *Node) SetClockRate(rate float64) {
	n.elapsed, n.since, n.rate = n.uptime(), n.w.Clock.Now(), rate
}

// JumpClock moves the wall clock, but not the monotonic one.
func (n *Node) JumpClock(by time.Duration) {
	n.SetClockRate(n.rate)
	n.skew += by
}

// TakeClock gives the node the clock of another one, because it runs on the same machine.
func (n *Node) TakeClock(of *Node) {
	n.elapsed, n.since, n.rate, n.skew = of.elapsed, of.since, of.rate, of.skew
}

// simulated is the simulated time in which d passes by the machine's clock.
func (n *Node) simulated(d time.Duration) time.Duration {
	if n.rate == 1 {
		return d
	}
	return time.Duration(float64(d) / n.rate)
}

// Image returns the node's metadata. The node must be running and belong to the cluster.
func (n *Node) Image() *metadata.Image { return n.Process.Core.Metadata().Image() }

// Up returns whether a process runs on the node. It may be paused.
func (n *Node) Up() bool { return n.Process != nil && !n.Process.Dead }

// Boot starts a process on the node. If cut is not negative the power fails after the given number of disk
// operations, and keep decides which writes survive on the disk.
func (n *Node) Boot(cut int, keep vfs.PowerCut) {
	w := n.w
	if n.Unrecoverable || n.Off || n.Standing == Discarded {
		return
	}
	n.boots++
	p := &Process{Node: n, fs: n.FS, Life: Life{n.ID, n.boots}, cut: cut, cutKeep: keep}
	n.Process = p
	w.Counts["boots"]++
	w.Log("node %d boots", n.ID)
	n.FS.SetHook(func(op vfs.Op, name string, _ time.Duration) { p.operation(op, name) })
	w.Spawn(p, func() {
		w.Network.started(p)
		err := p.open()
		switch {
		case p.Dead: // The power failed during startup.
		case isRefusal(err):
			n.isRefused(err)
		case (err != nil || p.fatal != nil) && n.FlippedBits > 0 && !n.syncFired() && !n.Full:
			n.markUnrecoverable(errors.Join(err, p.fatal))
		case p.fatal != nil || err != nil && (n.syncFired() || n.Full):
			w.Log("node %d refuses to start: %v %v", n.ID, err, p.fatal)
			n.exit(w.between(50*time.Millisecond, time.Second))
		case err != nil:
			n.tree(dataDir)
			w.Fail("node %d does not start: %v", n.ID, err)
		default:
			if n.disks > 1 {
				w.Network.accepts(p)
			}
			n.tickLater(p, UpTo(w.Rand, w.Config.Tick))
			switch err := p.Core.Register(context.Background(), []metadata.Endpoint{{Listener: metadata.PlaintextListener, Host: Host(n.ID), Port: kafkaPort}}); {
			case isRefusal(err):
				n.isRefused(err)
				return
			case err != nil:
				w.Fail("node %d can't register: %v", n.ID, err)
			case n.Standing != Member:
				w.Fail("node %d belongs to the cluster again, with the data from before its removal", n.ID)
			}
			p.Registered = true
		}
	})
}

const kafkaPort = 9092

// Host returns the host name of a node.
func Host(id int32) string { return fmt.Sprintf("sim-%d", id) }

func raftAddr(id int32) string { return Host(id) + ":5001" }

// endIfFatal ends a process that has reported a fatal error, as the server does, and checks that
// its disk or its removal is the reason.
func (p *Process) endIfFatal() {
	if p.fatal == nil || p.Dead {
		return
	}
	w := p.Node.w
	if errors.Is(p.fatal, reconcile.ErrRemoved) {
		p.Node.isRefused(p.fatal)
		return
	}
	if p.Node.Full {
		w.Counts["stopped by a full disk"]++
		p.Node.exit(w.between(50*time.Millisecond, time.Second))
		return
	}
	if p.Node.FlippedBits > 0 && !p.Node.syncFired() {
		p.Node.markUnrecoverable(p.fatal)
		return
	}
	if !p.Node.syncFired() {
		w.Fail("node %d has stopped, and its disk has no fault: %v", p.Node.ID, p.fatal)
		return
	}
	w.Counts["stopped by a failed sync"]++
	p.Node.exit(w.between(10*time.Millisecond, time.Second))
}

// markUnrecoverable stops a node permanently, because it has found disk corruption that it can't
// repair.
func (n *Node) markUnrecoverable(why error) {
	n.w.Log("node %d stops: its disk is damaged: %v", n.ID, why)
	n.w.Counts["nodes stopped by damage"]++
	n.Unrecoverable = true
	n.endProcess()
	n.FS.Kill()
}

func (n *Node) syncFired() bool { return n.SyncFault != nil && n.SyncFault.Fired() > 0 }

// exit ends a process that stops by itself, and restarts it later. After a failed sync the kernel's
// page cache still has the data that was not written, until it drops the page or the machine
// restarts.
func (n *Node) exit(restart time.Duration) {
	n.endProcess()
	n.FS.Kill()
	if n.SyncFault != nil {
		n.SyncFault.Remove()
		n.SyncFault = nil
	}
	switch {
	case n.w.chance(0.5):
		n.PowerCut() // the machine is restarted, too
	case n.w.chance(0.5):
		n.FS.DropCaches()
	}
	n.RestartIn(restart)
}

// endProcess ends the process at once, without any shutdown.
func (n *Node) endProcess() {
	if p := n.Process; p != nil {
		p.collect()
		p.Dead = true
		n.Process = nil
		p.endTimers()
		n.FS.SetHook(nil)
		n.w.kill(p)
		n.w.Network.ended(p)
	}
}

// Kill ends the process as kill -9 does: its written data stays in the page cache.
func (n *Node) Kill() {
	n.w.Log("node %d killed", n.ID)
	n.endProcess()
	n.FS.Kill()
}

// PowerCut lets the machine's power fail between two steps.
func (n *Node) PowerCut() { n.PowerCutWith(vfs.RandomCut(n.w.Rand.Uint64())) }

// PowerCutWith is PowerCut, where keep decides which unsynced writes survive.
func (n *Node) PowerCutWith(keep vfs.PowerCut) {
	n.endProcess()
	rep := n.FS.CrashWith(keep)
	n.w.Log("node %d power cut: %+v", n.ID, rep)
	n.w.Counts["power cuts"]++
	n.w.Counts["sectors lost"] += rep.SectorsLost
	n.w.Counts["names lost"] += rep.NamesLost
}

// operation is called before each operation of the process on its disk. The power may fail here.
// The rest of the step then works on the old disk, which is discarded: the next process gets a
// copy.
func (p *Process) operation(op vfs.Op, name string) {
	if !p.Dead && p.Node.w.observer.Operation(p, op, name) {
		return
	}
	if !p.Dead && BeginsReplacement(op, name) && p.cutAround(p.Node.w.Noise.CleanCuts, 30) {
		p.Node.w.Counts["cut armed at a compaction"]++
	}
	if p.Dead || p.cut < 0 {
		return
	}
	if p.cut > 0 {
		p.cut--
		return
	}
	p.cut = -1
	p.CutPower(p.cutKeep)
	p.Node.RestartIn(p.Node.w.between(10*time.Millisecond, 1500*time.Millisecond))
}

// BeginsReplacement says whether an operation creates a file of a compaction or a repair. Such a
// name has a number between the offset and the extension.
func BeginsReplacement(op vfs.Op, name string) bool {
	return op == vfs.OpCreate && strings.Count(name[strings.LastIndexByte(name, '/')+1:], ".") == 2 && strings.Contains(name, "/topics/")
}

// CutPower lets the machine's power fail in the middle of a step. The machine continues with a copy
// of the disk as the power cut leaves it.
func (p *Process) CutPower(keep vfs.PowerCut) {
	n := p.Node
	old := n.FS
	n.FS = old.CrashCloneWith(keep)
	n.endProcess()
	old.SetHook(nil)
	rep := n.FS.Stats().Cut
	n.w.Log("node %d power cut within a step: %+v", n.ID, rep)
	n.w.Counts["power cuts"]++
	n.w.Counts["power cut within a step"]++
	n.w.Counts["sectors lost"] += rep.SectorsLost
	n.w.Counts["names lost"] += rep.NamesLost
	n.SyncFault = nil
}

// RestartIn boots the node after d, unless it has been booted by then.
func (n *Node) RestartIn(d time.Duration) {
	boots := n.boots
	n.w.After(d, func() {
		if n.boots != boots || n.Process != nil {
			return
		}
		cut, keep := -1, vfs.LoseUnsynced()
		if !n.w.Healed && n.w.chance(n.w.Noise.RestartCuts) {
			cut, keep = n.w.Rand.IntN(120), n.w.DrawPowerCut()
		}
		n.Boot(cut, keep)
	})
}

// DrawPowerCut draws which unsynced writes survive a power cut.
func (w *Cluster) DrawPowerCut() vfs.PowerCut {
	switch w.Rand.IntN(4) {
	case 0:
		return vfs.LoseUnsynced()
	case 1:
		return vfs.KeepUnsynced()
	}
	return vfs.RandomCut(w.Rand.Uint64())
}

func (n *Node) tickLater(p *Process, d time.Duration) {
	steps := p.Core.Steps()
	var tick func()
	tick = func() {
		if p.Dead {
			return
		}
		if !p.Paused {
			steps.Tick()
			n.w.Recheck(p)
		}
		n.w.After(n.simulated(n.w.Config.Tick), tick)
	}
	n.w.After(d, tick)
}

// AskLearners asks r, the leader of a Raft group, for its term and learners, and calls told with them on success.
func (p *Process) AskLearners(r *multiraft.Replica, told func(term uint64, learners []uint64)) {
	p.Callback(func() {
		r.Configuration(func(c multiraft.Configuration, err error) {
			if err == nil && !p.Dead {
				told(c.Term, c.Learners)
			}
		})
	})
}

// leader is called when a replica learns of a leader or a term.
func (p *Process) leader(r *multiraft.Replica, st multiraft.Status) {
	if p.Dead {
		return
	}
	w := p.Node.w
	w.Log("node %d %s-%d: term %d leader %d ready %v commit %d", p.Node.ID, r.Topic(), r.Partition(), st.Term, st.LeaderNode, st.Ready, st.Commit)
	if st.IsLeader && !st.Ready {
		w.Counts["elections"]++
		w.observer.Elected(r, st.Term, p.Node.ID)
	}
}

// cutAround schedules, with the given probability, a power cut at one of the process's next disk operations. It reports
// whether it scheduled a power cut.
func (p *Process) cutAround(probability float64, operations int) bool {
	w := p.Node.w
	if w.Healed || p.PowerCutArmed() || !w.chance(probability) {
		return false
	}
	p.CutPowerAfter(w.Rand.IntN(operations), w.DrawPowerCut())
	return true
}

// CutPowerAfter lets the power fail after the given number of disk operations of the process. keep decides
// which writes survive on the disk.
func (p *Process) CutPowerAfter(operations int, keep vfs.PowerCut) {
	p.cut, p.cutKeep = operations, keep
}

// PowerCutArmed returns whether the power is to fail after a number of disk operations.
func (p *Process) PowerCutArmed() bool { return p.cut >= 0 }

// AtSnapshot may let the power fail around a snapshot, where a crash interrupts the most steps.
func (p *Process) AtSnapshot() {
	if p.cutAround(p.Node.w.Noise.SnapshotCuts, 30) {
		p.Node.w.Counts["cut armed at a snapshot"]++
	}
}

// collect adds the statistics of the process's write-ahead log to the run's counts.
func (p *Process) collect() {
	if p.log == nil {
		return
	}
	s, c := p.log.Stats(), p.Node.w.Counts
	c["log files recycled"] += int(s.Recycled)
	c["entries read from files"] += int(s.ColdReads)
	c["groups carried forward"] += int(s.Carried)
}

// Collect adds up the counters of the running processes.
func (w *Cluster) Collect() {
	for _, n := range w.Nodes {
		if n.Process != nil {
			n.Process.collect()
		}
		if n.FS.Stats().SentSpoiled > 0 {
			w.Fail("node %d has written over parts of files that its kernel was still sending to a slow client", n.ID)
		}
	}
}

// tree logs the names and sizes of all files in a directory.
func (n *Node) tree(dir string) {
	names, err := n.FS.List(dir)
	if err != nil {
		return
	}
	for _, name := range names {
		full := dir + "/" + name
		fi, err := n.FS.Stat(full)
		if err != nil {
			continue
		}
		if fi.IsDir {
			n.tree(full)
			continue
		}
		n.w.Log("  %s %d bytes", full, fi.Size)
	}
}

// PauseFor stops the process as SIGSTOP does, and continues it after d.
func (n *Node) PauseFor(d time.Duration) {
	p := n.Process
	p.Paused = true
	p.Delays++
	n.w.After(d, func() {
		if !p.Dead {
			n.w.Log("node %d goes on", n.ID)
			p.Resume()
		}
	})
}

// LogFiles returns the files of the write-ahead log and of segments.
func (n *Node) LogFiles() []string { return n.filesIn(dataDir, nil) }

func (n *Node) filesIn(dir string, list []string) []string {
	names, err := n.FS.List(dir)
	if err != nil {
		return list
	}
	for _, name := range names {
		full := dir + "/" + name
		if fi, err := n.FS.Stat(full); err == nil && fi.IsDir {
			list = n.filesIn(full, list)
		} else if strings.HasSuffix(name, ".log") || strings.HasSuffix(name, ".seal") || strings.HasSuffix(name, ".wal") {
			list = append(list, full)
		}
	}
	return list
}
