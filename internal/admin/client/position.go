package client

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// leaderWait is how long to retry a lookup of offsets while partitions have no leader, because a
// node starts or a leader died. topicWait is how long to retry while a node does not know a topic,
// which may have been created a moment ago.
const (
	leaderWait = 5 * time.Second
	topicWait  = time.Second
)

// settled looks up offsets, and retries while some fail with a transient error. Once patience has elapsed,
// it returns the offsets with their errors.
func settled(ctx context.Context, patience time.Duration, list func() (kadm.ListedOffsets, error)) (kadm.ListedOffsets, error) {
	for began := time.Now(); ; {
		listed, err := list()
		passes, wait := false, patience
		listed.Each(func(o kadm.ListedOffset) {
			passes = passes || kerr.IsRetriable(o.Err)
			if o.Partition < 0 { // the error concerns the whole topic
				wait = min(patience, topicWait)
			}
		})
		if err != nil {
			// The metadata name a dead leader until the election.
			op, ok := errors.AsType[*net.OpError](err)
			passes = ok && op.Op == "dial" || errors.Is(err, kerr.LeaderNotAvailable) || errors.Is(err, kerr.NotLeaderForPartition)
		}
		if errors.Is(err, kerr.LeaderNotAvailable) {
			err = leaderless{err}
		}
		if !passes || time.Since(began) > wait {
			return listed, err
		}
		select {
		case <-ctx.Done():
			return nil, errors.Join(err, ctx.Err())
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// leaderless replaces the Kafka client's message for a request that it could not send to any leader.
type leaderless struct{ cause error }

func (e leaderless) Unwrap() error { return e.cause }

func (leaderless) Error() string {
	return "some partitions have no leader (LEADER_NOT_AVAILABLE): each needs a majority of its replicas, and chronik cluster status shows which are down"
}
