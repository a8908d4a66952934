package clusterfile

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/config"
)

// This file parses, compares and exports the section of topic policies. Its keys are the names of policy.Policy's JSON,
// which are also those of the rules in a violation.

const policyKind = "policy"

type topicPolicy struct {
	at location
	policy.Policy
}

func (p *parser) policy(n *yaml.Node) {
	mistakes := len(p.mistakes)
	fields := p.fields(n, "prefix", "owner", "description", "name_pattern", "min_replication_factor", "max_partitions", "max_bytes",
		"bounds", "defaults", "protect", "exempt")
	if fields == nil {
		return
	}
	if absent(fields["prefix"]) {
		p.fail(n, `the policy needs a prefix, or "*" for all topics`)
		return
	}

	parsed := policy.Policy{
		Prefix: p.text(fields["prefix"]), Owner: p.optionalText(fields["owner"]), Description: p.optionalText(fields["description"]),
		NamePattern:          p.optionalText(fields["name_pattern"]),
		MinReplicationFactor: p.count(fields["min_replication_factor"], math.MaxInt16),
		MaxPartitions:        p.count(fields["max_partitions"], math.MaxInt32),
		MaxBytes:             p.size(fields["max_bytes"]),
		Bounds:               p.bounds(fields["bounds"]),
		Defaults:             p.configs(fields["defaults"], config.Topics),
		Exempt:               p.optionalTexts(fields["exempt"]),
	}
	for _, name := range p.optionalTexts(fields["protect"]) {
		parsed.Protect = append(parsed.Protect, policy.Protection(name))
	}

	if err := parsed.Check(); err != nil && len(p.mistakes) == mistakes {
		p.fail(n, "%w", err)
	}
	p.once(n, "the policy for "+parsed.Prefix)
	p.file.policies = append(p.file.policies, topicPolicy{p.at(n), parsed})
}

// optionalText drops the line break with which YAML ends a folded block.
func (p *parser) optionalText(n *yaml.Node) string {
	if absent(n) {
		return ""
	}
	return strings.TrimSpace(p.text(n))
}

func (p *parser) optionalTexts(n *yaml.Node) []string {
	if absent(n) {
		return nil
	}
	return p.texts(n)
}

// size reads a number of bytes. It returns 0 for one that is absent.
func (p *parser) size(n *yaml.Node) int64 {
	if n == nil {
		return 0
	}

	size, err := config.ParseBytes(withoutExponent(n.Value))
	if err != nil || size < 1 {
		p.fail(n, "%q is not a size above 0, such as 500GiB", n.Value)
	}
	return size
}

func (p *parser) bounds(n *yaml.Node) map[string]policy.Bound {
	bounds := map[string]policy.Bound{}
	nodes := p.mapping(n)
	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		inKafkasForm := func(typed string) string {
			if typed == "" {
				return ""
			}
			value, err := configValue(config.Topics, name, []string{typed})
			if err != nil {
				p.fail(nodes[name], "%w", err)
			}
			return value
		}

		fields := p.fields(nodes[name], "min", "max", "allowed")
		bound := policy.Bound{Min: inKafkasForm(p.optionalText(fields["min"])), Max: inKafkasForm(p.optionalText(fields["max"]))}
		for _, typed := range p.optionalTexts(fields["allowed"]) {
			bound.Allowed = append(bound.Allowed, inKafkasForm(typed))
		}
		bounds[name] = bound
	}
	return bounds
}

func (c *Cluster) readPolicies(ctx context.Context, _ *File, s *State) (err error) {
	s.policies, err = c.StoredPolicies(ctx, "")
	return err
}

func (d *differ) diffPolicies() {
	d.policies = d.state.policies
	if !d.file.has(policiesSection) {
		return
	}

	listed := map[string]bool{}
	for _, want := range d.file.policies {
		listed[want.Prefix] = true
		when := introducing
		if _, overrides := d.state.policies.For(want.Prefix); overrides || !d.PoliciesLast {
			when = governing
			d.policies = d.policies.With(want.Policy)
		} else {
			d.introduced = d.introduced.With(want.Policy)
		}

		have, exists := d.state.policies.Get(want.Prefix)
		if changes := policyChanges(have, want.Policy, exists); len(changes) > 0 {
			d.changePolicy(when, want.at, changes, change.SetPolicy{Policy: want.Policy})
		}
	}

	for _, have := range d.state.policies.All() {
		c := Change{Action: remove, Kind: policyKind, Name: have.Prefix}
		if listed[have.Prefix] || !d.Scope.covers(have.Prefix) || !d.prunesUnlisted(c.subject()) {
			continue
		}

		// A policy stays until the wider one that replaces it is set, so that its topics are never without one.
		when := introducing
		if _, replaced := d.introduced.For(have.Prefix); !replaced {
			when = governing
			d.policies = d.policies.Without(have.Prefix)
		}
		d.changePolicy(when, d.file.sections[policiesSection], []Change{c}, change.DeletePolicy{Prefix: have.Prefix})
	}
}

func (d *differ) changePolicy(when phase, at location, changes []Change, ch change.Change) {
	if when == governing {
		d.outdatesDryRun = true
	}
	d.add(step{when, at, changes, making(ch)})
}

// policyChanges returns one change for a new policy, and otherwise one for each field that differs.
func policyChanges(have, want policy.Policy, exists bool) []Change {
	var changes []Change
	var parts []string
	for _, diff := range change.PolicyDifferences(have, want) {
		parts = append(parts, diff.Field+" "+diff.After)
		detail := fmt.Sprintf("%s %s -> %s", diff.Field, cmp.Or(diff.Before, "(none)"), cmp.Or(diff.After, "(none)"))
		changes = append(changes, Change{Action: modify, Kind: policyKind, Name: want.Prefix, Detail: detail})
	}

	if !exists {
		return []Change{{Action: add, Kind: policyKind, Name: want.Prefix, Detail: strings.Join(parts, ", ")}}
	}
	return changes
}

// withPolicyDefaults returns a topic that also lists the present values of the configs that its policy sets at creation.
// Otherwise the next run would prune what the cluster has added to a topic of the file.
func (d *differ) withPolicyDefaults(t topic, have map[string]string) topic {
	configs := map[string]string{}
	for name := range d.policies.WithDefaults(t.name, nil) {
		if value, isSet := have[name]; isSet {
			configs[name] = value
		}
	}

	maps.Copy(configs, t.configs)
	t.configs = configs
	return t
}

func (s *State) listPolicies(list *yaml.Node) {
	for _, p := range s.policies.All() {
		n := item(list)
		putText(n, "prefix", p.Prefix)
		putText(n, "owner", p.Owner)
		putText(n, "description", p.Description)
		putText(n, "name_pattern", p.NamePattern)
		if p.MinReplicationFactor > 0 {
			put(n, "min_replication_factor", valueNode(p.MinReplicationFactor))
		}
		if p.MaxPartitions > 0 {
			put(n, "max_partitions", valueNode(p.MaxPartitions))
		}
		if p.MaxBytes > 0 {
			put(n, "max_bytes", valueNode(config.FormatBytes(p.MaxBytes)))
		}

		putEach(n, "bounds", p.Bounds, boundNode)
		putEach(n, "defaults", p.Defaults, typedNode)
		putTexts(n, "protect", p.Protect)
		putTexts(n, "exempt", p.Exempt)
	}
}

func typedNode(name, value string) *yaml.Node { return valueNode(topicOwner.typed(name, value)) }

func boundNode(name string, b policy.Bound) *yaml.Node {
	n := mappingNode()
	n.Style = yaml.FlowStyle
	if b.Min != "" {
		put(n, "min", typedNode(name, b.Min))
	}
	if b.Max != "" {
		put(n, "max", typedNode(name, b.Max))
	}
	putTexts(n, "allowed", b.Allowed)
	return n
}

// putText, putTexts and putEach add a key to a mapping, unless its value is empty.
func putText(n *yaml.Node, key, text string) {
	if text != "" {
		put(n, key, textNode(text))
	}
}

func putTexts[T ~string](n *yaml.Node, key string, texts []T) {
	if len(texts) == 0 {
		return
	}

	list := put(n, key, listNode())
	list.Style = yaml.FlowStyle
	for _, text := range texts {
		list.Content = append(list.Content, textNode(string(text)))
	}
}

func putEach[T any](n *yaml.Node, key string, values map[string]T, node func(name string, value T) *yaml.Node) {
	if len(values) == 0 {
		return
	}

	mapping := put(n, key, mappingNode())
	for _, name := range slices.Sorted(maps.Keys(values)) {
		put(mapping, name, node(name, values[name]))
	}
}
