package upgrade

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/testenv"
)

// TestAThrottleHoldsUntilItsReplicaIsNeeded starts a node that is far behind and may receive
// nothing. Then the other follower dies. Beside a leader of 0.3.0 the operator must lift the
// throttle.
func TestAThrottleHoldsUntilItsReplicaIsNeeded(t *testing.T) {
	needsRolling(t)
	if testenv.Duration(0) == 0 {
		t.Skip("only the long form has this")
	}
	t.Run("old leader", func(t *testing.T) { throttledFollower(t, older) })
	t.Run("new leader", func(t *testing.T) { throttledFollower(t, newer) })
}

func throttledFollower(t *testing.T, others *build) {
	c := startCluster(t, others)
	c.create(bulkTopic, 1, "segment.bytes=8388608", "follower.replication.throttled.replicas=*")
	leader, other, away := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	c.within("setting the throttle", func(ctx context.Context) error {
		rate := []kadm.AlterConfig{{Name: "follower.replication.throttled.rate", Value: kadm.StringPtr("0")}}
		got, err := c.admin.AlterBrokerConfigs(ctx, rate, int32(away.ID))
		if err != nil {
			return err
		}
		return got[0].Err
	})
	c.stop(away, false)
	if err := (&round{cluster: c}).bulk(); err != nil {
		t.Fatal(err)
	}
	mark := away.LogSize()
	c.start(away, newer)
	c.eventually("the throttle holds the follower back", func(ctx context.Context) error {
		m, err := away.Metrics(ctx)
		if m[`chronik_replication_throttled_wait_seconds_total{side="follower"}`] < 4 {
			return errors.Join(errors.New("it has not waited for long"), err)
		}
		topics, err := c.admin.ListTopics(ctx, bulkTopic)
		if int(topics[bulkTopic].Partitions[0].Leader) == other.ID {
			leader, other = other, leader
		}
		return err
	})
	if away.CountLogged(mark, `"snapshot staged","topic":"`+bulkTopic+`"`) > 0 {
		t.Fatal("the follower has caught up in spite of its throttle")
	}
	c.stop(other, true)
	c.within("writing with the follower", func(ctx context.Context) error {
		return c.client.ProduceSync(ctx, &kgo.Record{Topic: bulkTopic}).FirstErr()
	})
}
