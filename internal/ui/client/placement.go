package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/placement"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// PlannedMove is a move that would be made.
type PlannedMove struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	From      []int32 `json:"from"`
	To        []int32 `json:"to"`
	Bytes     int64   `json:"bytes"`
	Why       string  `json:"why"`
}

// Reassign starts or cancels moves.
func (s *Cluster) Reassign(ctx context.Context, req kadm.AlterPartitionAssignmentsReq) error {
	all, err := s.Admin.AlterPartitionAssignments(ctx, req)
	if err != nil {
		return err
	}
	var errs []error
	for _, r := range all.Sorted() {
		if r.Err != nil {
			errs = append(errs, fmt.Errorf("%s-%d: %w", r.Topic, r.Partition, Refusal(r.Err, r.ErrMessage)))
		}
	}
	return errors.Join(errs...)
}

// Move is a partition that is moving.
type Move struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Replicas  []int32 `json:"replicas"`
	Adding    []int32 `json:"adding"`
	Removing  []int32 `json:"removing"`
	// Copied is how much the new replicas have, and Bytes how much they will have; -1: unknown.
	Copied int64 `json:"copied_bytes"`
	Bytes  int64 `json:"bytes"`
}

// Moving returns the partitions in set that are moving, or all that are if set is nil.
func (s *Cluster) Moving(ctx context.Context, set kadm.TopicsSet) ([]Move, error) {
	return s.listMoves(ctx, kmsg.NewPtrListPartitionReassignmentsRequest(), set)
}

// Targets returns the replicas that the partitions in set have once their reassignments finish, even in
// single-endpoint mode. Kafka and nodes of an earlier release answer for moving partitions only.
func (s *Cluster) Targets(ctx context.Context, set kadm.TopicsSet) (map[record.TopicPartition][]int32, error) {
	req := kmsg.NewPtrListPartitionReassignmentsRequest()
	req.UnknownTags.Set(adminapi.AllPartitionsTag, nil)
	moves, err := s.listMoves(ctx, req, set)
	targets := map[record.TopicPartition][]int32{}
	for _, m := range moves {
		leaves := func(id int32) bool { return slices.Contains(m.Removing, id) }
		targets[record.TopicPartition{Topic: m.Topic, Partition: m.Partition}] = slices.DeleteFunc(m.Replicas, leaves)
	}
	return targets, err
}

func (s *Cluster) listMoves(ctx context.Context, req *kmsg.ListPartitionReassignmentsRequest, set kadm.TopicsSet) ([]Move, error) {
	req.TimeoutMillis = int32(s.Timeout / time.Millisecond)
	for _, t := range set.Sorted() { // a request without topics asks for all
		r := kmsg.NewListPartitionReassignmentsRequestTopic()
		r.Topic = t.Topic
		r.Partitions = t.Partitions
		req.Topics = append(req.Topics, r)
	}
	resp, err := req.RequestWith(ctx, s.Client)
	if err == nil {
		err = ResponseError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return nil, err
	}
	rows := []Move{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			rows = append(rows, Move{t.Topic, p.Partition, orEmpty(p.Replicas), orEmpty(p.AddingReplicas), orEmpty(p.RemovingReplicas), -1, -1})
		}
	}
	slices.SortFunc(rows, func(a, b Move) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return rows, nil
}

// Measure adds the progress to rows, as far as brokers answer.
func (s *Cluster) Measure(ctx context.Context, rows []Move) {
	var set kadm.TopicsSet
	for _, r := range rows {
		set.Add(r.Topic, r.Partition)
	}
	dirs, err := s.Admin.DescribeAllLogDirs(ctx, set)
	if err != nil && len(dirs) == 0 {
		return
	}
	for i := range rows {
		r := &rows[i]
		var copied, whole int64
		dirs.Each(func(d kadm.DescribedLogDir) {
			d.Topics.Each(func(p kadm.DescribedLogDirPartition) {
				switch {
				case p.Topic != r.Topic || p.Partition != r.Partition:
				case slices.Contains(r.Adding, p.Broker):
					copied += p.Size
				default:
					whole = max(whole, p.Size)
				}
			})
		})
		// Replicas with the same records can differ a little in size, because of compaction,
		// retention and different segment boundaries.
		r.Bytes = whole * int64(len(r.Adding))
		r.Copied = min(copied, r.Bytes)
	}
}

// Progress says how much of the new replicas has been copied.
func (r Move) Progress() string {
	switch {
	case r.Bytes < 0:
		return "-"
	case r.Bytes == 0:
		return "100%"
	}
	return fmt.Sprintf("%d%% of %s", r.Copied*100/r.Bytes, Size(r.Bytes))
}

// Stoppable returns the reason why a node, or any node if node is -1, should not be stopped now. remarks lists problems
// that waiting does not solve. If the node looks safe to stop but hidden topics could change that, the error is
// ErrPartial.
func (o *Overview) Stoppable(node int32) (reason string, remarks []string, err error) {
	if node >= 0 && o.node(node) == nil && !o.ProxyMode() {
		return "", nil, fmt.Errorf("the cluster has no node %d", node)
	}
	var leaderless, lacking, few Named
	for i := range o.topics {
		t := &o.topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			if p.Leader < 0 {
				leaderless = append(leaderless, PartitionName(*t.Topic, p.Partition))
			}
			if node >= 0 && !slices.Contains(p.Replicas, node) {
				continue
			}
			missing := o.missing(t, p)
			if slices.Equal(missing, []int32{node}) {
				continue // nothing depends on the node
			}
			if len(missing) > 0 {
				lacking = append(lacking, PartitionName(*t.Topic, p.Partition))
			} else if len(p.Replicas) < 3 {
				few = append(few, PartitionName(*t.Topic, p.Partition))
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
	switch {
	case len(leaderless) > 0:
		return fmt.Sprintf("%s no leader: %s", leaderless.counted("partition has", "partitions have"), leaderless), nil, nil
	case len(lacking) > 0:
		return fmt.Sprintf("%s a replica: %s", lacking.counted("partition lacks", "partitions lack"), lacking), nil, nil
	case slices.Contains(o.quorum, removedNode):
		return removedVoter, nil, nil
	case len(o.lagging) > 0 && !slices.Equal(o.lagging, []int32{node}):
		return fmt.Sprintf("nodes %s lag behind the metadata log", List(o.lagging)), nil, nil
	case o.Partial:
		return "", nil, ErrPartial
	case len(o.silent) > 0 && !slices.Equal(o.silent, []int32{node}):
		return fmt.Sprintf("nodes %s do not report their log directories", List(o.silent)), nil, nil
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
		return fmt.Sprintf("%s being repaired from the only intact replica: %s", last.counted("partition is", "partitions are"), last), nil, nil
	}

	reason, remarks = o.keysAgainstStopping(node)
	if reason != "" {
		return reason, nil, nil
	}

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
			"nodes is down: %s", few.counted("partition has", "partitions have"), few))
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

// BalanceState describes the cluster to package placement, as the controller does. Traffic is not known here.
func (o *Overview) BalanceState() placement.State {
	var s placement.State
	for _, n := range o.nodes {
		s.Nodes = append(s.Nodes, placement.Node{ID: n.ID, Rack: n.Rack, Up: n.Up, Leaving: n.Draining,
			Avoided: o.Avoids(n.ID), DiskSize: n.DiskSize, DiskFree: n.DiskFree})
	}
	moves := map[record.TopicPartition]Move{}
	for _, m := range o.Moving {
		moves[record.TopicPartition{Topic: m.Topic, Partition: m.Partition}] = m
	}
	moving := map[record.TopicPartition]placement.Partition{}
	for i := range o.topics {
		t := &o.topics[i]
		for _, p := range t.Partitions {
			of := record.TopicPartition{Topic: *t.Topic, Partition: p.Partition}
			_, changing := o.changing[of]
			part := placement.Partition{Topic: *t.Topic, Index: p.Partition, Nodes: p.Replicas, Changing: changing, Shrinks: t.IsInternal, Bytes: o.bytes[of]}
			if m, ok := moves[of]; ok {
				leaves := func(id int32) bool { return slices.Contains(m.Removing, id) }
				part.Nodes = slices.DeleteFunc(slices.Clone(m.Replicas), leaves)
				part.Gaining = m.Adding
				part.Losing = m.Removing
				moving[of] = part
			}
			s.Partitions = append(s.Partitions, part)
		}
	}
	o.completeState(&s)
	for i := range s.Nodes {
		o.countMoves(&s, &s.Nodes[i], moving)
	}
	return s
}

// countMoves adds the bytes that moving partitions bring to a node, and take from it.
func (o *Overview) countMoves(s *placement.State, n *placement.Node, moving map[record.TopicPartition]placement.Partition) {
	for _, part := range moving {
		if slices.Contains(part.Gaining, n.ID) {
			n.Incoming += part.Bytes
		}
	}
	for _, t := range o.held[n.ID] {
		for _, p := range t.Partitions {
			switch part := moving[record.TopicPartition{Topic: t.Topic, Partition: p.Partition}]; {
			case slices.Contains(part.Gaining, n.ID):
				n.Incoming -= p.Size
			case slices.Contains(part.Losing, n.ID) && !s.Waits(&part):
				n.Outgoing += p.Size
			}
		}
	}
}
