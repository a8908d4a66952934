package change

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

// The throttle of a single reassignment consists of Kafka's own configs (KIP-73): two rates on each broker, and on each
// topic the lists of replicas that they apply to. So kafka-reassign-partitions can remove such a throttle, and the
// other way round.

const (
	leaderReplicas   = "leader.replication.throttled.replicas"
	followerReplicas = "follower.replication.throttled.replicas"
)

// addListedRate adds both of Kafka's rates for each node that is up.
func (edits brokerEdits) addListedRate(ctx context.Context, c *client.Cluster, rate int64) error {
	brokers, err := c.Admin.ListBrokers(ctx)
	for _, id := range brokers.NodeIDs() {
		node := fmt.Sprint(id)
		edits[node] = append(edits[node], setRate(config.LeaderThrottledRate, rate), setRate(config.FollowerThrottledRate, rate))
	}
	return err
}

// throttleListed sets Kafka's throttle for some reassignments, and for those that are in progress.
func throttleListed(ctx context.Context, c *client.Cluster, moves []client.Move, rate int64, dry bool) error {
	running, err := c.Moving(ctx, nil)
	if err != nil {
		return err
	}

	senders := map[string][]string{}
	receivers := map[string][]string{}
	for _, m := range slices.Concat(running, moves) {
		for _, id := range m.Replicas {
			side := senders
			if slices.Contains(m.Adding, id) {
				side = receivers
			}
			side[m.Topic] = append(side[m.Topic], fmt.Sprintf("%d:%d", m.Partition, id))
		}
	}

	// Set the rates first: without them, the lists of replicas have no effect.
	rates := brokerEdits{}
	if err := rates.addListedRate(ctx, c, rate); err != nil {
		return err
	}
	if err := rates.send(ctx, c, dry); err != nil {
		return err
	}

	for _, topic := range slices.Sorted(maps.Keys(senders)) {
		failures := c.AlterEach(ctx, kmsg.ConfigResourceTypeTopic, []string{topic}, dry,
			kadm.AlterConfig{Name: leaderReplicas, Value: new(replicaList(senders[topic]))},
			kadm.AlterConfig{Name: followerReplicas, Value: new(replicaList(receivers[topic]))})
		if err := failures[topic]; err != nil {
			return fmt.Errorf("throttling topic %s: %w", topic, client.Needing(err, client.OnTopic(auth.AlterConfigs, topic)))
		}
	}
	return nil
}

// replicaList joins partition:broker pairs. If they are too long for a config, the list stands for all replicas.
func replicaList(pairs []string) string {
	list := strings.Join(slices.Compact(slices.Sorted(slices.Values(pairs))), ",")
	if len(list) > config.MaxValueBytes {
		return "*"
	}
	return list
}

// RemoveListedThrottle removes Kafka's throttle from all nodes and topics.
func RemoveListedThrottle(ctx context.Context, c *client.Cluster) error {
	cluster, err := c.Admin.ListBrokers(ctx)
	if err != nil {
		return err
	}

	// Remove the rates first: that ends the throttle at once.
	rates := brokerEdits{"": unsetAll(config.LeaderThrottledRate, config.FollowerThrottledRate)}
	for _, id := range cluster.NodeIDs() {
		rates[fmt.Sprint(id)] = rates[""]
	}
	if err := rates.send(ctx, c, false); err != nil {
		return err
	}

	throttled, err := topicsWithLists(ctx, c)
	if err != nil || len(throttled) == 0 {
		return err
	}
	return c.Alter(ctx, kmsg.ConfigResourceTypeTopic, throttled, unsetAll(leaderReplicas, followerReplicas)...)
}

// topicsWithLists returns the topics that list throttled replicas.
func topicsWithLists(ctx context.Context, c *client.Cluster) (names []string, err error) {
	topics, err := c.Admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return nil, err
	}
	described, err := c.Admin.DescribeTopicConfigs(ctx, topics.Names()...)

	isList := func(c kadm.Config) bool {
		return (c.Key == leaderReplicas || c.Key == followerReplicas) && c.Source == kmsg.ConfigSourceDynamicTopicConfig
	}
	for _, t := range described {
		tooLong := errors.Is(t.Err, kerr.InvalidConfig) // Appends have made a list longer than a response can carry.
		if tooLong || slices.ContainsFunc(t.Configs, isList) {
			names = append(names, t.Name)
		}
	}
	return names, err
}
