package metadata

import (
	"slices"
	"uuid"
)

// Change is a change of a partition's replicas that is not complete: a reassignment, the replacement of a lost
// replica, or the rollback of either. It names the target replica set. The leader of the partition's Raft group
// changes the members of the group accordingly and reports when it is done. Then Target becomes the partition's
// Replicas.
type Change struct {
	// Adding are the new replicas of this change, which are not in Replicas. They start empty.
	Adding []Replica
	// Target has the ids of the replicas that the partition will have, in order of preference. Each
	// is in Replicas or in Adding.
	Target []uint64
	// Lost has the ids of the replicas in Replicas or Adding that are corrupt, or whose directory is retired. They
	// never run again, and a rollback does not bring them back.
	Lost []uint64
	// Number distinguishes changes with the same target. It is the index of the metadata when the
	// change was decided. A change that gets another target also gets another number.
	Number uint64
}

// All returns every replica that the Raft group may know: those from before the current change,
// then those that it adds.
func (p *Partition) All() []Replica {
	if p.Change == nil {
		return p.Replicas
	}
	return slices.Concat(p.Replicas, p.Change.Adding)
}

// Replica returns a replica by its id.
func (p *Partition) Replica(id uint64) (Replica, bool) {
	for _, r := range p.Replicas {
		if r.ID == id {
			return r, true
		}
	}
	if p.Change != nil {
		for _, r := range p.Change.Adding {
			if r.ID == id {
				return r, true
			}
		}
	}
	return Replica{}, false
}

// Lost reports whether a replica was given up: see Change.Lost.
func (p *Partition) Lost(id uint64) bool {
	return p.Change != nil && slices.Contains(p.Change.Lost, id)
}

// Held returns the replica that a node's directory should hold. It never holds two: the node drops a lost replica
// before it creates the new one. If p is nil, Held returns false.
func (p *Partition) Held(node int32, dir uuid.UUID) (Replica, bool) {
	if p == nil {
		return Replica{}, false
	}
	for _, r := range p.All() {
		if r.Node == node && r.Dir == dir && !p.Lost(r.ID) {
			return r, true
		}
	}
	return Replica{}, false
}

// Target returns the replicas that the partition will have, in order of preference.
func (p *Partition) Target() []Replica {
	if p.Change == nil {
		return p.Replicas
	}
	out := make([]Replica, 0, len(p.Change.Target))
	for _, id := range p.Change.Target {
		if r, ok := p.Replica(id); ok {
			out = append(out, r)
		}
	}
	return out
}

// Moves returns the nodes that get a replica in the current change, and those that lose theirs. A
// node on which a new replica replaces a lost one is in neither list.
func (p *Partition) Moves() (adding, removing []int32) {
	if p.Change == nil {
		return nil, nil
	}
	had, has := nodesIn(p.Replicas), nodesIn(p.Target())
	for _, n := range has {
		if !slices.Contains(had, n) {
			adding = append(adding, n)
		}
	}
	for _, n := range had {
		if !slices.Contains(has, n) {
			removing = append(removing, n)
		}
	}
	return adding, removing
}

// Nodes returns the nodes that clients see as the partition's replicas: those that it will have,
// the preferred leader first, then those that it still has. Kafka lists them in this way during a
// reassignment (KIP-455).
func (p *Partition) Nodes() []int32 {
	_, removing := p.Moves()
	return append(nodesIn(p.Target()), removing...)
}

func nodesIn(rs []Replica) []int32 {
	out := make([]int32, len(rs))
	for i, r := range rs {
		out[i] = r.Node
	}
	return out
}

// LogOf returns the id of a replica's log in its node's write-ahead log.
func (p *Partition) LogOf(r Replica) uint64 {
	if r.Log == 0 {
		return p.Group
	}
	return r.Log
}

// Founding returns the ids of the replicas that initialise the Raft group.
func (p *Partition) Founding() []uint64 {
	if p.Founders != nil {
		return p.Founders
	}
	out := make([]uint64, len(p.Replicas))
	for i, r := range p.Replicas {
		out[i] = r.ID
	}
	return out
}
