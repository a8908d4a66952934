package balancer

import (
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/placement"
)

// A node that stops gives its leaderships to the nodes that lead the fewest (handOver). A node that fails can't, and
// its followers campaign in the order of their replica ids, which new topics vary. Both may end unevenly: the longest
// log wins, older topics have one order throughout, and small topics are placed without regard to each other. So the new
// leaders then level the rest (standIns).

const (
	// spreadTolerance is the tolerated difference between two nodes during an outage, as a fraction of the mean number of
	// leaderships.
	spreadTolerance = 0.1
	// spreadRounds is how many rounds level the leaderships after an event that may have made them uneven. The limit keeps
	// transfers that fail, and nodes that disagree about who is available, from disturbing producers again and again.
	spreadRounds = 4
)

// outageWatch decides in which rounds the leaderships of unavailable nodes are leveled.
type outageWatch struct {
	unavailable    []int32
	ledByPreferred int
	roundsLeft     int
}

// spreadsNow is called in each round. The round that finds a new outage does nothing, because its elections may still be
// under way. due means that this node's periodic rebalance is due. Other nodes rebalance at other times, which shows
// as a rise of ledByPreferred.
func (w *outageWatch) spreadsNow(unavailable []int32, due bool, ledByPreferred func() int) bool {
	if len(unavailable) == 0 {
		*w = outageWatch{}
		return false
	}

	isNew := func(id int32) bool { return !slices.Contains(w.unavailable, id) }
	begins := slices.ContainsFunc(unavailable, isNew)
	led := ledByPreferred()
	if begins || due || led > w.ledByPreferred {
		w.roundsLeft = spreadRounds
	}
	w.unavailable = unavailable
	w.ledByPreferred = led

	if begins || w.roundsLeft == 0 {
		return false
	}
	w.roundsLeft--
	return true
}

// ledByPreferred counts the cluster's partitions that their preferred leaders lead. The leveling never changes that number.
func (r *round) ledByPreferred() (n int) {
	for raftGroup, ref := range r.img.Groups.All() {
		if r.leader(raftGroup) == r.preferredLeader(ref.Partition, r.racks[ref.Topic.Name]) {
			n++
		}
	}
	return n
}

// spread starts this node's part of the transfers that standIns plans, and returns their number.
func (r *round) spread() int {
	leaders := r.standIns()
	return r.transfer(func(ref metadata.PartitionRef) int32 {
		if to, planned := leaders[ref.Partition.Group]; planned && to != r.self {
			return to
		}
		return -1
	})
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
		case p.Change != nil || r.available(r.preferredLeader(p, r.racks[t.Name])):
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
	turn := 0
	return r.level(0, func(t *metadata.Topic, p *metadata.Partition, leader int32) []int32 {
		if leader != r.self {
			if !r.available(leader) {
				return nil
			}
			return []int32{leader}
		}

		nodes := r.bestFollowers(p, r.racks[t.Name])
		if len(nodes) == 0 {
			return nil
		}

		// The leveling counts all topics together. It starts from a rotation, which keeps each topic even.
		turn++
		first := turn % len(nodes)
		return slices.Concat(nodes[first:], nodes[:first])
	})
}

// bestFollowers returns the nodes that may take a partition over from this one, by ascending id. That is the preferred
// leader if it can, and otherwise those in the best rack that has any.
func (r *round) bestFollowers(p *metadata.Partition, racks []string) []int32 {
	nodes := slices.DeleteFunc(p.Nodes(), func(node int32) bool { return node == r.self || !r.takes(p, node) })
	if preferred := r.preferredLeader(p, racks); slices.Contains(nodes, preferred) {
		return []int32{preferred}
	}

	best := len(racks)
	for _, node := range nodes {
		best = min(best, r.img.RackRank(racks, node))
	}
	slices.Sort(nodes)
	return slices.DeleteFunc(nodes, func(node int32) bool { return r.img.RackRank(racks, node) > best })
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
