package change

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/config"
)

// PolicyField is one part of a topic policy as people type it. The flags of chronik policy set, the console's form and
// the differences that chronik apply shows are all made from PolicyFields.
type PolicyField struct {
	// Name is that of the flag.
	Name string
	Help string
	// Many says that the field takes several values.
	Many bool
	// ofConfigs says that the values have the form CONFIG=VALUE.
	ofConfigs bool
	// Get returns the field's values, or none if it is not set.
	Get func(p policy.Policy) []string
	// Set changes the field. Values of the form CONFIG=VALUE are added to those that it has, and the others replace them.
	// An empty value removes the rule. Set does not change the maps and slices that p had before.
	Set func(p *policy.Policy, values []string) error
}

// Show returns the field's values in one line, or "" if it is not set.
func (f PolicyField) Show(p policy.Policy) string { return strings.Join(f.Get(p), " ") }

// Edits returns the values with which Set changes the field from its state in before to that in after.
func (f PolicyField) Edits(before, after policy.Policy) []string {
	had := f.Get(before)
	edits := f.Get(after)
	switch {
	case slices.Equal(had, edits):
		return nil
	case !f.ofConfigs && len(edits) == 0:
		return []string{""}
	case !f.ofConfigs:
		return edits
	}

	for _, old := range had {
		name, _, _ := strings.Cut(old, "=")
		if !slices.ContainsFunc(edits, func(edit string) bool { return strings.HasPrefix(edit, name+"=") }) {
			edits = append(edits, name+"=")
		}
	}
	return slices.DeleteFunc(edits, func(edit string) bool { return slices.Contains(had, edit) })
}

// PolicyFields has all fields of a policy except for its prefix.
var PolicyFields = []PolicyField{
	textField("owner", "who is responsible for the topics", func(p *policy.Policy) *string { return &p.Owner }),
	textField("description", "what the topics are for", func(p *policy.Policy) *string { return &p.Description }),
	textField("name-pattern", "a regular expression for the whole name of a new topic", func(p *policy.Policy) *string { return &p.NamePattern }),
	countField("min-replication-factor", "the lowest replication factor", func(p *policy.Policy) *int { return &p.MinReplicationFactor }),
	countField("max-partitions", "the budget for the partitions of all topics", func(p *policy.Policy) *int { return &p.MaxPartitions }),
	{
		Name: "max-bytes", Help: "the budget for the sum of retention.bytes over all partitions, such as 500GiB",
		Get: getMaxBytes, Set: setMaxBytes,
	},
	limitField("min", "the lowest value of a config, such as retention.ms=1h", func(b *policy.Bound) *string { return &b.Min }),
	limitField("max", "the highest value of a config, such as retention.ms=30d", func(b *policy.Bound) *string { return &b.Max }),
	{
		Name: "allow", Help: "the allowed values of a config, such as compression.type=lz4,zstd",
		Many: true, ofConfigs: true, Get: getAllowed, Set: setAllowed,
	},
	{
		Name: "default", Help: "a config for new topics that do not set it, such as retention.bytes=1GiB",
		Many: true, ofConfigs: true, Get: getDefaults, Set: setDefaults,
	},
	{Name: "protect", Help: "what is forbidden, with commas: deletion, truncation, retention, cleanup_policy", Get: getProtect, Set: setProtect},
	{Name: "exempt", Help: "a regular expression for topics without rules on retention and truncation", Many: true, Get: getExempt, Set: setExempt},
}

// PolicyDifference is a field in which two policies differ. An empty value means that the field is not set.
type PolicyDifference struct{ Field, Before, After string }

// PolicyDifferences compares two policies.
func PolicyDifferences(before, after policy.Policy) []PolicyDifference {
	var all []PolicyDifference
	for _, f := range PolicyFields {
		if !slices.Equal(f.Get(before), f.Get(after)) {
			all = append(all, PolicyDifference{f.Name, f.Show(before), f.Show(after)})
		}
	}
	return all
}

// nonEmpty returns the values that are not empty.
func nonEmpty(values ...string) []string {
	return slices.DeleteFunc(slices.Clone(values), func(value string) bool { return value == "" })
}

// lastValue returns the value of a field that takes only one.
func lastValue(values []string) string {
	if len(values) == 0 {
		return ""
	}
	return strings.TrimSpace(values[len(values)-1])
}

func textField(name, help string, field func(*policy.Policy) *string) PolicyField {
	get := func(p policy.Policy) []string { return nonEmpty(*field(&p)) }
	set := func(p *policy.Policy, values []string) error {
		*field(p) = lastValue(values)
		return nil
	}
	return PolicyField{Name: name, Help: help, Get: get, Set: set}
}

func countField(name, help string, field func(*policy.Policy) *int) PolicyField {
	get := func(p policy.Policy) []string {
		if *field(&p) == 0 {
			return nil
		}
		return []string{strconv.Itoa(*field(&p))}
	}
	set := func(p *policy.Policy, values []string) error {
		typed := lastValue(values)
		n, err := strconv.Atoi(typed)
		if typed != "" && (err != nil || n < 1) {
			return fmt.Errorf("%s: %q is not a number above 0; an empty value sets no limit", name, typed)
		}
		*field(p) = n
		return nil
	}
	return PolicyField{Name: name, Help: help, Get: get, Set: set}
}

func getMaxBytes(p policy.Policy) []string {
	if p.MaxBytes == 0 {
		return nil
	}
	return []string{config.FormatBytes(p.MaxBytes)}
}

func setMaxBytes(p *policy.Policy, values []string) error {
	typed := lastValue(values)
	n, err := config.ParseBytes(typed)
	if typed != "" && (err != nil || n < 1) {
		return fmt.Errorf("max-bytes: %q is not a size above 0, such as 500GiB; an empty value sets no limit", typed)
	}
	p.MaxBytes = n
	return nil
}

// eachConfig calls set for each value of the form CONFIG=VALUE, with the value in Kafka's form.
func eachConfig(values []string, set func(name, value string)) error {
	for _, typed := range nonEmpty(values...) {
		name, value, ok := strings.Cut(typed, "=")
		if !ok {
			return fmt.Errorf("%q is not of the form CONFIG=VALUE", typed)
		}

		def, err := config.Topics.Find(strings.TrimSpace(name))
		if err != nil {
			return err
		}
		value, err = ParseConfigValue(config.Topics, def.Name, strings.TrimSpace(value))
		if err != nil {
			return err
		}
		set(def.Name, value)
	}
	return nil
}

// typedConfigs returns CONFIG=VALUE in order of name, for each config for which value returns some text.
func typedConfigs[T any](configs map[string]T, value func(T) string) []string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		text := TypedValue(config.Topics, name, value(configs[name]))
		if text != "" {
			all = append(all, name+"="+text)
		}
	}
	return all
}

// editBounds changes the bound of each config that values name, and removes a bound that is then empty.
func editBounds(p *policy.Policy, values []string, edit func(b *policy.Bound, value string)) error {
	p.Bounds = maps.Collect(maps.All(p.Bounds))
	return eachConfig(values, func(name, value string) {
		bound := p.Bounds[name]
		edit(&bound, value)
		p.Bounds[name] = bound
		if bound.Min == "" && bound.Max == "" && len(bound.Allowed) == 0 {
			delete(p.Bounds, name)
		}
	})
}

func limitField(name, help string, limit func(*policy.Bound) *string) PolicyField {
	get := func(p policy.Policy) []string {
		return typedConfigs(p.Bounds, func(b policy.Bound) string { return *limit(&b) })
	}
	set := func(p *policy.Policy, values []string) error {
		return editBounds(p, values, func(b *policy.Bound, value string) { *limit(b) = value })
	}
	return PolicyField{Name: name, Help: help, Many: true, ofConfigs: true, Get: get, Set: set}
}

func getAllowed(p policy.Policy) []string {
	return typedConfigs(p.Bounds, func(b policy.Bound) string { return strings.Join(b.Allowed, ",") })
}

func setAllowed(p *policy.Policy, values []string) error {
	return editBounds(p, values, func(b *policy.Bound, value string) { b.Allowed = config.SplitList(value) })
}

func getDefaults(p policy.Policy) []string {
	return typedConfigs(p.Defaults, func(value string) string { return value })
}

func setDefaults(p *policy.Policy, values []string) error {
	p.Defaults = maps.Collect(maps.All(p.Defaults))
	return eachConfig(values, func(name, value string) {
		p.Defaults[name] = value
		if value == "" {
			delete(p.Defaults, name)
		}
	})
}

func getProtect(p policy.Policy) []string {
	var names []string
	for _, protection := range policy.Protections {
		if p.Protects(protection) {
			names = append(names, string(protection))
		}
	}
	return nonEmpty(strings.Join(names, ","))
}

func setProtect(p *policy.Policy, values []string) error {
	p.Protect = nil
	for _, name := range nonEmpty(config.SplitList(strings.Join(values, ","))...) {
		p.Protect = append(p.Protect, policy.Protection(name))
	}
	return nil
}

func getExempt(p policy.Policy) []string { return p.Exempt }

func setExempt(p *policy.Policy, values []string) error {
	p.Exempt = nonEmpty(values...)
	return nil
}
