package metadata

import "slices"

// RackRank returns the rank of a node's rack among the racks in which leaders should be, from 0. All other
// racks share the rank after the last.
func (img *Image) RackRank(racks []string, node int32) int {
	if n := img.Nodes[node]; n != nil && n.Rack != "" && slices.Contains(racks, n.Rack) {
		return slices.Index(racks, n.Rack)
	}
	return len(racks)
}

// PreferredLeader returns the node that should lead a partition. racks lists the preferred racks, best first. Among
// the replicas for which able returns true, it picks the first replica in the best rack. If none of them is in a
// preferred rack, it returns the partition's first replica, regardless of able.
func (img *Image) PreferredLeader(p *Partition, racks []string, able func(node int32) bool) int32 {
	replicas := p.Target()
	preferred, best := replicas[0].Node, len(racks)
	for _, r := range replicas {
		if rank := img.RackRank(racks, r.Node); rank < best && able(r.Node) {
			preferred, best = r.Node, rank
		}
	}
	return preferred
}
