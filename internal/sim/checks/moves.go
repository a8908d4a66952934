package checks

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// Move is a request to reassign the replicas of a partition, or to cancel a reassignment.
type Move struct {
	Topic  string
	Index  int32
	to     []int32 // nodes, sorted; nil to cancel
	Cancel bool
	// before has the nodes of the replicas at the time of the request, according to the node that was asked. It is nil
	// if that node did not know the topic.
	before []int32
	// known is true once there is a final response, and accepted says whether that was a success. known stays false if
	// the node that was asked has died.
	known, accepted bool
	throttled       bool // there was a throttle at the time of the request
	// An accepted move began in one of the metadata images (from, image]. from is the image of the
	// node that was asked. A request may be answered much later than it was carried out, if its
	// answer was lost and it was sent again.
	from, image uint64
}

// NewMove adds a request to a node to move a partition, or to cancel its move.
func (w *Model) NewMove(n *engine.Node, topic string, index int32, to []int32, cancel bool) *Move {
	m := &Move{Topic: topic, Index: index, to: slices.Clone(to), Cancel: cancel, throttled: w.underThrottle(topic)}
	slices.Sort(m.to)
	img := n.Image()
	m.from = img.Index
	if t := img.Topics.At(topic); t != nil && int(index) < len(t.Partitions) {
		m.before = NodesOf(t.Partitions[index])
	}
	w.moves = append(w.moves, m)
	return m
}

// NodesOf returns the nodes of a partition's replicas, sorted.
func NodesOf(p *metadata.Partition) (nodes []int32) {
	for _, r := range p.Replicas {
		nodes = append(nodes, r.Node)
	}
	slices.Sort(nodes)
	return nodes
}

// Answered records the response. A rejection is final only if it comes from the controller.
func (m *Move) Answered(r controller.ReassignResult) {
	var refused *controller.Error
	m.known = r.Err == nil || errors.As(r.Err, &refused)
	m.accepted, m.image = r.Err == nil, r.Index
}

// CheckMoves checks that the replicas of every partition are where the last reassignment wanted
// them, or an earlier one if that was cancelled. No reassignment may be under way, and no other
// node may hold a replica.
func (w *Model) CheckMoves() {
	img := w.IntactNode().Image()
	for _, t := range img.Topics.All() {
		for _, p := range t.Partitions {
			w.checkMoved(t, p)
		}
	}
}

// NoStrayReplicas says whether all nodes have deleted the replicas that have moved away. A node
// does so a moment after the end of a move: it asks the leader, and makes its metadata durable.
func (w *Model) NoStrayReplicas() bool {
	for _, t := range w.IntactNode().Image().Topics.All() {
		for _, p := range t.Partitions {
			if _, ok := w.strayReplica(t, p); ok {
				return false
			}
		}
	}
	return true
}

// strayReplica returns a node that holds a replica of a partition which has moved away from it.
func (w *Model) strayReplica(t *metadata.Topic, p *metadata.Partition) (node int32, ok bool) {
	for _, n := range w.Nodes {
		if n.Unrecoverable || n.Process == nil || slices.Contains(NodesOf(p), n.ID) || p.Change != nil {
			continue
		}
		if v, ok := n.Process.Core.Partitions().Lookup(t.Name, p.Index); ok && v.Group() == p.Group {
			return n.ID, true
		}
	}
	return 0, false
}

func (w *Model) checkMoved(t *metadata.Topic, p *metadata.Partition) {
	name := fmt.Sprintf("%s-%d", t.Name, p.Index)
	now := NodesOf(p)
	if node, ok := w.strayReplica(t, p); ok {
		w.Fail("%s: node %d still holds a replica, and its replicas are on %v", name, node, now)
	}
	// A reassignment stays in progress only if one of its nodes is unrecoverable; see equalReplicas.
	if p.Change == nil && !isTransient(t.Name) && !w.Rules.Balanced {
		w.checkWanted(t.Name, p.Index, now)
	}
}

// checkWanted compares the nodes of a partition's replicas in the end with the requested moves.
func (w *Model) checkWanted(topic string, index int32, now []int32) {
	asked := slices.DeleteFunc(slices.Clone(w.moves), func(m *Move) bool { return m.Topic != topic || m.Index != index || m.known && !m.accepted })
	if len(asked) == 0 {
		return
	}
	w.Counts["partitions moved"]++
	if slices.ContainsFunc(asked, func(m *Move) bool { return m.throttled && m.accepted }) {
		w.Counts["partitions moved under a throttle"]++
	}
	var last []*Move // the moves that may have been executed last
	open := false
	for _, m := range asked {
		switch {
		case !m.known:
			open = true
		case !slices.ContainsFunc(asked, func(x *Move) bool { return x.known && x.from >= m.image && m.from < x.image }):
			last = append(last, m)
		}
	}

	isOn := func(wanted []int32) bool { return satisfies(topic, now, wanted) }
	switch {
	case open || slices.ContainsFunc(last, func(m *Move) bool { return m.Cancel }):
		if !slices.ContainsFunc(asked, func(m *Move) bool { return m.before == nil || isOn(m.to) || isOn(m.before) }) {
			w.Fail("%s-%d: its replicas are on %v in the end, which no reassignment wanted", topic, index, now)
		}
	case !slices.ContainsFunc(last, func(m *Move) bool { return isOn(m.to) }):
		w.Fail("%s-%d: its replicas are on %v in the end, the last reassignment wanted %v", topic, index, now, last[len(last)-1].to)
	}
}

// satisfies reports whether a partition is on the wanted nodes. An internal topic gets a third replica by itself.
func satisfies(topic string, now, wanted []int32) bool {
	internal := metadata.IsInternal(topic) || topic == metadata.SchemasTopic
	if internal && len(wanted) == 2 && len(now) == 3 {
		return slices.Contains(now, wanted[0]) && slices.Contains(now, wanted[1])
	}
	return slices.Equal(now, wanted)
}
