package policy

import (
	"maps"
	"slices"
	"strings"
)

// Set holds a cluster's policies. It never changes, and is safe for concurrent use. A nil Set is empty.
type Set struct {
	byPrefix map[string]*compiled
}

// compiled is a policy with its regular expressions.
type compiled struct {
	Policy
	name   pattern
	exempt []*pattern
}

func compile(p Policy) *compiled {
	c := &compiled{Policy: p, name: pattern{text: p.NamePattern}}
	for _, text := range p.Exempt {
		c.exempt = append(c.exempt, &pattern{text: text})
	}
	return c
}

// NewSet returns a set of policies, or nil if there are none. The caller must not change them afterwards.
func NewSet(policies ...Policy) *Set {
	if len(policies) == 0 {
		return nil
	}

	s := &Set{byPrefix: make(map[string]*compiled, len(policies))}
	for _, p := range policies {
		s.byPrefix[p.Prefix] = compile(p)
	}
	return s
}

// With returns a set in which p replaces the policy of its prefix.
func (s *Set) With(p Policy) *Set {
	next := NewSet(p)
	if s != nil {
		added := next.byPrefix[p.Prefix]
		next.byPrefix = maps.Clone(s.byPrefix)
		next.byPrefix[p.Prefix] = added
	}
	return next
}

// Without returns a set without the policy of a prefix.
func (s *Set) Without(prefix string) *Set {
	if s == nil {
		return nil
	}

	rest := maps.Clone(s.byPrefix)
	delete(rest, prefix)
	if len(rest) == 0 {
		return nil
	}
	return &Set{byPrefix: rest}
}

// Len returns the number of policies.
func (s *Set) Len() int {
	if s == nil {
		return 0
	}
	return len(s.byPrefix)
}

// All returns the policies in order of prefix. The caller must not change their maps and slices.
func (s *Set) All() []Policy {
	if s == nil {
		return nil
	}

	all := make([]Policy, 0, len(s.byPrefix))
	for _, p := range s.byPrefix {
		all = append(all, p.Policy)
	}
	slices.SortFunc(all, func(a, b Policy) int { return strings.Compare(a.Prefix, b.Prefix) })
	return all
}

// Get returns the policy with exactly this prefix.
func (s *Set) Get(prefix string) (p Policy, ok bool) {
	if s == nil || s.byPrefix[prefix] == nil {
		return Policy{}, false
	}
	return s.byPrefix[prefix].Policy, true
}

// For returns the policy that decides a topic's rules.
func (s *Set) For(topic string) (p Policy, ok bool) {
	if deciding := s.deciding(topic); deciding != nil {
		return deciding.Policy, true
	}
	return Policy{}, false
}

// deciding returns the matching policy with the longest prefix, or nil.
func (s *Set) deciding(topic string) *compiled {
	if all := s.matching(topic); len(all) > 0 {
		return all[0]
	}
	return nil
}

// matching returns the policies whose budgets apply to a topic, the longest prefix first.
func (s *Set) matching(topic string) []*compiled {
	if s == nil || isInternal(topic) {
		return nil
	}

	var all []*compiled
	for n := min(len(topic), maxPrefix); n > 0; n-- {
		if p := s.byPrefix[topic[:n]]; p != nil {
			all = append(all, p)
		}
	}
	if p := s.byPrefix[AllTopics]; p != nil {
		all = append(all, p)
	}
	return all
}

// exemptsFrom reports whether a topic is exempt from the byte budget of one of its policies. That policy can exempt it,
// and so can any with a longer prefix.
func (s *Set) exemptsFrom(budget *compiled, topic string) bool {
	for _, p := range s.matching(topic) {
		if p.exempts(topic) {
			return true
		}
		if p == budget {
			break
		}
	}
	return false
}

func (p *compiled) allowsName(topic string) bool {
	return p.NamePattern == "" || p.name.matches(topic)
}

func (p *compiled) exempts(topic string) bool {
	return slices.ContainsFunc(p.exempt, func(e *pattern) bool { return e.matches(topic) })
}
