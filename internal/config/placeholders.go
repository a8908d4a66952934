package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file resolves the placeholders in a node's config file. Values from flags, variables and clients are never
// resolved. conceal.go keeps the resolved values out of messages.

// placeholder is a config's value that refers to a config provider.
type placeholder struct {
	written  string
	resolved string
	failure  error // why written is used as it is; nil if it was resolved
}

var (
	errNotInFile    = errors.New("only the broker configs in the file of --config are resolved")
	errSeveralLines = errors.New("its value has several lines")
)

// resolvePlaceholders replaces the placeholders in those broker configs that come from the file.
func (n *Node) resolvePlaceholders(p providers) {
	for _, s := range settings() {
		if HasPlaceholder(s.get(n)) && s.kind != "dir" && s.kind != "file" && s.kind != "url" { // noteVariables covers paths.
			n.note("--%s has a placeholder that is taken literally: %v", s.name, errNotInFile)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(n.Kafka)) {
		written := n.Kafka[name]
		if !HasPlaceholder(written) {
			continue
		}
		if !n.fromFile[name] {
			n.keepPlaceholder(name, written, errNotInFile)
			continue
		}

		resolved, err := resolveConfig(p, name, written)
		if err != nil {
			n.keepPlaceholder(name, written, err)
			continue
		}
		n.Kafka[name] = resolved
		n.placeholders[name] = placeholder{written: written, resolved: resolved}
	}
}

// resolveConfig returns the value that a config of the file stands for.
func resolveConfig(p providers, name, written string) (string, error) {
	if flag := ownFlags[name]; flag == "node-id" || flag == "data-dir" {
		return "", fmt.Errorf("its value could not be kept out of the log, so give --%s or %s", flag, settingNamed(flag).env())
	}

	resolved, err := p.resolve(written)
	if err != nil {
		return "", err
	}
	if strings.ContainsAny(resolved, "\r\n") && !ofSecurity(name) { // Keys and certificates have several lines.
		return "", errSeveralLines
	}
	return resolved, nil
}

// keepPlaceholder records that a config's value is used as it was written, and warns of that.
func (n *Node) keepPlaceholder(name, written string, why error) {
	n.placeholders[name] = placeholder{written: written, failure: why}
	n.note("%s has a placeholder that is taken literally: %v", name, why)
}

// refuseLiteralPlaceholders reports the unresolved placeholders that may stand for a secured listener or for other
// brokers.
func (n *Node) refuseLiteralPlaceholders() {
	for _, name := range []string{protocolMap, quorumVoters, quorumServers} {
		if HasPlaceholder(n.Kafka[name]) {
			n.problem(kafkaSetting, "without the value of %s, the node could be open or form a cluster of its own: "+
				"write the value out", name)
		}
	}
}

// explain conceals the resolved values in a problem, and adds why the placeholder of a config that it names was not
// resolved. The warnings that say so are not printed for an invalid configuration.
func (n *Node) explain(problem Problem) Problem {
	subject := problem.String()
	problem.Text = n.concealIn(problem.Text, subject)
	for _, name := range slices.Sorted(maps.Keys(n.placeholders)) {
		if why := n.placeholders[name].failure; why != nil && strings.Contains(subject, name) && !ofSecurity(name) {
			problem.Text += fmt.Sprintf("; the placeholder in %s is taken literally: %v", name, why)
		}
	}
	return problem
}
