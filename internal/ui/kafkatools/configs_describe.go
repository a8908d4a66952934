package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
)

func (t *configsTool) describe(ctx context.Context) error {
	switch t.kind {
	case "users":
		return cmp.Or(t.describeQuotas(ctx, "user", "user-principal"), t.describeCredentials(ctx))
	case "clients":
		return t.describeQuotas(ctx, "client-id", "client-id")
	}
	kind := entityTypes[t.kind]
	names := []string{t.name}
	if t.name == "" && !t.isDefault {
		var err error
		if names, err = t.ConfigResources(ctx, kind.resource); err != nil {
			return err
		}
	} else if t.kind == "topics" {
		if _, err := t.Topic(ctx, t.name); errors.Is(err, kerr.UnknownTopicOrPartition) {
			fmt.Fprintf(t.out, "The topic '%s' doesn't exist and doesn't have dynamic config.\n", t.name)
			return nil
		}
	}
	described := map[string]client.Described{}
	if err := t.DescribeEach(ctx, kind.resource, names, func(name string, all client.Described) { described[name] = all }); err != nil {
		return err
	}
	if len(described) == 0 && t.name != "" {
		return fmt.Errorf("not authorized to describe the configs of %s %s", t.noun(), t.name)
	}
	for _, name := range slices.Sorted(maps.Keys(described)) {
		t.printConfigs(name, described[name], kind.source)
	}
	return nil
}

// printConfigs prints the configs that come from source, or with --all every config.
func (t *configsTool) printConfigs(name string, all client.Described, source kmsg.ConfigSource) {
	switch {
	case t.isDefault:
		source = kmsg.ConfigSourceDynamicDefaultBrokerConfig
		fmt.Fprintln(t.out, "Default configs for brokers in the cluster are:")
	case t.all:
		fmt.Fprintf(t.out, "All configs for %s %s are:\n", t.noun(), name)
	default:
		fmt.Fprintf(t.out, "Dynamic configs for %s %s are:\n", t.noun(), name)
	}
	slices.SortFunc(all, func(a, b kmsg.DescribeConfigsResponseResourceConfig) int { return strings.Compare(a.Name, b.Name) })
	for _, c := range all {
		if !t.all && c.Source != source {
			continue
		}
		var synonyms []string
		for _, s := range c.ConfigSynonyms {
			origin := s.Source.String()
			if s.Source == kmsg.ConfigSourceGroupConfig {
				origin = "DYNAMIC_GROUP_CONFIG"
			}
			synonyms = append(synonyms, origin+":"+s.Name+"="+orNull(s.Value))
		}
		fmt.Fprintf(t.out, "  %s=%s sensitive=%t synonyms={%s}\n", c.Name, orNull(c.Value), c.IsSensitive, strings.Join(synonyms, ", "))
	}
}

func orNull(value *string) string { return *cmp.Or(value, new("null")) }

// describeQuotas prints the quotas of one entity type, which the output calls label.
func (t *configsTool) describeQuotas(ctx context.Context, entityType, label string) error {
	all, err := t.Quotas(ctx, nil)
	for _, q := range all {
		name, ok := q.Who[entityType]
		if !ok || len(q.Who) > 1 || t.isDefault && name != nil || t.name != "" && (name == nil || *name != t.name) {
			continue
		}
		who := "the default " + label
		if name != nil {
			who = fmt.Sprintf("%s '%s'", label, *name)
		}
		var limits []string
		for _, key := range slices.Sorted(maps.Keys(q.Limits)) {
			limits = append(limits, key+"="+javaFloat(q.Limits[key], 64))
		}
		fmt.Fprintf(t.out, "Quota configs for %s are %s\n", who, strings.Join(limits, ", "))
	}
	return err
}

func (t *configsTool) describeCredentials(ctx context.Context) error {
	all, err := t.Admin.DescribeUserSCRAMs(ctx)
	for _, user := range all.Sorted() {
		if t.isDefault || t.name != "" && user.User != t.name {
			continue
		}
		var mechanisms []string
		for _, c := range user.CredInfos {
			mechanisms = append(mechanisms, fmt.Sprintf("%s=iterations=%d", c.Mechanism, c.Iterations))
		}
		fmt.Fprintf(t.out, "SCRAM credential configs for user-principal '%s' are %s\n", user.User, strings.Join(mechanisms, ", "))
	}
	return err
}
