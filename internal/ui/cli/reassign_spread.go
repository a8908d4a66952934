package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/cluster/placement"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// spreadRules says what a plan does to each partition.
type spreadRules struct {
	replication int  // the new replication factor; below 1, each partition keeps its own
	pinned      bool // replicas are only added or removed, and not moved for balance
}

// isPinned reports whether a topic has config.ReplicasPinned.
func isPinned(ctx context.Context, s *session.Session, topic string) (bool, error) {
	var value string
	err := s.DescribeEach(ctx, kmsg.ConfigResourceTypeTopic, []string{topic}, func(_ string, configs client.Described) {
		value = configs.From(kmsg.ConfigSourceDynamicTopicConfig)[config.ReplicasPinned]
	})
	return strings.EqualFold(value, "true"), err
}

// spreadOverRacks is spread with the racks of the cluster's nodes.
func spreadOverRacks(ctx context.Context, s *session.Session, parts []kadm.PartitionDetail, nodes []int32, rules spreadRules) (plan, error) {
	known, err := diagnose.Nodes(ctx, s.Cluster)
	if err != nil {
		return plan{}, err
	}

	racks := map[int32]string{}
	for _, n := range known {
		racks[n.ID] = n.Rack
	}
	return spread(parts, nodes, racks, rules)
}

// spread plans an even distribution of replicas and preferred leaders over nodes. Racks count only if all nodes are in
// the map, because the unknown ones would form a rack.
func spread(parts []kadm.PartitionDetail, nodes []int32, racks map[int32]string, rules spreadRules) (plan, error) {
	for _, id := range nodes {
		if _, known := racks[id]; !known {
			racks = nil
		}
	}

	var state placement.State
	for _, id := range slices.Compact(slices.Sorted(slices.Values(nodes))) {
		state.Nodes = append(state.Nodes, placement.Node{ID: id, Rack: racks[id], Up: true})
	}

	replication := max(0, rules.replication)
	for _, p := range parts {
		missing := slices.IndexFunc(p.Replicas, func(id int32) bool { return !slices.Contains(nodes, id) })
		if rules.pinned && missing >= 0 {
			return plan{}, fmt.Errorf("%s-%d is pinned to node %d, which is down, degraded or lacks a listener: try again "+
				"when the node is healthy, or choose the replicas with chronik reassign", p.Topic, p.Partition, p.Replicas[missing])
		}

		if n := cmp.Or(replication, len(p.Replicas)); n > len(state.Nodes) {
			return plan{}, fmt.Errorf("%s-%d: %d replicas need as many nodes, and there are %d: name more nodes "+
				"(--to), or a lower --replication-factor", p.Topic, p.Partition, n, len(state.Nodes))
		}
		state.Partitions = append(state.Partitions, placement.Partition{
			Topic: p.Topic, Index: p.Partition, Nodes: p.Replicas, Pinned: rules.pinned,
		})
	}

	out := plan{Version: 1, Partitions: []planElement{}}
	for i, replicas := range placement.Spread(state, replication) {
		out.Partitions = append(out.Partitions, planElement{Topic: parts[i].Topic, Partition: parts[i].Partition, Replicas: replicas})
	}
	return out, nil
}
