package clusterfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
)

// deadLetterState says which dead-letter topics of the file's groups the cluster lacks.
type deadLetterState struct {
	// missing omits the topics that the user may not describe, because they may exist.
	missing map[string]bool
	// autoCreated says that the nodes create such topics by themselves.
	autoCreated bool
}

// readDeadLetterTopics runs after readGroups. It asks for topics by name, because the file may have no topics section.
func (c *Cluster) readDeadLetterTopics(ctx context.Context, f *File, s *State) error {
	s.deadLetters.missing = map[string]bool{}
	for _, g := range f.groups {
		name := cmp.Or(g.configs[config.DeadLetterTopic], s.groups[g.name][config.DeadLetterTopic])
		if name == "" || slices.ContainsFunc(f.topics, func(t topic) bool { return t.name == name }) {
			continue
		}
		switch _, err := c.Topic(ctx, name); {
		case errors.Is(err, kerr.UnknownTopicOrPartition), errors.Is(err, kerr.InvalidTopicException):
			s.deadLetters.missing[name] = true
		case err != nil && !forbidden(err):
			return err
		}
	}
	if len(s.deadLetters.missing) == 0 {
		return nil
	}
	// If the brokers' configs can't be read, the default applies. That costs a needless warning at worst.
	_ = c.DescribeEachBroker(ctx, func(_ string, all client.Described) {
		for _, entry := range all {
			if entry.Name == config.DeadLetterAutoCreate && entry.Value != nil {
				s.deadLetters.autoCreated = isTrue(*entry.Value)
			}
		}
	})
	return nil
}

// checkDeadLetterTopic warns if the dead-letter topic that a group will have is neither in the cluster nor in the file,
// or if the file lists it without letting it take dead letters.
func (d *differ) checkDeadLetterTopic(g configured, name string) {
	autoCreated := d.state.deadLetters.autoCreated
	if value, set := d.file.cluster.configs[config.DeadLetterAutoCreate]; set {
		autoCreated = isTrue(value)
	}
	if d.state.deadLetters.missing[name] && !autoCreated {
		d.warn(fmt.Sprintf("%s: group %s", g.at, g.name),
			fmt.Sprintf("its dead-letter topic %s does not exist: add it to topics, with %s: true", name, config.DeadLetterEnable))
	}
	for _, t := range d.file.topics {
		if t.name == name && !isTrue(d.after(d.state.topics[name].configs, t.configured)[config.DeadLetterEnable]) {
			d.warn(fmt.Sprintf("%s: topic %s", t.at, name),
				fmt.Sprintf("it is the dead-letter topic of group %s, so its configs need %s: true", g.name, config.DeadLetterEnable))
		}
	}
}

// keepsDeadLetters reports whether pruning keeps a topic config because it lets the topic accept dead-letter records. The
// groups that write them keep their configs too (keptByPrune).
func (d *differ) keepsDeadLetters(name, value string) bool {
	return name == config.DeadLetterEnable && isTrue(value) && !d.AllowDataLoss
}
