package policy

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/config"
)

// Violation is a rule that a topic breaks, or that a change would break.
type Violation struct {
	// Topic is empty for a budget that the existing topics exceed together.
	Topic string `json:"topic,omitempty"`
	// Prefix and Owner are those of the policy.
	Prefix string `json:"prefix"`
	Owner  string `json:"owner,omitempty"`
	// Rule is the name of the policy's field, such as max_partitions.
	Rule string `json:"rule"`
	// Detail is a clause with the limit and today's usage.
	Detail string `json:"detail"`

	remedy string // the command that lifts a protection
}

// Error returns the message for the client whose request is rejected.
func (v *Violation) Error() string {
	text := fmt.Sprintf("topic %q would violate the rule %s of the policy for %q: %s", v.Topic, v.Rule, v.Prefix, v.Detail)
	if v.Owner != "" {
		text += "; the policy's owner is " + v.Owner
	}
	if v.remedy != "" {
		text += "; an administrator can lift the protection with: " + v.remedy
	}
	return text
}

func (p *compiled) violation(topic, rule, format string, args ...any) *Violation {
	return &Violation{Topic: topic, Prefix: p.Prefix, Owner: p.Owner, Rule: rule, Detail: fmt.Sprintf(format, args...)}
}

// protection returns the violation of a protection, with the command that lifts it.
func (p *compiled) protection(broken Protection, topic, format string, args ...any) *Violation {
	var others []string
	for _, other := range p.Protect {
		if other != broken {
			others = append(others, string(other))
		}
	}

	v := p.violation(topic, "protect", format, args...)
	v.remedy = fmt.Sprintf("chronik policy set '%s' --protect '%s'", p.Prefix, strings.Join(others, ","))
	return v
}

// CheckDeletion returns nil if a topic may be deleted.
func (s *Set) CheckDeletion(topic string) *Violation {
	if p := s.deciding(topic); p != nil && p.Protects(Deletion) {
		return p.protection(Deletion, topic, "the topic is protected from deletion")
	}
	return nil
}

// CheckTruncation returns nil if a client may delete a topic's oldest records.
func (s *Set) CheckTruncation(topic string) *Violation {
	if p := s.deciding(topic); p != nil && p.Protects(Truncation) && !p.exempts(topic) {
		return p.protection(Truncation, topic, "the topic is protected from truncation")
	}
	return nil
}

// CheckReassignment returns nil if the number of a partition's replicas may change from before to after.
func (s *Set) CheckReassignment(topic string, before, after int) *Violation {
	if p := s.deciding(topic); p != nil && after < before {
		return p.checkReplicas(topic, after)
	}
	return nil
}

// CheckKeptJobs returns nil if a group's share.keep.unfinished may change between two values. That config overrides the
// retention.ms of the topics that it names, so their maximum applies to it.
func (s *Set) CheckKeptJobs(before, after string) *Violation {
	had, _ := config.ParseKept(before) // An invalid value keeps nothing.
	kept, _ := config.ParseKept(after)
	for _, topic := range kept.Topics() {
		p := s.deciding(topic)
		if p == nil || p.exempts(topic) || kept[topic] <= had[topic] {
			continue
		}

		age := strconv.FormatInt(kept[topic].Milliseconds(), 10)
		if bound := p.Bounds[retentionMs]; bound.above(retentionMs, age) {
			return p.violation(topic, "bounds", "%s must be %s, and %s would keep records for %s",
				retentionMs, bound.Describe(retentionMs), config.ShareKeep, Show(retentionMs, age))
		}
	}
	return nil
}

// MaxRetention returns the highest retention.ms that a topic's policy allows, or 0 if it sets no such bound.
func (s *Set) MaxRetention(topic string) time.Duration {
	p := s.deciding(topic)
	if p == nil || p.exempts(topic) || p.Bounds[retentionMs].Max == "" {
		return 0
	}

	ms, _ := strconv.ParseInt(normalized(retentionMs, p.Bounds[retentionMs].Max), 10, 64)
	return max(config.Milliseconds(ms), 0)
}

func (p *compiled) checkName(topic string) *Violation {
	if p.allowsName(topic) {
		return nil
	}
	return p.violation(topic, "name_pattern", "the name must match %s", p.NamePattern)
}

func (p *compiled) checkReplicas(topic string, replicas int) *Violation {
	if replicas >= p.MinReplicationFactor {
		return nil
	}
	return p.violation(topic, "min_replication_factor", "the replication factor must be at least %d, not %d", p.MinReplicationFactor, replicas)
}

// bounded returns the sorted names of the configs whose bounds apply to a topic.
func (p *compiled) bounded(topic string) []string {
	names := slices.Sorted(maps.Keys(p.Bounds))
	if p.exempts(topic) {
		return slices.DeleteFunc(names, decidesRetention)
	}
	return names
}

// brokenBounds returns a violation for each of a topic's configs that is outside its bound.
func (p *compiled) brokenBounds(topic string, v config.Values) []*Violation {
	var broken []*Violation
	for _, name := range p.bounded(topic) {
		if !p.Bounds[name].admits(name, effective(v, name)) {
			broken = append(broken, p.outOfBounds(topic, name, v))
		}
	}
	return broken
}

// checkBounds returns a violation if a change takes a config outside its bound, or further outside.
func (p *compiled) checkBounds(topic string, before, after config.Values) *Violation {
	for _, name := range p.bounded(topic) {
		today := effective(before, name)
		if p.Bounds[name].worsens(name, today, effective(after, name)) {
			violation := p.outOfBounds(topic, name, after)
			violation.Detail += ", and is " + Show(name, today) + " today"
			return violation
		}
	}
	return nil
}

func (p *compiled) outOfBounds(topic, name string, v config.Values) *Violation {
	return p.violation(topic, "bounds", "%s must be %s, not %s%s", name, p.Bounds[name].Describe(name), Show(name, effective(v, name)), whyUnlimited(name, v))
}

// whyUnlimited explains a retention limit that has no effect. It returns "" for other configs.
func whyUnlimited(name string, v config.Values) string {
	if isRetentionLimit(name) && !v.Has(cleanupPolicy, "delete") {
		return " (cleanup.policy lacks delete)"
	}
	return ""
}
