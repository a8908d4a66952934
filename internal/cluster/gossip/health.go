package gossip

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// Observer provides the cluster state that is needed to evaluate partition health. View implements it.
type Observer interface {
	// Leader is View.Leader.
	Leader(raftGroup uint64) (node, epoch int32)
	// Live is View.Live.
	Live(node int32) bool
	// Lags is View.Lags.
	Lags(raftGroup uint64, node int32) bool
}

// LeaderOf returns the leader of a Raft group if clients can be sent to it, otherwise -1. epoch is
// the last one known in either case. Kafka's Metadata API, the metrics and /readyz all ask here, so
// that they never contradict each other.
func LeaderOf(o Observer, img *metadata.Image, raftGroup uint64) (node, epoch int32) {
	node, epoch = o.Leader(raftGroup)
	if node < 0 || img.Nodes[node] == nil || !o.Live(node) {
		return -1, epoch
	}
	return node, epoch
}

// Replicas are the nodes of a partition's replicas, in order of preference.
type Replicas struct {
	// All lists every replica's node, including those in InSync, Offline and Adding. A node that is being added may
	// be offline too.
	All, InSync, Offline []int32
	// Adding are the nodes that get a replica in the partition's current change.
	Adding []int32
}

// Missing returns the nodes whose replicas should be in sync and are not.
func (r Replicas) Missing() (out []int32) {
	for _, node := range r.All {
		if !slices.Contains(r.InSync, node) && !slices.Contains(r.Adding, node) {
			out = append(out, node)
		}
	}
	return out
}

// ReplicasOf returns the nodes of a partition's replicas. During a change it treats them as Kafka
// does: those that are added are not in sync, and those that are removed are still listed. A
// replica that has come back is in sync once it has caught up.
func ReplicasOf(o Observer, img *metadata.Image, p *metadata.Partition) (r Replicas) {
	r.Adding, _ = p.Moves()
	r.All = p.Nodes()
	r.InSync, r.Offline = make([]int32, 0, len(r.All)), []int32{}
	for _, node := range r.All {
		switch {
		case img.Nodes[node] == nil || !o.Live(node):
			r.Offline = append(r.Offline, node)
		case !slices.Contains(r.Adding, node) && !o.Lags(p.Group, node) && !refills(p, node):
			r.InSync = append(r.InSync, node)
		}
	}
	return r
}

// refills says whether a node has lost its replica, and the new one has not taken its place yet.
func refills(p *metadata.Partition, node int32) bool {
	return p.Change != nil && slices.ContainsFunc(p.Replicas, func(r metadata.Replica) bool { return r.Node == node && p.Lost(r.ID) })
}

// UnhealthyPartition is an offline or under-replicated partition.
type UnhealthyPartition struct {
	Topic     string
	Partition int32
	// Leader is -1 if the partition has none that clients can be sent to.
	Leader int32
	// Missing are the nodes whose replicas are not in sync.
	Missing []int32
}

// String describes a partition's missing leader or replicas in one line.
func (s UnhealthyPartition) String() string {
	text := fmt.Sprintf("%s-%d: no leader", s.Topic, s.Partition)
	if s.Leader >= 0 {
		text = fmt.Sprintf("%s-%d: led by node %d", s.Topic, s.Partition, s.Leader)
	}
	for i, node := range s.Missing {
		if i == 0 {
			text += ", no replica in sync on node "
		} else {
			text += ", "
		}
		text += strconv.Itoa(int(node))
	}
	return text
}

// Health summarizes the cluster's partitions as one node sees them. It excludes the metadata Raft group.
type Health struct {
	Partitions int
	// Leaderless and UnderReplicated count partitions. One may be both.
	Leaderless, UnderReplicated int
	// Unhealthy counts the partitions that are one or both.
	Unhealthy int
	// UnderReplicatedHere counts the under-replicated partitions that this node leads. Its sum over
	// all nodes is that of the cluster.
	UnderReplicatedHere int
	// Examples has some of these partitions, those without a leader first, then by topic and partition.
	Examples []UnhealthyPartition
}

// Examine evaluates all partitions of an image. most limits how many unhealthy ones it lists.
//
// Raft groups with ids from firstNew on have just been created. While all their nodes are alive they
// count as healthy, because they still have to open their replicas and elect their first leader.
func Examine(o Observer, self int32, img *metadata.Image, firstNew uint64, most int) Health {
	h := Health{Partitions: img.Groups.Len()}
	live := make(map[int32]bool, len(img.Nodes))
	for id := range img.Nodes {
		live[id] = o.Live(id)
	}
	seen := snapshot{o, live}
	offline := func(r metadata.Replica) bool { return !live[r.Node] }
	for group, ref := range img.Groups.All() {
		p := ref.Partition
		if group >= firstNew && !slices.ContainsFunc(p.Replicas, offline) {
			continue
		}
		leader, _ := LeaderOf(seen, img, group)
		lacks := lacksReplica(seen, img, p)
		if leader >= 0 && !lacks {
			continue
		}
		h.Unhealthy++
		if leader < 0 {
			h.Leaderless++
		}
		if lacks {
			h.UnderReplicated++
			if leader == self {
				h.UnderReplicatedHere++
			}
		}
		h.note(UnhealthyPartition{Topic: ref.Topic.Name, Partition: p.Index, Leader: leader}, most)
	}
	for i := range h.Examples {
		s := &h.Examples[i]
		s.Missing = ReplicasOf(seen, img, img.Topics.At(s.Topic).Partitions[s.Partition]).Missing()
	}
	return h
}

// note adds s to Examples, which it limits to most entries. It keeps those that sort first by compare, so that the
// list does not depend on map iteration order.
func (h *Health) note(s UnhealthyPartition, most int) {
	if n := len(h.Examples); n == most && (n == 0 || s.compare(h.Examples[n-1]) > 0) {
		return
	}
	i, _ := slices.BinarySearchFunc(h.Examples, s, UnhealthyPartition.compare)
	if len(h.Examples) == most {
		h.Examples = slices.Delete(h.Examples, most-1, most)
	}
	h.Examples = slices.Insert(h.Examples, i, s)
}

func (s UnhealthyPartition) compare(t UnhealthyPartition) int {
	leads := func(s UnhealthyPartition) int {
		if s.Leader < 0 {
			return 0
		}
		return 1
	}
	return cmp.Or(cmp.Compare(leads(s), leads(t)), cmp.Compare(s.Topic, t.Topic), cmp.Compare(s.Partition, t.Partition))
}

// lacksReplica says whether ReplicasOf(…).Missing would return any node. It allocates nothing for a partition that is
// not being changed.
func lacksReplica(o Observer, img *metadata.Image, p *metadata.Partition) bool {
	if p.Change != nil {
		return len(ReplicasOf(o, img, p).Missing()) > 0
	}
	for _, r := range p.Replicas {
		if img.Nodes[r.Node] == nil || !o.Live(r.Node) || o.Lags(p.Group, r.Node) {
			return true
		}
	}
	return false
}

// snapshot is an Observer that asks once which nodes are alive, because there are many partitions
// and few nodes.
type snapshot struct {
	Observer
	live map[int32]bool
}

func (s snapshot) Live(node int32) bool { return s.live[node] }
