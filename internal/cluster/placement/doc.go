// Package placement plans replica assignments and preferred leaders. It is stateless, reads no clock and has no side
// effects. The controller executes its plans a few reassignments at a time, and the CLI displays them.
//
// These are the goals in order of priority. A later goal never undoes an earlier one, and every reassignment makes
// progress toward its goal, so repeated planning converges:
//
//  1. Nodes that leave hold nothing.
//  2. No disk is nearly full while others have space.
//  3. The replicas of a partition are in as many racks as possible.
//  4. Nodes hold equally many replicas, of each topic if possible.
//  5. Nodes are the preferred leaders of equally many partitions, and of equal traffic. This copies nothing.
//
// A node is leaving if an operator has drained it, or if it has been unreachable for too long. A move is a planned
// reassignment, and a change is a reassignment in progress. A change's target is the replica set that the partition
// will have afterwards.
package placement

import "fmt"

// The disk usage watermarks, in percent.
const (
	// FullMark is the usage at which partitions start moving off a disk.
	FullMark = 80
	// relievedMark is the usage below which partitions stop moving off a disk.
	relievedMark = 75
	// targetMark is the usage up to which a disk receives partitions. evacuationMark replaces it for the
	// partitions of a leaving node if no other disk has space.
	targetMark, evacuationMark = 70, 90
)

// Node is a node of the cluster.
type Node struct {
	ID   int32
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
	// DiskSize and DiskFree are in bytes. A size of 0 means that they are not known.
	DiskSize, DiskFree int64
	// Incoming is how many bytes are still to be copied to the node's replicas. DiskFree does not reflect them yet.
	Incoming int64
	// Outgoing is how many bytes on the disk belong to replicas that are moving away. The planner counts them as
	// freed when it relieves a full disk, but not when it looks for space for other replicas.
	Outgoing int64
	// MostReplicas is how many replicas the node has memory for. 0 sets no bound.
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
	// Pinned says that a client has chosen the replicas. They only move off leaving nodes and full disks.
	Pinned bool
	// Shrinks says that the partition may lose a replica to a drain if there are too few nodes.
	Shrinks bool
	// Bytes is the size of a replica on disk, and Rate the bytes a second that are written to it. 0
	// if not known.
	Bytes, Rate int64
}

// State is the input of a plan. Partitions in the same order give the same plan.
type State struct {
	Nodes      []Node
	Partitions []Partition
}

// Goal is the purpose of a move.
type Goal string

// The goals of moves.
const (
	Empty   Goal = "empty a node that leaves"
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
}

// StuckAdvice tells an operator how to free the partitions in Plan.Stuck. Fewer replicas do not
// help with internal topics, because the controller adds replicas to these.
const StuckAdvice = "Start the nodes that are down, drain those that are lost, or add a node. " +
	"Your own topics can also get fewer replicas (chronik reassign plan TOPIC -r N)."

// receives says whether replicas and leaderships may move to a node.
func (n *Node) receives() bool { return n.Up && !n.Leaving && !n.Avoided }

// Full returns how full a node's disk is, in percent, or -1 if that is not known.
func (n *Node) Full() int {
	if n.DiskSize <= 0 {
		return -1
	}
	return int((n.DiskSize - n.DiskFree) * 100 / n.DiskSize)
}

func (p *Partition) String() string { return fmt.Sprintf("%s-%d", p.Topic, p.Index) }
