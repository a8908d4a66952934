package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/dataloss"
	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/config"
)

// Alteration is a config that would change.
type Alteration struct {
	Topic  string  `json:"topic,omitempty"` // empty for the config of a broker or a group
	Config string  `json:"config"`
	From   *string `json:"from"`
	To     *string `json:"to"`      // null: the default
	Loses  bool    `json:"deletes"` // the change may lose data
	dataloss.Loss
}

// Alterations returns the changes that edits would make in topics. If some topics can't be
// described, it returns the changes of the others with the error.
func (s *Cluster) Alterations(ctx context.Context, edits []kadm.AlterConfig, names []string) ([]Alteration, error) {
	topics, err := s.describeConfigs(ctx, kmsg.ConfigResourceTypeTopic, names)
	policies, unknown := s.policiesFor(ctx, edits)
	err = errors.Join(err, unknown)
	upgraded := sync.OnceValue(func() bool { return s.isUpgraded(ctx) })

	rows := []Alteration{}
	for _, t := range topics {
		if refusal := ResponseError(t.ErrorCode, t.ErrorMessage); refusal != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", t.ResourceName, refusal))
			continue
		}
		all := Described(t.Configs)
		losses := topicLosses(t.ResourceName, all, edits, policies, upgraded)
		defaults := policies.WithDefaults(t.ResourceName, nil)
		for _, row := range alterations(t.ResourceName, edits, all.value, losses) {
			_, isSet := all.From(kmsg.ConfigSourceDynamicTopicConfig)[row.Config]
			if value, has := defaults[row.Config]; has && isSet && row.To == nil && upgraded() {
				row.To = &value
			}
			rows = append(rows, row)
		}
	}
	return rows, err
}

// topicLosses returns what edits would lose in a topic. Before 0.9, an unset config gets the brokers' default and not
// the policy's. So both count, unless the cluster is known to be upgraded.
func topicLosses(
	topic string, all Described, edits []kadm.AlterConfig, policies *policy.Set, upgraded func() bool,
) dataloss.Losses {
	have := all.From(kmsg.ConfigSourceDynamicTopicConfig)
	lossesOf := func(next map[string]string) dataloss.Losses {
		defaults := all.layers()
		losses := dataloss.Topic(topic, defaults.Topic(have), defaults.Topic(next))
		defaults.Broker = nil // The other brokers lack the overrides of the one that has responded.
		maps.Copy(losses, dataloss.Topic(topic, defaults.Topic(have), defaults.Topic(next)))
		return losses
	}

	next := afterEdits(have, edits, all.value)
	withoutPolicy := lossesOf(next)
	policies.ResetToDefaults(topic, have, next)
	losses := lossesOf(next)

	if len(withoutPolicy) > 0 && !reflect.DeepEqual(losses, withoutPolicy) && !upgraded() {
		maps.Copy(losses, withoutPolicy)
	}
	return losses
}

// versionsTimeout bounds isUpgraded, so that a node that hangs does not use up the command's time.
const versionsTimeout = 3 * time.Second

// isUpgraded reports whether all nodes are known to run Chronik 0.9 or later.
func (s *Cluster) isUpgraded(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, versionsTimeout)
	defer cancel()

	upgraded := true
	err := s.DescribeEachBroker(ctx, func(_ string, node Described) { upgraded = upgraded && node.runsRelease9() })
	return upgraded && err == nil
}

// policiesFor returns the topic policies if they decide the outcome of edits, which is so when one unsets a config.
func (s *Cluster) policiesFor(ctx context.Context, edits []kadm.AlterConfig) (*policy.Set, error) {
	if !slices.ContainsFunc(edits, func(e kadm.AlterConfig) bool { return e.Op == kadm.DeleteConfig }) {
		return nil, nil
	}
	return s.StoredPolicies(ctx, "")
}

// OwnerAlterations returns the changes that edits would make on a broker or a group.
func (s *Cluster) OwnerAlterations(ctx context.Context, of Owner, edits []kadm.AlterConfig) ([]Alteration, error) {
	resources, err := s.describeConfigs(ctx, of.Kind, []string{of.Name})
	var all Described
	for _, r := range resources {
		all = r.Configs
		err = ResponseError(r.ErrorCode, r.ErrorMessage)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", of, err)
	}
	if of.Kind == kmsg.ConfigResourceTypeGroupConfig {
		have := all.From(kmsg.ConfigSource(config.SourceGroup))
		return alterations("", edits, all.value, dataloss.Group(have, afterEdits(have, edits, all.value))), nil
	}
	losses, err := s.brokerLosses(ctx, of, all, edits)
	if err != nil {
		return nil, fmt.Errorf("checking whether the change loses data: %w", err)
	}
	if of.Name == "" && endsEnforcement(all, edits) {
		losses[config.AuthorizerMode] = dataloss.Loss{What: "protection", Why: EnforcementEnds}
	}
	if of.Name == "" && opensUncovered(all, edits) {
		const why = "every client could read, write and delete the topics that no ACL covers"
		losses[config.AllowWithoutACL] = dataloss.Loss{What: "protection", Why: why}
	}
	return alterations("", edits, all.value, losses), nil
}

// opensUncovered reports whether edits of the cluster-wide configs open the resources without ACLs, which are closed now.
func opensUncovered(all Described, edits []kadm.AlterConfig) bool {
	isOpen := func(configs map[string]string) bool {
		return strings.EqualFold(strings.TrimSpace(configs[config.AllowWithoutACL]), "true")
	}

	before := all.layers().Cluster
	after := afterEdits(before, edits, all.value)
	return AuthorizerMode(before) == config.AuthorizerEnforce && !isOpen(before) && isOpen(after)
}

// EnforcementEnds says what is at risk when ACLs are no longer enforced.
const EnforcementEnds = "ACLs would no longer be enforced, so every client could read, write and delete every topic"

// endsEnforcement reports whether edits of the cluster-wide configs turn off the enforcement that they turn on now.
func endsEnforcement(all Described, edits []kadm.AlterConfig) bool {
	before := all.layers().Cluster
	after := afterEdits(before, edits, all.value)
	return AuthorizerMode(before) == config.AuthorizerEnforce && AuthorizerMode(after) != config.AuthorizerEnforce
}

// brokerLosses returns the losses that edits cause on one broker or on all. A cluster-wide change
// ignores the overrides of single brokers, because another broker may lead a partition at any time.
func (s *Cluster) brokerLosses(ctx context.Context, of Owner, all Described, edits []kadm.AlterConfig) (dataloss.Losses, error) {
	risky := dataloss.BrokerConfigs()
	if !slices.ContainsFunc(edits, func(e kadm.AlterConfig) bool { return slices.Contains(risky, e.Name) }) {
		return dataloss.Losses{}, nil
	}
	before := all.layers()
	after := before
	edited := &after.Broker
	if of.Name == "" {
		edited = &after.Cluster
		err := s.DescribeEachBroker(ctx, func(_ string, all Described) { all.AddDefaults(config.Layers{Static: before.Static}) })
		if err != nil {
			return nil, err
		}
	}
	*edited = afterEdits(*edited, edits, func(name string) *string { return new(before.BrokerValue(name)) })
	configs, err := s.topicOverrides(ctx)
	if err != nil {
		return nil, err
	}
	topics := map[string]dataloss.Losses{}
	for name, own := range configs {
		topics[name] = dataloss.Topic(name, before.Topic(own), after.Topic(own))
	}
	return dataloss.Brokers(before, after, topics, s.ScheduledBackups(ctx)), nil
}

// topicOverrides returns the configs that are set on each topic, apart from the server's own topics.
func (s *Cluster) topicOverrides(ctx context.Context) (map[string]map[string]string, error) {
	topics, err := s.Admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return nil, err
	}
	configs := map[string]map[string]string{}
	err = s.DescribeEach(ctx, kmsg.ConfigResourceTypeTopic, topics.Names(), func(name string, all Described) {
		configs[name] = all.From(kmsg.ConfigSourceDynamicTopicConfig)
	})
	if err != nil {
		return nil, err
	}
	// Older brokers can't list the topics that are hidden from the user, so there may be some.
	names, err := s.ConfigResources(ctx, kmsg.ConfigResourceTypeTopic)
	if err != nil || len(names) != len(configs) {
		configs[dataloss.HiddenTopics] = nil
	}
	maps.DeleteFunc(configs, func(name string, own map[string]string) bool {
		return topics[name].IsInternal || own[config.RegistryMark] == "true"
	})
	return configs, nil
}

// alterations returns a row for each edit. current returns a config's effective value.
func alterations(topic string, edits []kadm.AlterConfig, current func(string) *string, losses dataloss.Losses) []Alteration {
	rows := []Alteration{}
	for _, e := range edits {
		from := current(e.Name)
		loss, loses := losses[e.Name]
		rows = append(rows, Alteration{
			Topic: topic, Config: e.Name, From: from, To: afterEdit(from, e),
			Loses: loses, Loss: loss,
		})
	}
	return rows
}

// afterEdits returns the configs that are set on a resource after edits.
func afterEdits(have map[string]string, edits []kadm.AlterConfig, current func(string) *string) map[string]string {
	next := maps.Clone(have)
	for _, e := range edits {
		delete(next, e.Name)
		if to := afterEdit(current(e.Name), e); to != nil {
			next[e.Name] = *to
		}
	}
	return next
}

// afterEdit returns a config's new value, or nil if the edit unsets it.
func afterEdit(from *string, e kadm.AlterConfig) *string {
	switch e.Op {
	case kadm.SetConfig:
		return e.Value
	case kadm.DeleteConfig:
		return nil
	}
	var list []string
	if from != nil && *from != "" {
		list = strings.Split(*from, ",")
	}
	for _, v := range strings.Split(*e.Value, ",") {
		list = slices.DeleteFunc(list, func(have string) bool { return have == v })
		if e.Op == kadm.AppendConfig {
			list = append(list, v)
		}
	}
	to := strings.Join(list, ",")
	return &to
}
