package change

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
)

// SetReplication changes a topic's replication factor. It adds or removes replicas, and leaves the others where they are
// if their nodes are usable.
type SetReplication struct {
	Topic  string
	Factor int
	// Rate is like Reassign.Rate.
	Rate int64
}

// ParseSetReplication parses the new replication factor.
func ParseSetReplication(topic, factor string) (SetReplication, error) {
	replicas, err := parseCount(factor, "replicas", 16)
	return SetReplication{Topic: topic, Factor: replicas}, err
}

// Plan implements Change.
func (s SetReplication) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	o := overview(ctx, c)
	spread := Spread{Topics: []string{s.Topic}, Factor: s.Factor}
	parts, nodes, err := spread.inputs(ctx, c, o)
	if err != nil {
		return nil, err
	}

	outcome := fmt.Sprintf("Topic %s will have a replication factor of %d.", s.Topic, s.Factor)
	assignments, err := spreadOver(parts, nodes, s.Factor, true)
	if err = cmp.Or(err, s.checkPinned(ctx, c, parts, nodes)); err != nil {
		return &Plan{Report: Report{Lines: []string{outcome}}, Refused: err}, nil
	}

	moves := Reassign{Rate: s.Rate}
	surplus := 0
	for i, a := range assignments {
		surplus += max(0, len(parts[i].Replicas)-s.Factor)
		if len(parts[i].Replicas) != s.Factor {
			moves.Partitions = append(moves.Partitions, a)
		}
	}
	if len(moves.Partitions) == 0 {
		return &Plan{Report: Report{Lines: []string{fmt.Sprintf("%s has a replication factor of %d already", s.Topic, s.Factor)}}}, nil
	}

	p, err := moves.plan(ctx, c, o)
	if err != nil {
		return nil, err
	}
	p.Lines = slices.Insert(p.Lines, 0, outcome)
	if surplus > 0 {
		p.Losses = []string{fmt.Sprintf("%s of %s will be deleted.", counted(surplus, "replica"), s.Topic)}
	}

	p.Command = []string{"reassign", "start", "--topic", s.Topic, "--replication-factor", strconv.Itoa(s.Factor)}
	if s.Rate > 0 {
		p.Command = append(p.Command, "--throttle", config.FormatBytes(s.Rate))
	}
	return p, nil
}

// checkPinned refuses to take a replica of a topic with config.ReplicasPinned off a node that is not usable now.
func (s SetReplication) checkPinned(ctx context.Context, c *client.Cluster, parts []kadm.PartitionDetail, nodes racks) error {
	var pinned bool
	err := c.DescribeEach(ctx, kmsg.ConfigResourceTypeTopic, []string{s.Topic}, func(_ string, configs client.Described) {
		pinned = strings.EqualFold(configs.From(kmsg.ConfigSourceDynamicTopicConfig)[config.ReplicasPinned], "true")
	})
	if err != nil || !pinned {
		return err
	}
	return nodes.checkHoldsAll(parts)
}

// checkHoldsAll returns an error if a pinned partition has a replica on another node.
func (nodes racks) checkHoldsAll(parts []kadm.PartitionDetail) error {
	for _, p := range parts {
		if i := slices.IndexFunc(p.Replicas, nodes.lacks); i >= 0 {
			return fmt.Errorf("%s-%d is pinned to node %d, which is down, draining, degraded or lacks a listener: try again "+
				"when the node is healthy, or choose the replicas with chronik reassign", p.Topic, p.Partition, p.Replicas[i])
		}
	}
	return nil
}
