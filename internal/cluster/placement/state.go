package placement

import (
	"fmt"
	"slices"
	"time"
)

// The disk usage watermarks, in percent.
const (
	// FullMark is the usage at which partitions start moving off a disk.
	FullMark = 80
	// relievedMark is the usage below which partitions stop moving off a disk.
	relievedMark = 75
	// TargetMark is the usage up to which a disk receives partitions for the sake of balance.
	TargetMark = 70
	// evacuationMark replaces TargetMark for the partitions of a leaving node, unless its rack is offline.
	evacuationMark = 90
)

// Node is a node of the cluster.
type Node struct {
	ID int32
	// Rack may be empty. As in package quorum, a node without a rack fails independently of all others.
	Rack string
	// Up says that the node can be reached, and that its write-ahead log is not stalled.
	Up bool
	// Leaving means that all replicas must move off the node.
	Leaving bool
	// Absent says that the node is leaving only because it has been unreachable for a long time. It may return.
	Absent bool
	// Avoided says that some clients can't use the node. It keeps its replicas, and gets no further leadership. It
	// gets a new replica only to replace an unreachable replica that no other node can accept.
	Avoided bool
	// Degraded says that the node is much slower than its peers. It gets only replicas that have to move.
	Degraded bool
	// Wait is the least time until the node is due (see History), or 0 if it is.
	Wait time.Duration
	// CountIsDue says that a node that waits may even out its replica count, with the smallest replicas.
	CountIsDue bool
	// DiskSize and DiskFree are in bytes. A size of 0 means that they are not known.
	DiskSize, DiskFree int64
	// DiskReserve is the free space, in bytes, below which the node rejects writes.
	DiskReserve int64
	// Incoming is how many bytes are still to be copied to the node's replicas. DiskFree does not reflect them yet.
	Incoming int64
	// Outgoing is how many bytes on the disk belong to replicas that are moving away. The planner counts them as
	// freed when it relieves a full disk, but not when it looks for space for other replicas.
	Outgoing int64
	// ReplicaCapacity is how many replicas the node has memory for in normal operation. 0 sets no bound.
	ReplicaCapacity int
	// MostReplicas is how many replicas the node can open at all. Only the replicas of leaving nodes may exceed
	// ReplicaCapacity, up to this number. 0 sets no bound.
	MostReplicas int
}

// Partition is a partition as it is placed, or as it will be once its current change has ended.
type Partition struct {
	Topic string
	Index int32
	// Nodes has the preferred leader first.
	Nodes []int32
	// Changing says that a reassignment is in progress. The planner leaves such a partition alone, unless the target
	// includes a node that is down and leaving, or the reassignment is blocked and keeps a replica on a leaving node.
	Changing bool
	// Gaining are the nodes whose new replicas are catching up in that change.
	Gaining []int32
	// Losing are the nodes that lose their replica in that change. They keep it until the change ends.
	Losing []int32
	// Abandoned are the other nodes that have a replica until that change ends: they were in an
	// earlier target.
	Abandoned []int32
	// Unhealthy lists the nodes whose replica is corrupt or out of service during that change.
	Unhealthy []int32
	// Stalled means that the change is making no progress.
	Stalled bool
	// Pinned says that the replicas keep their order, and move only off leaving nodes.
	Pinned bool
	// Assigned says that a client has recently chosen the replicas. It is like Pinned, but they also leave full disks.
	Assigned bool
	// Internal says that the cluster itself needs the partition, so it is rebuilt first.
	Internal bool
	// LeaderRacks lists the racks in which the leader should be, the best first.
	LeaderRacks []string
	// Shrinks says that the partition may lose a replica to a drain if there are too few nodes.
	Shrinks bool
	// Bytes is the size of a replica on disk, and Rate the bytes a second that are written to it. 0
	// if not known.
	Bytes, Rate int64
	// Unreported says that no node has reported the size, so the partition must not be taken as empty.
	Unreported bool
}

// State is the input of a plan. Partitions in the same order give the same plan.
type State struct {
	Nodes      []Node
	Partitions []Partition
	// RackWait and DiskWait are positive for a while after a node's rack or disk size has changed, because the other
	// nodes may follow. During RackWait replicas move only off leaving nodes and full disks. During DiskWait not even
	// empty replicas move between nodes that wait.
	RackWait, DiskWait time.Duration
}

// Goal is the purpose of a move.
type Goal string

// The goals of moves.
const (
	Empty   Goal = "empty a node that leaves"
	Grow    Goal = "replicate the topics of a single node"
	Racks   Goal = "use more racks"
	Disks   Goal = "relieve a disk"
	Even    Goal = "use all nodes evenly"
	Leaders Goal = "spread leaders"
)

// Move gives a partition other replicas, or the same ones in another order of preference.
type Move struct {
	Topic string
	Index int32
	// Nodes are the replicas afterwards, the preferred leader first.
	Nodes []int32
	Goal  Goal
	// Why is the reason in words.
	Why string
	// Copies says that a new replica has to copy the partition's data.
	Copies bool
}

// Plan lists the next moves.
type Plan struct {
	Moves []Move
	// Stuck describes each partition that can't move off a leaving node, because no other node can accept it.
	Stuck []string
	// Deferred describes each partition whose replica in an offline rack is not rebuilt, because that would fill a
	// disk beyond TargetMark.
	Deferred []string
	// Finished lists the nodes that could exchange replicas for an even load, and have none left to exchange.
	Finished []int32
}

// StuckAdvice tells an operator how to free the partitions in Plan.Stuck. Fewer replicas do not
// help with internal topics, because the controller adds replicas to these.
const StuckAdvice = "Start the nodes that are down, drain those that are lost, or add a node or disk space. " +
	"Your own topics can also get fewer replicas (chronik reassign plan TOPIC -r N)."

// DeferredAdvice tells an operator how to restore the replicas in Plan.Deferred.
const DeferredAdvice = "Bring the rack back, or add nodes or disk space. " +
	"If the rack is lost for good, drain its nodes, which may fill disks up to 90%."

// receives says whether replicas and leaderships may move to a node.
func (n *Node) receives() bool { return n.Up && !n.Leaving && !n.Avoided }

// Full returns how full a node's disk is, in percent, or -1 if that is not known.
func (n *Node) Full() int {
	if n.DiskSize <= 0 {
		return -1
	}
	return int((n.DiskSize - n.DiskFree) * 100 / n.DiskSize)
}

// drained reports whether an operator has drained the node.
func (n *Node) drained() bool { return n.Leaving && !n.Absent }

// fits reports whether the disk can store the incoming replicas and the given bytes, without using its reserve or
// more than mark percent of its size.
func (n *Node) fits(bytes, mark int64) bool {
	if n.DiskSize <= 0 {
		return true
	}

	free := n.DiskFree - n.Incoming - bytes
	return free >= n.DiskReserve && (n.DiskSize-free)*100 <= n.DiskSize*mark
}

// overfill returns the fraction of the disk that the given bytes would leave in use, or 0 if that is below FullMark.
func (n *Node) overfill(bytes int64) float64 {
	used := n.DiskSize - n.DiskFree + n.Incoming + bytes
	if n.DiskSize <= 0 || used*100 < n.DiskSize*FullMark {
		return 0
	}
	return float64(used) / float64(n.DiskSize)
}

// outOfSpace reports whether the node rejects writes because its disk is full.
func (n *Node) outOfSpace() bool { return n.DiskSize > 0 && n.DiskFree <= n.DiskReserve }

// tooFull reports whether a replica should not be expected to catch up on the node's disk.
func (n *Node) tooFull() bool { return n.outOfSpace() || n.Full() > evacuationMark }

// toCopy returns the bytes that a replica adds to a node's disk. A node that is losing its replica has them already.
func (p *Partition) toCopy(node int32) int64 {
	if slices.Contains(p.Losing, node) {
		return 0
	}
	return p.Bytes
}

func (p *Partition) String() string { return fmt.Sprintf("%s-%d", p.Topic, p.Index) }
