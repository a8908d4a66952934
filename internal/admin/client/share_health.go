package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
)

// Queue is the state of a share group in its partitions.
type Queue []PartitionLag

// Queue returns the state of a share group with one request. It lacks the members and the end offsets.
func (s *Cluster) Queue(ctx context.Context, group string) (Queue, error) {
	starts, err := s.shareStarts(ctx, []string{group})
	g := starts[group]
	return queueOf(g), cmp.Or(err, ResponseError(g.ErrorCode, g.ErrorMessage))
}

// Queues is Queue for several groups, by name. With an error, the result has the groups whose coordinators responded.
func (s *Cluster) Queues(ctx context.Context, groups []string) (map[string]Queue, error) {
	starts, err := s.shareStarts(ctx, groups)
	queues := map[string]Queue{}
	for name, g := range starts {
		queues[name] = queueOf(g)
	}
	return queues, err
}

func queueOf(g kmsg.DescribeShareGroupOffsetsResponseGroup) Queue {
	return shareGroup{}.detail(g.Topics, nil).Partitions
}

// Empty reports whether the group is known to have finished all jobs in the topics, except for jobs that are scheduled
// for later and those behind them. partitions has the number of partitions of each topic.
func (q Queue) Empty(partitions map[string]int) bool {
	empty := map[string]int{}
	for _, p := range q {
		if partitions[p.Topic] == 0 {
			continue
		}
		// Without a scheduled job, any lag includes a job that can run.
		if p.Lag < 0 || p.Lag > p.Scheduled+p.Blocked || p.Lag > 0 && p.Scheduled == 0 {
			return false
		}
		empty[p.Topic]++
	}
	for topic, n := range partitions {
		if empty[topic] < n {
			return false
		}
	}
	return true
}

// QueueNote is a problem of a share group, with a suggested action.
type QueueNote struct{ What, Advice string }

// Notes returns notes on the dropped jobs and the stalled partitions of a group.
func (q Queue) Notes(group string) (notes []QueueNote) {
	var dropping, stalled Named
	var dropped, seconds int64
	for _, p := range q {
		if p.Dropped > 0 {
			dropping = append(dropping, PartitionName(p.Topic, p.Partition))
			dropped += p.Dropped
		}
		if p.StalledSeconds > 0 {
			stalled = append(stalled, PartitionName(p.Topic, p.Partition))
			seconds = min(cmp.Or(seconds, p.StalledSeconds), p.StalledSeconds)
		}
	}

	if dropped > 0 {
		notes = append(notes, QueueNote{
			What:   fmt.Sprintf("share group %q has dropped %d of the jobs in %s, after a rejection or their last attempt", group, dropped, dropping),
			Advice: "To keep such jobs, give the group a dead-letter topic (" + config.DeadLetterTopic + ").",
		})
	}
	if len(stalled) > 0 {
		notes = append(notes, QueueNote{
			What:   fmt.Sprintf("share group %q is stalled: jobs wait in %s, and none was finished there for %d minutes", group, stalled, seconds/60),
			Advice: "Check that its workers are running, and that they neither hang nor fail.",
		})
	}
	return notes
}

// Statuses returns each of the Notes as one line.
func (q Queue) Statuses(group string) (statuses []string) {
	for _, note := range q.Notes(group) {
		statuses = append(statuses, note.What+". "+note.Advice)
	}
	return statuses
}

// RetryPolicy has the configs that decide what happens to the failed jobs of a share group. The zero value means that
// they are unknown.
type RetryPolicy struct {
	Attempts        int
	Delay           time.Duration // before the first redelivery
	DeadLetterTopic string
	// Keeps means that a job of Chronik's own workers stays in the queue after its last attempt (adminapi.IsWorker).
	Keeps bool
}

// RetryPolicy returns the policy of a share group. The user needs DescribeConfigs on the group.
func (s *Cluster) RetryPolicy(ctx context.Context, group string) (p RetryPolicy, _ error) {
	configs, err := s.Configs(ctx, Owner{kmsg.ConfigResourceTypeGroupConfig, group, config.Groups}, nil, true)
	limited := false
	for _, c := range configs {
		if c.Value == nil {
			continue
		}
		value := strings.TrimSpace(*c.Value)
		number, _ := strconv.Atoi(value) // The broker has validated the numeric configs.
		switch c.Name {
		case config.ShareDeliveryLimit:
			p.Attempts = number
			limited = c.Source == kmsg.ConfigSource(config.SourceGroup).String()
		case config.ShareRedeliveryDelay:
			p.Delay = time.Duration(number) * time.Millisecond
		case config.DeadLetterTopic:
			p.DeadLetterTopic = value
		}
	}
	p.Keeps = err == nil && !limited && p.DeadLetterTopic == "" && s.KnowsWorkers(ctx)
	return p, err
}

// KnowsWorkers reports whether the cluster has defaults of its own for adminapi.IsWorker. Kafka has none, and
// neither has Chronik before 0.9. A user who may not see the nodes' versions can only tell Chronik from Kafka.
func (s *Cluster) KnowsWorkers(ctx context.Context) bool {
	known := true
	err := s.DescribeEachBroker(ctx, func(_ string, node Described) { known = known && node.runsRelease9() })
	if err == nil {
		return known
	}
	if !Denied(err) {
		return false
	}

	_, err = s.DeadLetterStatus(ctx, adminapi.DeadLetterQuery{})
	return !errors.Is(err, ErrNoDeadLetterStatus)
}

// runsRelease9 reports whether a node with these configs runs Chronik 0.9 or later.
func (all Described) runsRelease9() bool {
	version := all.value(config.NodeVersion)
	if version == nil {
		return false
	}

	var major, minor int
	_, err := fmt.Sscanf(strings.TrimPrefix(*version, "v"), "%d.%d", &major, &minor)
	return err == nil && (major > 0 || minor >= 9)
}

// SetsGroupConfig reports whether a group has a value of its own for a config.
func (s *Cluster) SetsGroupConfig(ctx context.Context, group, name string) bool {
	set, _ := s.Configs(ctx, Owner{kmsg.ConfigResourceTypeGroupConfig, group, config.Groups}, []string{name}, false)
	return len(set) > 0 && set[0].Source == kmsg.ConfigSource(config.SourceGroup).String()
}
