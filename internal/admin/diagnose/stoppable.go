package diagnose

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Stoppable returns the reason why a node, or any node if node is -1, should not be stopped now. remarks lists problems
// that waiting does not solve. If the node looks safe to stop but hidden topics could change that, the error is
// ErrPartial.
func (o *Overview) Stoppable(node int32) (reason string, remarks []string, err error) {
	if node >= 0 && o.node(node) == nil && !o.ProxyMode() {
		return "", nil, fmt.Errorf("the cluster has no node %d", node)
	}
	var leaderless, lacking, few client.Named
	for i := range o.topics {
		t := &o.topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			if p.Leader < 0 {
				leaderless = append(leaderless, client.PartitionName(*t.Topic, p.Partition))
			}
			if node >= 0 && !slices.Contains(p.Replicas, node) {
				continue
			}
			missing := o.missing(t, p)
			if slices.Equal(missing, []int32{node}) {
				continue // nothing depends on the node
			}
			if len(missing) > 0 {
				lacking = append(lacking, client.PartitionName(*t.Topic, p.Partition))
			} else if len(p.Replicas) < 3 {
				few = append(few, client.PartitionName(*t.Topic, p.Partition))
			}
		}
	}
	for _, n := range o.nodes {
		if !n.Up && n.ID != node {
			return fmt.Sprintf("node %d can't be reached", n.ID), nil, nil
		}
		// If no node is given, the caller may be a startup probe, which must not wait for a degraded node.
		if node >= 0 && n.ID != node && n.Degraded != nil && n.Degraded.ProbationMillis == 0 {
			return fmt.Sprintf("node %d is degraded", n.ID), nil, nil
		}
	}

	reason, expiries := o.expiriesAgainstStopping(node)
	if reason != "" {
		return reason, nil, nil
	}

	switch {
	case len(leaderless) > 0:
		return fmt.Sprintf("%s no leader: %s", leaderless.Counted("partition has", "partitions have"), leaderless), nil, nil
	case len(lacking) > 0:
		return fmt.Sprintf("%s a replica: %s", lacking.Counted("partition lacks", "partitions lack"), lacking), nil, nil
	case slices.Contains(o.quorum, removedNode):
		return removedVoter, nil, nil
	case len(o.lagging) > 0 && !slices.Equal(o.lagging, []int32{node}):
		return fmt.Sprintf("nodes %s lag behind the metadata log", client.List(o.lagging)), nil, nil
	case o.Partial:
		return "", nil, ErrPartial
	case len(o.silent) > 0 && !slices.Equal(o.silent, []int32{node}):
		return fmt.Sprintf("nodes %s do not report their log directories", client.List(o.silent)), nil, nil
	}
	if o.ProxyMode() {
		return "", nil, ErrProxyMode
	}
	if o.headless && (node < 0 || o.node(node).Up) {
		return "the cluster's metadata has no leader", nil, nil
	}
	if c := o.census(node); len(c.growing) > 0 {
		return c.growth(), nil, nil
	}
	if last := o.lastIntact(node); len(last) > 0 {
		return fmt.Sprintf("%s being repaired from the only intact replica: %s", last.Counted("partition is", "partitions are"), last), nil, nil
	}

	reason, remarks = o.keysAgainstStopping(node)
	if reason != "" {
		return reason, nil, nil
	}

	remarks = append(remarks, expiries...)
	for _, s := range o.health.Degraded {
		if node < 0 && s.ProbationMillis == 0 {
			remarks = append(remarks, fmt.Sprintf("node %d is degraded: if you stop another node, clients depend on it again", s.Node))
		}
	}
	if what := o.damage(); what != "" {
		remarks = append(remarks, what)
	}
	if len(few) > 0 {
		remarks = append(remarks, fmt.Sprintf("%s fewer than three replicas, and can't be written while one of their "+
			"nodes is down: %s", few.Counted("partition has", "partitions have"), few))
	}
	if n := len(o.quorum); n > 0 && n < 3 && (node < 0 || slices.Contains(o.quorum, node)) {
		remarks = append(remarks, fmt.Sprintf("the metadata quorum has %d voters: nothing can be created or changed "+
			"while one of them is down", n))
	}
	return "", remarks, nil
}

// NeedsVote says whether the metadata may have no majority once a running node stops.
func (o *Overview) NeedsVote(node int32) bool {
	n := o.node(node)
	others := 0
	for _, m := range o.nodes {
		if m != n && m.Up && m.Votes {
			others++
		}
	}
	return n != nil && n.Up && (o.headless || n.Votes && others <= len(o.quorum)/2)
}

// missing returns the nodes whose replica of a partition should be in sync and is not.
func (o *Overview) missing(t *kmsg.MetadataResponseTopic, p *kmsg.MetadataResponseTopicPartition) (out []int32) {
	for _, id := range p.Replicas {
		if !slices.Contains(p.ISR, id) && !slices.Contains(o.changing[record.TopicPartition{Topic: *t.Topic, Partition: p.Partition}], id) {
			out = append(out, id)
		}
	}
	return out
}
