package kafkatools

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/base/inputs"
	"github.com/chronik-go/chronik/internal/config"
)

// properties are the settings of a Java client, reader or formatter.
type properties map[string]string

// readProperties returns the properties in file, which may be "", overridden by pairs of name=value.
func readProperties(file string, pairs []string) (properties, error) {
	all := properties{}
	if file != "" {
		raw, err := inputs.ReadSettings(file)
		if err != nil {
			return nil, err
		}
		values, err := config.ClientProperties(raw)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		maps.Copy(all, values)
	}
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		all[name] = value
	}
	return all, nil
}

// take removes a property and returns its value, or fallback if it is not set.
func (p properties) take(name, fallback string) string {
	value, set := p[name]
	if !set {
		return fallback
	}
	delete(p, name)
	return value
}

func (p properties) takeBool(name string, fallback bool) bool {
	return strings.EqualFold(strings.TrimSpace(p.take(name, fmt.Sprint(fallback))), "true")
}

// reject returns an error if one of the named properties is set.
func (p properties) reject(names ...string) error {
	for _, name := range names {
		if p[name] != "" {
			return fmt.Errorf("the property %s is %w", name, errUnsupported)
		}
	}
	return nil
}

// noteIgnored names the properties that nothing has taken. Kafka's readers and formatters ignore unknown ones too.
func (in *invocation) noteIgnored(p properties) {
	for _, name := range slices.Sorted(maps.Keys(p)) {
		in.note("the property " + name + " has no effect")
	}
}

// choose returns the entry of choices that the value of a setting names.
func choose[T any](setting, value string, choices map[string]T) (T, error) {
	chosen, ok := choices[strings.TrimSpace(value)]
	if !ok {
		return chosen, fmt.Errorf("%s takes %s; %q is %w", setting, strings.Join(slices.Sorted(maps.Keys(choices)), ", "), value, errUnsupported)
	}
	return chosen, nil
}

// oneOf returns the one flag of names that is given.
func (in *invocation) oneOf(names ...string) (string, error) {
	given := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !in.flags.Changed(name) })
	if len(given) != 1 {
		return "", errors.New("give one of --" + strings.Join(names, ", --"))
	}
	return given[0], nil
}

// alias adds a further name for a flag. Kafka has renamed many options, and scripts use both names.
func (in *invocation) alias(name, of string) {
	in.flags.Var(in.flags.Lookup(of).Value, name, "the same as --"+of)
}
