package chroniktest

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/config"
)

// Option changes the brokers that Start starts.
type Option func(*options)

type options struct {
	nodes  int
	topics []topic
	values [][2]string // names and values of Config
}

type topic struct {
	name       string
	partitions int
	configs    []string
}

// Nodes makes a cluster of n nodes, up to nine. Their ids are 1 to n.
func Nodes(n int) Option { return func(o *options) { o.nodes = n } }

// Topic creates a topic before Start returns. Each of configs is a topic config in the form
// "retention.ms=7d". In a cluster the topic has three replicas, or one on each node if there are
// fewer.
//
// Topics that a test does not name are created when a client first asks for them, unless
// Config("auto.create.topics.enable", "false") turns that off.
func Topic(name string, partitions int, configs ...string) Option {
	return func(o *options) { o.topics = append(o.topics, topic{name, partitions, configs}) }
}

// Config sets a broker config by Kafka's name, such as "message.max.bytes", or a setting of the
// server by the name of its flag without dashes, such as "election-timeout". It applies to all
// nodes.
func Config(name, value string) Option {
	return func(o *options) { o.values = append(o.values, [2]string{name, value}) }
}

// mostNodes keeps a typo from starting thousands of nodes.
const mostNodes = 9

// defaults are the configs that differ from those of a server.
var defaults = [][2]string{
	{"group.initial.rebalance.delay.ms", "0"},
	{"offsets.topic.num.partitions", "1"},
	{"transaction.state.log.num.partitions", "1"},
}

// chosen are the settings that Start chooses itself.
var chosen = []string{"node-id", "peers", "raft-addr", "advertised-raft-addr", "kafka-addr", "advertised-kafka-addr", "admin-addr", "data-dir", "log-format"}

// apply sets the values given to Config.
func (o *options) apply(cfg *config.Node) error {
	for _, v := range slices.Concat(defaults, o.values) {
		name, value := v[0], v[1]
		switch {
		case slices.Contains(chosen, name):
			return fmt.Errorf("Config: %s is chosen by Start: package chronik starts brokers with one of your choice", name)
		case config.IsFlag(name):
			cfg.Set(name, value)
		default:
			cfg.SetKafka(name, value)
		}
	}
	cfg.Fit(config.Machine{}) // The test owns the machine's resources, so only an explicit memory-limit applies.
	return explain(cfg.Validate())
}

// newTopics returns the topics in the form that a node takes. The controller checks all else.
func (o *options) newTopics() (out []controller.NewTopic, err error) {
	var errs []error
	for _, t := range o.topics {
		n := controller.NewTopic{Name: t.name, Partitions: int32(min(t.partitions, config.MaxPartitionsPerTopic+1)),
			ReplicationFactor: -1, Configs: map[string]string{}}
		if t.partitions < 1 {
			errs = append(errs, fmt.Errorf("topic %s: %d partitions are too few: at least 1", t.name, t.partitions))
		}
		for _, c := range t.configs {
			name, value, ok := strings.Cut(c, "=")
			if !ok {
				errs = append(errs, fmt.Errorf("topic %s: %q is not name=value", t.name, c))
				continue
			}
			if d, known := config.Topics.Lookup(name); known {
				if value, err = d.FromTyped(value); err != nil {
					errs = append(errs, fmt.Errorf("topic %s: %w", t.name, err))
				}
			}
			n.Configs[name] = value
		}
		out = append(out, n)
	}
	return out, errors.Join(errs...)
}

// explain rewrites an error so that it refers to Config, because a test has no flags.
func explain(err error) error {
	return config.Renamed(err, func(flag string) string {
		switch name := config.KafkaName(flag); {
		case name != "":
			return name
		case flag == "kafka-config":
			return "Config"
		case config.IsFlag(flag):
			return flag
		}
		return ""
	})
}
