package placement

import (
	"maps"
	"math/rand/v2"
	"slices"
)

// successors returns, for each partition of one topic, the follower that should take over if the preferred leader
// fails, or -1 if there is none. Each element of replicas has a partition's nodes, the preferred leader first.
//
// Each node's partitions go to the followers that then lead the fewest of the topic. A follower in the leader's rack is
// the last choice, because it may fail together with the leader. seed breaks ties, and should differ between topics.
func successors(replicas [][]int32, rack func(node int32) string, seed uint64) []int32 {
	type succession struct{ from, to int32 }
	var (
		leads    = map[int32]int{}
		takes    = map[succession]int{}
		takesAll = map[int32]int{} // from all nodes, which matters if several fail
	)
	for _, nodes := range replicas {
		leads[nodes[0]]++
	}

	next := make([]int32, len(replicas))
	for i, nodes := range replicas {
		leader := nodes[0]
		best := choice[int32]{value: -1}
		for _, n := range nodes[1:] {
			best.offer(n, rank{
				penalty(rack(n) != "" && rack(n) == rack(leader)),
				float64(leads[n] + takes[succession{leader, n}]),
				float64(takesAll[n]),
				float64(rand.NewPCG(seed+uint64(i), uint64(n)).Uint64()),
			})
		}

		next[i] = best.value
		takes[succession{leader, best.value}]++
		takesAll[best.value]++
	}
	return next
}

// LevelLeaders returns a leader for each partition, so that the nodes lead equally many as far as the choices allow.
// Each element of choices has a partition's current leader, and then the nodes that may take over. Two nodes may
// differ by one partition, or by the fraction tolerance of the mean.
func LevelLeaders(choices [][]int32, tolerance float64) []int32 {
	nodes := map[int32]Node{}
	parts := make([]Partition, len(choices))
	for i, ids := range choices {
		parts[i].Nodes = ids
		for _, id := range ids {
			nodes[id] = Node{ID: id, Up: true}
		}
	}

	plan := newLeaderPlanner(newCluster(slices.Collect(maps.Values(nodes))), parts)
	plan.tolerance = tolerance
	total := func(n *node) int { return n.leaders }
	plan.repeat(func() { plan.levelLeaders(plan.parts, leaderScope{count: total, allows: (*partition).mayLead}) })

	leaders := make([]int32, len(choices))
	for i, part := range plan.parts {
		leaders[i] = part.on[0].ID
	}
	return leaders
}
