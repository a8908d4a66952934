package controller

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/placement"
)

// A cluster that was bootstrapped from one node must not depend on that node forever. As others join, the
// leader makes them metadata voters and gives them replicas of the internal topics. A voter that stays
// unreachable is replaced by a non-voter, and the voters are kept spread over the racks (voters.go). The
// users' topics may be large, so the balancer gives them their replicas (provisionalMoves).

// Voters returns how many of a new cluster's nodes vote on the metadata: enough to survive failures,
// and few enough for fast commits.
func Voters(nodes int) int {
	switch {
	case nodes >= 5:
		return 5
	case nodes == 4:
		return 3 // four voters survive no more failures than three
	}
	return nodes
}

// growth is the leader's state between two calls of Grow, which alone uses it.
type growth struct {
	away map[int32]time.Time // when each node became unreachable
}

// Grow takes the next step in spreading metadata voters and internal topics over the nodes, if this node leads. It is
// to be called every few seconds, by one goroutine. factors says how many replicas the partitions of internal topics
// should have; there is at most one on each node. Grow also gives these topics a cleanup.policy if they have none,
// and restores the replication factor of recovered partitions.
func (c *Controller) Grow(ctx context.Context, factors map[string]int) error {
	if !c.status().Ready || c.cfg.Live == nil {
		c.growth.away = nil // Another leader may see these nodes before this node leads again.
		return nil
	}

	topics := slices.Sorted(maps.Keys(factors))
	c.restoreCleanupPolicies(ctx, topics)

	// A node that is drained gets nothing new.
	img := c.machine.Image()
	usable := slices.DeleteFunc(slices.Clone(c.cfg.Live()), func(id int32) bool { return Drains(img.BrokerConfigs[id]) })

	// A change of the voters is the whole step. If it is rejected, it does not hold up the topics.
	var votersErr error
	if nodes := c.nextVoters(ctx, img); nodes != nil {
		what := &controllerpb.Ask_SetVoters{SetVoters: &controllerpb.SetVoters{Nodes: nodes}}
		ans, err := c.decideOwn(ctx, img, &controllerpb.Ask{What: what})
		if err != nil {
			return err
		}
		votersErr = fromProto(ans.Items[0].Error)
		if votersErr == nil {
			return nil
		}
	}

	for _, topic := range topics {
		moves := c.moreReplicas(img, topic, min(factors[topic], len(usable)))
		for _, r := range c.reassignOwn(ctx, img, moves) {
			if r.Err != nil {
				return fmt.Errorf("more replicas for %s: %w", topic, r.Err)
			}
		}
	}
	return cmp.Or(c.restoreReplicationFactors(ctx, len(usable)), votersErr)
}

// restoreCleanupPolicies turns compaction on for internal topics without a cleanup.policy, which earlier releases
// allowed. It sends an empty config change, to which configUpdate adds the policy, so that it never overwrites a policy
// that an operator sets at the same time. A change that fails is tried again with the next call.
func (c *Controller) restoreCleanupPolicies(ctx context.Context, topics []string) {
	for _, name := range topics {
		t := c.machine.Image().Topics.At(name)
		if t == nil {
			continue
		}
		if _, named := t.Configs["cleanup.policy"]; named {
			continue
		}

		emptyChange := ConfigChange{Resource: Resource{Type: ResourceTopic, Name: name}}
		results := c.AlterConfigs(ctx, []ConfigChange{emptyChange}, false)
		if results[0].Err == nil {
			c.log.Warn("an internal topic had no cleanup.policy, and is compacted from now on", "topic", name)
		}
	}
}

// moreReplicas returns the reassignments that give each partition of a topic want replicas, as far as there are nodes
// for them. Existing replicas stay where they are.
func (c *Controller) moreReplicas(img *metadata.Image, topic string, want int) (moves []Reassignment) {
	t := img.Topics.At(topic)
	if t == nil {
		return nil
	}

	var places *placer // It is created on first use, because most calls find nothing to do.
	for _, p := range t.Partitions {
		if p.Change != nil || len(p.Replicas) >= want {
			continue
		}
		if places == nil {
			places = newRound(c, img).placer()
		}
		if nodes := places.Extend(p.Nodes(), want, int(p.Index)); len(nodes) > len(p.Replicas) {
			moves = append(moves, Reassignment{Topic: topic, Partition: p.Index, Nodes: nodes})
		}
	}
	return moves
}

// grownCluster is the number of nodes from which provisional partitions get more replicas. Two replicas would only make
// a partition depend on both nodes.
const grownCluster = 3

// provisionalMoves returns up to most moves that give provisional partitions the default replication factor. It waits
// while a node is down or leaving, because an operator may be in the middle of a change.
func (c *Controller) provisionalMoves(img *metadata.Image, s *placement.State, most int) (moves []placement.Move) {
	_, factor := c.cfg.Defaults()
	unsteady := func(n placement.Node) bool { return !n.Up || n.Leaving }
	if len(s.Nodes) < max(grownCluster, int(factor)) || slices.ContainsFunc(s.Nodes, unsteady) {
		return nil
	}

	room := map[int32]int64{}
	slots := map[int32]int{}
	for _, n := range s.Nodes {
		room[n.ID] = roomOf(n)
		slots[n.ID] = min(cmp.Or(n.ReplicaCapacity, math.MaxInt), cmp.Or(n.MostReplicas, math.MaxInt))
	}
	for _, p := range s.Partitions {
		for _, id := range p.Nodes {
			slots[id]--
		}
	}

	var places *placer // It is created on first use, because most calls find nothing to do.
	for _, p := range s.Partitions {
		if len(moves) == most {
			break
		}
		stored := img.Topics.At(p.Topic).Partitions[p.Index]
		if !stored.Provisional || stored.Recovery.Unsettled() || p.Changing || p.Pinned || p.Unreported {
			continue
		}
		if places == nil {
			places = newRound(c, img).placer()
		}

		nodes := places.Extend(p.Nodes, int(factor), int(p.Index))
		added := nodes[len(p.Nodes):]
		full := func(id int32) bool { return room[id] < p.Bytes || slots[id] <= 0 }
		if len(added) == 0 || slices.ContainsFunc(added, full) {
			continue
		}
		for _, id := range added {
			room[id] -= p.Bytes
			slots[id]--
		}
		moves = append(moves, placement.Move{
			Topic: p.Topic, Index: p.Index, Nodes: nodes, Goal: placement.Grow, Why: "the cluster has grown", Copies: true,
		})
	}
	return moves
}

// roomOf returns how many more bytes a node's disk takes before the balancer would call it full.
func roomOf(n placement.Node) int64 {
	if n.DiskSize == 0 {
		return math.MaxInt64
	}
	keepFree := max(n.DiskSize/100*(100-placement.FullMark), n.DiskReserve)
	return n.DiskFree - n.Incoming - keepFree
}
