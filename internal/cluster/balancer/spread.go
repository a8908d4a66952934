package balancer

import (
	"context"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/placement"
)

// A node that stops gives its leaderships to the nodes that lead the fewest (handOver). A node that fails can't, and
// its followers elect the successors that the metadata names (Successor). Those elections may end unevenly: the
// longest log wins, and small topics are planned without regard to each other. So the new leaders then level the rest
// (standIns).

const (
	// spreadTolerance is the tolerated difference between two nodes during an outage, as a fraction of the mean number of
	// leaderships.
	spreadTolerance = 0.1
	// spreadRounds is how many rounds level the leaderships after a node has become unavailable. The limit keeps transfers
	// that fail, and nodes that disagree about who is available, from disturbing producers again and again.
	spreadRounds = 4
)

// outageWatch decides in which rounds the leaderships of unavailable nodes are leveled.
type outageWatch struct {
	unavailable []int32
	roundsLeft  int
}

// spreadsNow is called in each round. The round that finds a new outage does nothing, because its elections may still be
// under way. due means that the periodic rebalance is due.
func (w *outageWatch) spreadsNow(unavailable []int32, due bool) bool {
	isNew := func(id int32) bool { return !slices.Contains(w.unavailable, id) }
	begins := slices.ContainsFunc(unavailable, isNew)
	w.unavailable = unavailable
	if begins {
		w.roundsLeft = spreadRounds
		return false
	}

	recent := w.roundsLeft > 0
	if recent {
		w.roundsLeft--
	}
	return len(unavailable) > 0 && (recent || due)
}

// spread starts this node's part of the transfers that standIns plans.
func (b *Balancer) spread(ctx context.Context, r *round) {
	leaders := r.standIns()
	n := b.transfer(ctx, r.img, func(ref metadata.PartitionRef) int32 {
		if to, planned := leaders[ref.Partition.Group]; planned && to != r.self {
			return to
		}
		return -1
	})
	if n > 0 {
		b.Logger.Info("transferring leadership to spread the partitions of unavailable nodes",
			"partitions", n, "nodes", r.unavailable())
	}
}

// available reports whether a node should lead partitions at all.
func (r *round) available(node int32) bool {
	percent, _ := r.share(node)
	return percent > 0 && r.serves(node)
}

func (r *round) unavailable() []int32 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.img.Nodes)), r.available)
}

// standIns returns who should lead this node's partitions during an outage, by Raft group. Only partitions whose
// preferred leader is unavailable move, so these transfers never undo those of prefer. Each node plans for the whole
// cluster, so that several of them do not give to the same one.
func (r *round) standIns() map[uint64]int32 {
	return r.level(spreadTolerance, func(t *metadata.Topic, p *metadata.Partition, leader int32) []int32 {
		takes := func(node int32) bool { return r.takes(p, node) }
		switch {
		case !r.available(leader):
			return nil
		case p.Change != nil || r.available(r.img.PreferredLeader(p, r.racks[t.Name], takes)):
			return []int32{leader}
		}

		others := slices.DeleteFunc(p.Nodes(), func(node int32) bool {
			racks := r.racks[t.Name]
			return node == leader || !takes(node) || r.img.RackRank(racks, node) > r.img.RackRank(racks, leader)
		})
		return slices.Insert(others, 0, leader)
	})
}

// handOver returns who should lead this node's partitions once it has stopped, by Raft group.
func (r *round) handOver() map[uint64]int32 {
	unwanted := unwantedLeaders(r.img)
	successors := map[string][]int32{}
	return r.level(0, func(t *metadata.Topic, p *metadata.Partition, leader int32) []int32 {
		if leader != r.self {
			if !r.available(leader) {
				return nil
			}
			return []int32{leader}
		}

		takes := func(node int32) bool { return node != r.self && r.takes(p, node) }
		if preferred := r.img.PreferredLeader(p, r.racks[t.Name], takes); takes(preferred) {
			return []int32{preferred}
		}

		// The leveling starts from the successors, which keep each topic even.
		if successors[t.Name] == nil {
			successors[t.Name] = successorsOf(r.img, t, unwanted)
		}
		nodes := slices.DeleteFunc(p.Nodes(), func(node int32) bool { return !takes(node) })
		if i := slices.Index(nodes, successors[t.Name][p.Index]); i > 0 {
			nodes = slices.Concat(nodes[i:], nodes[:i])
		}
		return nodes
	})
}

// level evens out the leaders of each internal topic, and those of all other topics together. It returns the result for
// the partitions that this node leads, by Raft group. choose returns a partition's choices for placement.LevelLeaders, or
// none to leave the partition out.
func (r *round) level(tolerance float64, choose func(t *metadata.Topic, p *metadata.Partition, leader int32) []int32) map[uint64]int32 {
	type pool struct {
		choices [][]int32
		own     map[int]uint64 // the Raft groups that this node leads, by index in choices
	}
	pools := map[string]*pool{}
	for _, name := range slices.Sorted(r.img.Topics.Keys()) {
		t := r.img.Topics.At(name)
		key := ""
		if t.Internal {
			key = name
		}
		if pools[key] == nil {
			pools[key] = &pool{own: map[int]uint64{}}
		}

		pool := pools[key]
		for _, p := range t.Partitions {
			leader := r.leader(p.Group)
			choices := choose(t, p, leader)
			if len(choices) == 0 {
				continue
			}
			if leader == r.self {
				pool.own[len(pool.choices)] = p.Group
			}
			pool.choices = append(pool.choices, choices)
		}
	}

	leaders := map[uint64]int32{}
	for _, pool := range pools {
		if len(pool.own) == 0 {
			continue
		}
		leveled := placement.LevelLeaders(pool.choices, tolerance)
		for i, raftGroup := range pool.own {
			leaders[raftGroup] = leveled[i]
		}
	}
	return leaders
}
