package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// This file checks a plan against the cluster before any of it starts. The cluster decides on each partition by itself,
// so a plan with a mistake would otherwise be executed in part.

// checkPlan returns the mistakes of a plan. It skips what the user may not describe, and leaves that to the cluster.
// If defaulted is set, the plan has one entry, whose partition the user did not name.
func checkPlan(ctx context.Context, s *session.Session, p plan, defaulted bool) error {
	var set kadm.TopicsSet
	for _, e := range p.Partitions {
		set.Add(e.Topic, e.Partition)
	}
	s.NoteMissingTopics(ctx, set.Topics()...)

	topics, err := s.Admin.ListTopicsWithInternal(ctx, set.Topics()...)
	if err != nil && !errors.Is(err, kerr.TopicAuthorizationFailed) {
		return err
	}
	if t := topics[p.Partitions[0].Topic]; defaulted && len(t.Partitions) > 1 {
		return fmt.Errorf("%s has %d partitions: name one with --partition, or move all with chronik reassign plan",
			t.Topic, len(t.Partitions))
	}

	if err := planMistakes(p, topics, diagnose.AllNodeIDs(ctx, s.Cluster)); err != nil {
		return fmt.Errorf("nothing was started: %w", err)
	}
	return nil
}

// planMistakes returns an error for each entry that names an unknown topic, partition or node. nodes is nil if the
// cluster's nodes are not known.
func planMistakes(p plan, topics kadm.TopicDetails, nodes []int32) error {
	var mistakes []error
	for _, e := range p.Partitions {
		topic, described := topics[e.Topic]
		now, exists := topic.Partitions[e.Partition]
		if errors.Is(topic.Err, kerr.UnknownTopicOrPartition) || described && topic.Err == nil && !exists {
			mistakes = append(mistakes, fmt.Errorf("%s-%d: %w", e.Topic, e.Partition, kerr.UnknownTopicOrPartition))
			continue
		}

		for _, id := range e.Replicas {
			if nodes != nil && !slices.Contains(nodes, id) && !slices.Contains(now.Replicas, id) {
				mistakes = append(mistakes, fmt.Errorf("%s-%d: the cluster has no node %d (chronik cluster status)", e.Topic, e.Partition, id))
			}
		}
	}
	return errors.Join(mistakes...)
}

// withStarted adds to an error of Cluster.Reassign how many of the requested partitions have started to move.
func withStarted(err error, requested int) error {
	each, ok := err.(interface{ Unwrap() []error })
	if !ok || len(each.Unwrap()) >= requested {
		return err
	}
	return fmt.Errorf("%w\nthe plan's other %d partitions are moving: see chronik reassign status", err, requested-len(each.Unwrap()))
}
