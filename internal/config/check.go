package config

import (
	"fmt"
	"maps"
	"slices"
)

// This file has the functions for checking a configuration without starting a node.

// Reject adds a problem for Validate to report. The flag is empty if the problem concerns no flag.
func (n *Node) Reject(flag, text string) {
	n.problems = append(n.problems, Problem{Flag: flag, Text: text})
}

// Unread returns err, Load's error for an unreadable config file, together with the problems of the other settings.
// Settings are not checked against each other then, because the file's settings are missing.
func (n *Node) Unread(err error) error {
	if len(n.problems) == 0 {
		return err
	}
	return &ValidationError{Problems: append(slices.Clone(n.problems), Problem{Text: err.Error()})}
}

// Ineffective returns a line for each broker config that is set and has no effect.
func (n *Node) Ineffective() (lines []string) {
	for _, name := range slices.Sorted(maps.Keys(n.Kafka)) {
		if d, ok := Brokers.Lookup(name); ok && d.Inert {
			lines = append(lines, name+": "+d.Doc)
		}
	}
	return lines
}

// Given returns a line for each setting that was given, with its effective value and where that came
// from.
func (n *Node) Given() (lines []string) {
	for _, s := range settings() {
		if _, given := n.origins[s.name]; !given || s.name == kafkaSetting {
			continue
		}
		line := fmt.Sprintf("--%s=%s", s.name, n.shown(n.origins[s.name], s.get(n)))
		if from := n.origins[s.name]; from != "" {
			line += " (from " + from + ")"
		}
		lines = append(lines, line)
	}
	for _, name := range slices.Sorted(maps.Keys(n.Kafka)) {
		value := n.shown(name, n.Kafka[name])
		if d, ok := Brokers.Lookup(name); ok && d.Secret {
			value = "(not shown)"
		}
		lines = append(lines, fmt.Sprintf("--%s %s=%s", kafkaSetting, name, value))
	}
	return lines
}
