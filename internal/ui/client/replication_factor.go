package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/base/clock"
)

// joinTime is how long AwaitReplicas waits for brokers that the cluster does not know. Their containers may have been
// started together with this program's.
const joinTime = 5 * time.Second

// CreateRefusal is Refusal for a topic that was not created. It adds what to do about the replication factor.
func CreateRefusal(err error, message string) error {
	err = Refusal(err, message)
	if errors.Is(err, kerr.InvalidReplicationFactor) {
		return fmt.Errorf("%w: start enough nodes, or choose a --replication-factor that fits the cluster", err)
	}
	return err
}

// AwaitReplicas waits until the cluster has enough brokers for a new topic, and tells progress why it waits. It waits until
// ctx ends only if the cluster has enough members, of which some are down. The error says that brokers are lacking; all
// other errors are left to the request that creates the topic.
func (s *Cluster) AwaitReplicas(ctx context.Context, topic string, replicas int16, progress io.Writer) error {
	if replicas <= 1 {
		return nil
	}
	var refusal error
	for began := time.Now(); ; {
		// The cluster decides, because a client sees only one broker in single-endpoint mode.
		results, _ := s.Admin.ValidateCreateTopics(ctx, 1, replicas, nil, topic)
		result := results[topic]
		switch {
		case ctx.Err() != nil:
			return refusal
		case !errors.Is(result.Err, kerr.InvalidReplicationFactor):
			return nil
		case refusal == nil:
			fmt.Fprintf(progress, "waiting for more brokers (%s)\n", result.ErrMessage)
		}
		refusal = CreateRefusal(result.Err, result.ErrMessage)
		if time.Since(began) >= joinTime {
			if members, err := s.Nodes(ctx); err == nil && len(members) < int(replicas) {
				return refusal
			}
		}
		if clock.Sleep(ctx, clock.System{}, 200*time.Millisecond) != nil {
			return refusal
		}
	}
}
