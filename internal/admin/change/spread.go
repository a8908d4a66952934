package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/cluster/placement"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Spread chooses replicas that spread topics evenly over racks and nodes. It changes nothing.
type Spread struct {
	Topics []string
	// Nodes is empty for all nodes that can take replicas.
	Nodes []int32
	// Factor is the new replication factor. With 0, each partition keeps its own.
	Factor int
}

// Assignments returns the replicas for each partition. As few of them as possible are new.
func (s Spread) Assignments(ctx context.Context, c *client.Cluster) ([]Assignment, error) {
	parts, nodes, err := s.inputs(ctx, c, overview(ctx, c))
	if err != nil {
		return nil, err
	}
	return spreadOver(parts, nodes, s.Factor, false)
}

// racks has the rack of each node that may hold replicas.
type racks map[int32]string

func (nodes racks) lacks(id int32) bool {
	_, has := nodes[id]
	return !has
}

// inputs returns the partitions with the targets of their reassignments, and the nodes to use. o may be nil.
func (s Spread) inputs(ctx context.Context, c *client.Cluster, o *diagnose.Overview) ([]kadm.PartitionDetail, racks, error) {
	parts, err := s.partitions(ctx, c)
	if err != nil {
		return nil, nil, err
	}

	if len(s.Nodes) > 0 {
		nodes, err := s.namedNodes(ctx, c)
		return parts, nodes, err
	}

	needed := s.Factor
	for _, p := range parts {
		needed = max(needed, cmp.Or(s.Factor, len(p.Replicas)))
	}
	nodes, err := usableNodes(ctx, c, o, needed)
	return parts, nodes, err
}

func (s Spread) partitions(ctx context.Context, c *client.Cluster) (parts []kadm.PartitionDetail, err error) {
	topics, err := freshTopics(ctx, c, s.Topics)
	if err != nil {
		return nil, err
	}
	for _, t := range topics.Sorted() {
		if t.Err != nil {
			return nil, fmt.Errorf("%s: %w", t.Topic, t.Err)
		}
		parts = append(parts, t.Partitions.Sorted()...)
	}

	targets, err := c.Targets(ctx, topics.TopicsSet())
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		c.Note("you may not describe the cluster, so the plan may miss reassignments in progress, and the nodes behind " +
			"a single endpoint: give --to and --replication-factor to be sure")
		return parts, nil
	}
	for i, p := range parts {
		if target, ok := targets[record.TopicPartition{Topic: p.Topic, Partition: p.Partition}]; ok {
			parts[i].Replicas = target
		}
	}
	return parts, err
}

// namedNodes returns Spread.Nodes. Racks count only if all of them are known, because the unknown ones would form a rack.
func (s Spread) namedNodes(ctx context.Context, c *client.Cluster) (racks, error) {
	listed, err := diagnose.Nodes(ctx, c)
	known := racks{}
	for _, n := range listed {
		known[n.ID] = n.Rack
	}
	if slices.ContainsFunc(s.Nodes, known.lacks) {
		known = nil
	}

	nodes := racks{}
	for _, id := range s.Nodes {
		nodes[id] = known[id]
	}
	return nodes, err
}

// usableNodes returns the nodes that clients are sent to, without the draining ones. It also leaves out those that lack
// a listener of the others, unless fewer than needed would remain. o may be nil.
func usableNodes(ctx context.Context, c *client.Cluster, o *diagnose.Overview, needed int) (racks, error) {
	brokers, err := c.Admin.ListBrokers(ctx)
	if err != nil {
		return nil, err
	}
	if o == nil {
		if err := diagnose.RefuseProxyMode(ctx, c); err != nil && !client.Denied(err) {
			return nil, fmt.Errorf("give the nodes (chronik reassign plan --to), because %w", err)
		}
		o = &diagnose.Overview{}
		if err := diagnose.ListNodes(ctx, c, o); err != nil {
			return nil, err
		}
	}

	nodes := racks{}
	for _, b := range brokers {
		if !o.Draining(b.NodeID) {
			nodes[b.NodeID] = *cmp.Or(b.Rack, new(""))
		}
	}

	preferred := maps.Clone(nodes)
	maps.DeleteFunc(preferred, func(id int32, _ string) bool { return o.Avoids(id) })
	if len(preferred) == len(nodes) || len(preferred) < needed {
		return nodes, nil
	}
	c.Note("the plan uses only nodes " + client.List(slices.Sorted(maps.Keys(preferred))) +
		", because the others lack a listener (chronik cluster status)")
	return preferred, nil
}

// spreadOver distributes replicas and preferred leaders evenly over nodes. With stay, it moves no replica for balance.
func spreadOver(parts []kadm.PartitionDetail, nodes racks, factor int, stay bool) ([]Assignment, error) {
	var state placement.State
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		state.Nodes = append(state.Nodes, placement.Node{ID: id, Rack: nodes[id], Up: true})
	}

	for _, p := range parts {
		if n := cmp.Or(factor, len(p.Replicas)); n > len(nodes) {
			return nil, fmt.Errorf("%s-%d: %d replicas need as many nodes, and there are %d: use more nodes, or a lower "+
				"replication factor", p.Topic, p.Partition, n, len(nodes))
		}
		state.Partitions = append(state.Partitions, placement.Partition{Topic: p.Topic, Index: p.Partition, Nodes: p.Replicas, Pinned: stay})
	}

	assignments := []Assignment{}
	for i, replicas := range placement.Spread(state, factor) {
		assignments = append(assignments, Assignment{parts[i].Topic, parts[i].Partition, replicas})
	}
	return assignments, nil
}
