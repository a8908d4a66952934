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

// adoptResolved is adopt for configs whose placeholders were resolved. Releases up to 0.7.0 took all placeholders literally, and
// their nodes must still start. So if only the literal values are valid, it uses those, and warns.
func (n *Node) adoptResolved(hostname func() (string, error)) {
	literal := n.unresolved()
	n.adopt(hostname)
	if literal == nil {
		return
	}

	invalid, ok := errors.AsType[*ValidationError](n.Validate())
	if !ok {
		return
	}
	literal.adopt(hostname)
	if literal.Validate() != nil {
		return
	}

	for _, p := range invalid.Problems {
		literal.note("the file's placeholders are taken literally, because the node could not start with their values: %s", p)
	}
	literal.mayLackPeers = literal.mayLackPeers || n.mayLackPeers
	*n = *literal
}

// unresolved returns a copy of the node whose broker configs have their placeholders again, or nil if none was resolved.
func (n *Node) unresolved() *Node {
	literal := *n
	literal.Kafka = maps.Clone(n.Kafka)
	literal.placeholders = maps.Clone(n.placeholders)
	for name, p := range n.placeholders {
		if _, set := n.Kafka[name]; set && p.failure == nil {
			literal.Kafka[name] = p.written
			delete(literal.placeholders, name)
		}
	}
	if len(literal.placeholders) == len(n.placeholders) {
		return nil
	}

	// Adopting the configs changes these fields.
	literal.given = maps.Clone(n.given)
	literal.origins = maps.Clone(n.origins)
	literal.fromFile = maps.Clone(n.fromFile)
	literal.written = maps.Clone(n.written)
	literal.problems = slices.Clone(n.problems)
	literal.notes = slices.Clone(n.notes)
	literal.sizes = slices.Clone(n.sizes)
	literal.unserved = slices.Clone(n.unserved)
	return &literal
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
