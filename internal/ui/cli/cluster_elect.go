package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func clusterElect(o *session.Options) *cobra.Command {
	return &cobra.Command{Use: "elect [TOPIC...]", Short: "Run a preferred or unclean leader election",
		Long: "Transfer each partition's leadership to its preferred leader, which is its first replica. If no topics " +
			"are given, the election covers all partitions.",
		RunE: func(cmd *cobra.Command, topics []string) error {
			// Thousands of elections take longer than one request may, so the failed ones are repeated while any succeed.
			var e preferredElection
			for {
				before := e.moved
				if err := o.Run(e.request)(cmd, topics); err != nil {
					return err
				}

				if len(e.failures) == 0 || e.moved == before {
					fmt.Fprintf(cmd.ErrOrStderr(), "%d leaderships moved\n", e.moved)
					return errors.Join(e.failures...)
				}
			}
		}}
}

// preferredElection is the progress of an election over several requests.
type preferredElection struct {
	moved int

	// failed has the partitions that the last request did not move, and failures their errors.
	failed   kadm.TopicsSet
	failures []error
}

// request asks for the failed partitions again, or at first for those of the topics.
func (e *preferredElection) request(ctx context.Context, s *session.Session, topics []string) (err error) {
	partitions := e.failed
	repeated := len(partitions) > 0
	if !repeated {
		if partitions, err = partitionsToElect(ctx, s, topics); err != nil {
			return err
		}
	}

	results, err := s.Admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, partitions)
	if err != nil {
		return err
	}

	e.failed, e.failures = nil, nil
	for topic, ofTopic := range results {
		for partition, r := range ofTopic {
			notNeeded := errors.Is(r.Err, kerr.ElectionNotNeeded)
			switch {
			case r.Err == nil, notNeeded && repeated: // A transfer may end after its request.
				e.moved++
			case !notNeeded:
				e.failed.Add(topic, partition)
				e.failures = append(e.failures, fmt.Errorf("%s-%d: %w", topic, partition, client.Refusal(r.Err, r.ErrMessage)))
			}
		}
	}
	return nil
}

// partitionsToElect returns the partitions of some topics. Without topics it returns nil, which stands for all.
func partitionsToElect(ctx context.Context, s *session.Session, names []string) (kadm.TopicsSet, error) {
	if len(names) == 0 {
		return nil, nil
	}

	topics, err := s.Admin.ListTopicsWithInternal(ctx, names...)
	if err != nil {
		return nil, err
	}
	for _, t := range topics.Sorted() {
		if t.Err != nil {
			return nil, fmt.Errorf("%s: %w", t.Topic, t.Err)
		}
	}
	return topics.TopicsSet(), nil
}
