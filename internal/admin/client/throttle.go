package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
)

// A throttle consists of Kafka's own configs (KIP-73): two rates on each broker, and on each topic
// the replicas that they apply to. So kafka-reassign-partitions can remove a throttle that this
// command has set, and the other way round.

const (
	leaderReplicas   = "leader.replication.throttled.replicas"
	followerReplicas = "follower.replication.throttled.replicas"
)

// ParseRate parses a throttle rate in bytes per second. If programs disagree on the size of the unit, a note tells the
// user how many bytes it stands for.
func (s *Cluster) ParseRate(text string) (int64, error) {
	text = strings.TrimSuffix(strings.TrimSpace(text), "/s")
	s.Note(config.SayBytes(text))
	rate, err := config.ParseBytes(text)
	if err == nil && rate == 0 {
		err = errors.New("0 would stop the reassignment: give a higher rate, or cancel the reassignment (chronik reassign cancel)")
	}
	if err != nil {
		return 0, fmt.Errorf("the throttle, in bytes per second: %w", err)
	}
	return rate, nil
}

// Throttle sets the rate on all brokers, for the partitions of rows and those that are moving
// already.
func (s *Cluster) Throttle(ctx context.Context, rows []Move, rate int64) error {
	before, err := s.Moving(ctx, nil)
	if err != nil {
		return err
	}
	pairs := map[string]*[2]map[string]bool{} // by topic: the sending replicas, and the receiving replicas
	for _, r := range slices.Concat(before, rows) {
		p := pairs[r.Topic]
		if p == nil {
			p = &[2]map[string]bool{{}, {}}
			pairs[r.Topic] = p
		}
		for _, id := range r.Replicas {
			if !slices.Contains(r.Adding, id) {
				p[0][fmt.Sprintf("%d:%d", r.Partition, id)] = true
			}
		}
		for _, id := range r.Adding {
			p[1][fmt.Sprintf("%d:%d", r.Partition, id)] = true
		}
	}
	brokers, err := s.Admin.ListBrokers(ctx)
	if err != nil {
		return err
	}
	value := strconv.FormatInt(rate, 10)
	// Set the rates first: without them, the lists of replicas have no effect.
	err = s.Alter(ctx, kmsg.ConfigResourceTypeBroker, brokerNames(brokers), configSet(config.LeaderThrottledRate, value),
		configSet(config.FollowerThrottledRate, value))
	for _, topic := range slices.Sorted(maps.Keys(pairs)) {
		if err != nil {
			break
		}
		p := pairs[topic]
		err = s.Alter(ctx, kmsg.ConfigResourceTypeTopic, []string{topic}, configSet(leaderReplicas, joined(p[0])), configSet(followerReplicas, joined(p[1])))
	}
	return err
}

// joined returns a list of replicas. If it is too long for a config, the throttle applies to all
// replicas of the topic.
func joined(set map[string]bool) string {
	list := strings.Join(slices.Sorted(maps.Keys(set)), ",")
	if len(list) > config.MaxValueBytes {
		return "*"
	}
	return list
}

// Unthrottle removes all throttles.
func (s *Cluster) Unthrottle(ctx context.Context) error {
	topics, err := s.Admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return err
	}
	brokers, err := s.Admin.ListBrokers(ctx)
	if err != nil {
		return err
	}
	// Remove the rates first: that ends the throttle at once.
	none := func(name string) kadm.AlterConfig { return kadm.AlterConfig{Op: kadm.DeleteConfig, Name: name} }
	rates := []kadm.AlterConfig{none(config.LeaderThrottledRate), none(config.FollowerThrottledRate)}
	if err := s.Alter(ctx, kmsg.ConfigResourceTypeBroker, append(brokerNames(brokers), ""), rates...); err != nil {
		return err
	}
	set, err := s.Admin.DescribeTopicConfigs(ctx, topics.Names()...)
	if err != nil {
		return err
	}
	var throttled []string
	for _, t := range set {
		tooLong := errors.Is(t.Err, kerr.InvalidConfig) // Appends have made a list longer than a response can carry.
		if tooLong || t.Err == nil && slices.ContainsFunc(t.Configs, func(c kadm.Config) bool {
			return (c.Key == leaderReplicas || c.Key == followerReplicas) && c.Source == kmsg.ConfigSourceDynamicTopicConfig
		}) {
			throttled = append(throttled, t.Name)
		}
	}
	if len(throttled) > 0 {
		if err := s.Alter(ctx, kmsg.ConfigResourceTypeTopic, throttled, none(leaderReplicas), none(followerReplicas)); err != nil {
			return err
		}
	}
	return nil
}
