package quorum

import (
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// Loss says what would be left without a majority if one rack failed while all other nodes run.
type Loss struct {
	Rack string
	// Metadata is true if the metadata quorum would be lost.
	Metadata bool
	// Topics has the number of partitions that would be lost, by topic. It leaves out partitions with fewer than three
	// replicas, which no placement can protect.
	Topics map[string]int
}

// Partitions returns how many partitions would be lost.
func (l Loss) Partitions() (n int) {
	for _, partitions := range l.Topics {
		n += partitions
	}
	return n
}

// Losses returns a Loss for each rack of the cluster, sorted by rack. It visits every partition.
func Losses(img *metadata.Image) []Loss {
	byRack := map[string]*Loss{}
	var voters []metadata.Replica
	for id, n := range img.Nodes {
		if n.Rack != "" {
			byRack[n.Rack] = &Loss{Rack: n.Rack, Topics: map[string]int{}}
		}
		if n.Voter {
			voters = append(voters, metadata.Replica{Node: id})
		}
	}
	if len(byRack) == 0 {
		return nil
	}

	for _, rack := range appendCritical(nil, img, voters) {
		byRack[rack].Metadata = true
	}
	for name, t := range img.Topics.All() {
		for _, p := range t.Partitions {
			for _, rack := range criticalRacks(img, p) {
				byRack[rack].Topics[name]++
			}
		}
	}

	var losses []Loss
	for _, rack := range slices.Sorted(maps.Keys(byRack)) {
		losses = append(losses, *byRack[rack])
	}
	return losses
}

// UnlabelledLoss returns what the nodes without a rack put at risk. Nothing says where they are, so it assumes the worst:
// they fail together, and with any one rack. It visits every partition, and returns false if all nodes have a rack.
func UnlabelledLoss(img *metadata.Image) (Loss, bool) {
	var voters []metadata.Replica
	found := false
	for id, n := range img.Nodes {
		if n.Rack == "" {
			found = true
		}
		if n.Voter {
			voters = append(voters, metadata.Replica{Node: id})
		}
	}
	if !found {
		return Loss{}, false
	}

	loss := Loss{Metadata: dependsOnUnlabelled(img, voters), Topics: map[string]int{}}
	for name, t := range img.Topics.All() {
		for _, p := range t.Partitions {
			target := p.Target()
			if len(target) >= fewestVoters && dependsOnUnlabelled(img, target) {
				loss.Topics[name]++
			}
		}
	}
	return loss, true
}

// dependsOnUnlabelled reports whether some replicas have no rack, and no majority is left without them and the rack
// that has most of the others.
func dependsOnUnlabelled(img *metadata.Image, replicas []metadata.Replica) bool {
	inRack := map[string]int{}
	var unlabelled, largest int
	for _, r := range replicas {
		n := img.Nodes[r.Node]
		switch {
		case n == nil:
		case n.Rack == "":
			unlabelled++
		default:
			inRack[n.Rack]++
			largest = max(largest, inRack[n.Rack])
		}
	}
	return unlabelled > 0 && !isMajority(len(replicas)-unlabelled-largest, len(replicas))
}

// criticalRacks returns the racks that a partition can't do without. During a reassignment it may need a majority of
// both its old and its new replicas.
func criticalRacks(img *metadata.Image, p *metadata.Partition) []string {
	target := p.Target()
	if len(target) < fewestVoters {
		return nil
	}

	racks := appendCritical(nil, img, target)
	if p.Change != nil {
		racks = appendCritical(racks, img, p.Replicas)
	}
	return racks
}

// appendCritical adds to the set racks each rack without which the replicas have no majority.
func appendCritical(racks []string, img *metadata.Image, replicas []metadata.Replica) []string {
	placed := make([]string, 0, mostVoters)
	for _, r := range replicas {
		if n := img.Nodes[r.Node]; n != nil && n.Rack != "" {
			placed = append(placed, n.Rack)
		}
	}

	for _, rack := range placed {
		left := len(replicas)
		for _, other := range placed {
			if other == rack {
				left--
			}
		}
		if !isMajority(left, len(replicas)) && !slices.Contains(racks, rack) {
			racks = append(racks, rack)
		}
	}
	return racks
}
