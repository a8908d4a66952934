package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
)

type topicsTool struct {
	*invocation
	topic                                  string
	partitions                             int32
	replicas                               int16
	configs                                []string
	ifExists, ifNotExists, excludeInternal bool
}

func topics(in *invocation) func(context.Context) error {
	t := &topicsTool{invocation: in}
	f := in.flags
	f.StringVar(&t.topic, "topic", "", "the topic; a regular expression except with --create")
	f.Int32Var(&t.partitions, "partitions", -1, "the number of partitions")
	f.Int16Var(&t.replicas, "replication-factor", -1, "the number of replicas")
	f.StringArrayVar(&t.configs, "config", nil, "a config of a new topic, as name=value")
	f.BoolVar(&t.ifExists, "if-exists", false, "succeed if there is no such topic")
	f.BoolVar(&t.ifNotExists, "if-not-exists", false, "succeed if the topic exists")
	f.BoolVar(&t.excludeInternal, "exclude-internal", false, "exclude internal topics")
	actions := []string{"create", "list", "describe", "alter", "delete"}
	for _, action := range actions {
		f.Bool(action, false, action+" topics")
	}
	return func(ctx context.Context) error {
		action, err := in.oneOf(actions...)
		if err != nil {
			return err
		}
		return t.run(ctx, action)
	}
}

func (t *topicsTool) run(ctx context.Context, action string) error {
	switch {
	case t.topic == "" && action != "list" && action != "describe":
		return errors.New("--topic is missing")
	case action != "create" && (len(t.configs) > 0 || t.replicas != -1):
		return errors.New("--config and --replication-factor need --create: use kafka-configs, or chronik reassign")
	}
	if _, err := t.connect(ctx, 1); err != nil {
		return err
	}
	if action == "create" {
		return t.create(ctx)
	}
	found, err := t.matching(ctx)
	if err == nil && len(found) == 0 && t.topic != "" && action != "list" && !t.ifExists {
		return fmt.Errorf("the topic '%s' does not exist", t.topic)
	}
	each := map[string]func(context.Context, client.Topic) error{
		"list": t.list, "describe": t.describe, "alter": t.grow, "delete": t.delete,
	}[action]
	for _, topic := range found {
		err = errors.Join(err, each(ctx, topic))
	}
	return err
}

func (t *topicsTool) create(ctx context.Context) error {
	configs := map[string]*string{}
	for _, pair := range t.configs {
		name, value, ok := strings.Cut(pair, "=")
		if !ok {
			return fmt.Errorf("--config %s is not name=value", pair)
		}
		configs[strings.TrimSpace(name)] = &value
	}
	result, err := t.Admin.CreateTopic(ctx, t.partitions, t.replicas, configs, t.topic)
	if errors.Is(err, kerr.InvalidReplicationFactor) && t.awaitBrokers(ctx) {
		result, err = t.Admin.CreateTopic(ctx, t.partitions, t.replicas, configs, t.topic)
	}
	switch exists := errors.Is(err, kerr.TopicAlreadyExists); {
	case exists && t.ifNotExists:
		return nil
	case exists: // Scripts look for Kafka's words.
		return fmt.Errorf("TopicExistsException: Topic '%s' already exists", t.topic)
	case err == nil:
		fmt.Fprintf(t.out, "Created topic %s.\n", t.topic)
		if caveat := config.ReplicationCaveat(t.topic, int(t.replicas)); caveat != "" {
			t.note(caveat)
		}
	}
	return client.Refusal(err, result.ErrMessage)
}

// javaStartTime is about how much longer Kafka's tool takes to start. Init containers rely on brokers joining meanwhile.
const javaStartTime = 2 * time.Second

// awaitBrokers reports whether enough brokers for the replication factor have come up. It waits beyond javaStartTime
// only for nodes that already belong to the cluster.
func (t *topicsTool) awaitBrokers(ctx context.Context) bool {
	defer t.noteIfSlow(fmt.Sprintf("waiting for %d brokers", t.replicas))()
	for began := time.Now(); ctx.Err() == nil; time.Sleep(pause) {
		if cluster, err := t.Admin.BrokerMetadata(ctx); err == nil && len(cluster.Brokers) >= int(t.replicas) {
			return true
		}
		q, _ := t.describeQuorum(ctx) // After an error, no further nodes are known.
		if len(q.CurrentVoters)+len(q.Observers) < int(t.replicas) && time.Since(began) > javaStartTime {
			break
		}
	}
	return false
}

func (t *topicsTool) matching(ctx context.Context) ([]client.Topic, error) {
	pattern, err := regexp.Compile("^(?:" + strings.ReplaceAll(cmp.Or(t.topic, ".*"), ",", "|") + ")$")
	if err != nil {
		return nil, fmt.Errorf("--topic: %w", err)
	}
	all, err := t.Topics(ctx, !t.excludeInternal)
	return slices.DeleteFunc(all, func(topic client.Topic) bool { return !pattern.MatchString(topic.Name) }), err
}

func (t *topicsTool) list(_ context.Context, topic client.Topic) error {
	_, err := fmt.Fprintln(t.out, topic.Name)
	return err
}

func (t *topicsTool) describe(ctx context.Context, topic client.Topic) error {
	details, err := t.DescribeTopics(ctx, []string{topic.Name}, false)
	for _, d := range details {
		var configs []string
		for _, c := range d.Configs {
			if c.Value != nil {
				configs = append(configs, c.Name+"="+*c.Value)
			}
		}
		fmt.Fprintf(t.out, "Topic: %s\tTopicId: %s\tPartitionCount: %d\tReplicationFactor: %d\tConfigs: %s\n",
			d.Name, d.ID, len(d.Partitions), topic.Replication, strings.Join(configs, ","))
		for _, p := range d.Partitions {
			fmt.Fprintf(t.out, "\tTopic: %s\tPartition: %d\tLeader: %d\tReplicas: %s\tIsr: %s\n",
				d.Name, p.Partition, p.Leader, client.List(p.Replicas), client.List(p.ISR))
		}
	}
	return err
}

func (t *topicsTool) grow(ctx context.Context, topic client.Topic) error {
	results, err := t.Admin.UpdatePartitions(ctx, int(t.partitions), topic.Name)
	return cmp.Or(err, client.Refusal(results[topic.Name].Err, results[topic.Name].ErrMessage))
}

func (t *topicsTool) delete(ctx context.Context, topic client.Topic) error {
	failures, err := t.DeleteTopics(ctx, []client.Topic{topic})
	if err = errors.Join(err, failures[topic.Name]); err != nil {
		return fmt.Errorf("topic %s: %w", topic.Name, err)
	}
	return nil
}
