package auth

import (
	"cmp"
	"iter"
	"slices"

	"github.com/chronik-go/chronik/internal/base/cow"
)

// This file finds ACLs without reading those of other principals and resources.

func compareResources(a, b Resource) int {
	return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Pattern, b.Pattern), cmp.Compare(a.Name, b.Name))
}

// names says whether a principal has an ACL among the rules.
func (r rules) names(p Principal) bool {
	if len(r) == 0 {
		return false
	}
	_, named := r.runOf(p).by[p]
	return named
}

// reindexed returns ACLs.patterns after the ACLs in changed were added or removed. now has the resulting rules.
func reindexed(old cow.Map[Principal, []Resource], now cow.Map[Resource, rules], changed ...[]ACL) cow.Map[Principal, []Resource] {
	touched := map[Principal][]Resource{}
	for _, acls := range changed {
		for _, a := range acls {
			touched[a.Principal] = append(touched[a.Principal], a.Resource)
		}
	}

	index := old.Edit()
	for who, resources := range touched {
		slices.SortFunc(resources, compareResources)
		rest := old.At(who)
		next := make([]Resource, 0, len(rest)+len(resources))
		for _, r := range slices.Compact(resources) {
			at, had := slices.BinarySearchFunc(rest, r, compareResources)
			next = append(next, rest[:at]...)
			if had {
				at++
			}
			rest = rest[at:]

			if now.At(r).names(who) {
				next = append(next, r)
			}
		}

		if next = append(next, rest...); len(next) > 0 {
			index.Put(who, next)
		} else {
			index.Delete(who)
		}
	}
	return index.Map()
}

// candidates yields runs that together have all ACLs that a filter selects. They have few others if it names a
// principal or a resource.
func (s *ACLs) candidates(f Filter) iter.Seq[*run] {
	return func(yield func(*run) bool) {
		if f.Principal != nil && f.Name == nil {
			who := Principal(*f.Principal)
			for _, r := range s.patterns.At(who) {
				if !yield(s.rules.At(r).runOf(who)) {
					return
				}
			}
			return
		}

		for r := range s.candidateRules(f) {
			if f.Principal != nil {
				r = rules{r.runOf(Principal(*f.Principal))}
			}
			for _, part := range r {
				if !yield(part) {
					return
				}
			}
		}
	}
}

// candidateRules yields the rules of the patterns that a filter's name may select.
func (s *ACLs) candidateRules(f Filter) iter.Seq[rules] {
	if f.Name == nil {
		return func(yield func(rules) bool) {
			for _, r := range s.rules.All() {
				if !yield(r) {
					return
				}
			}
		}
	}

	var found []rules
	for kind := range ResourceType(len(s.lengths)) {
		s.each(kind, *f.Name, func(r rules) { found = append(found, r) })
	}
	return slices.Values(found)
}

// Cost returns how many ACLs List reads for a filter.
func (s *ACLs) Cost(f Filter) (n int) {
	if s == nil || f.Name == nil && f.Principal == nil {
		return s.Len()
	}
	for part := range s.candidates(f) {
		n += len(part.acls)
	}
	return n
}

// ACLsOf yields the ACLs that apply to an identity: its user's, then its groups', then those for all users.
func (p *Policy) ACLsOf(who Identity) iter.Seq[ACL] {
	who = p.counted(who)
	member, denyOnly := who.SplitGroups()

	principals := append([]Principal{who.Principal}, member...)
	for _, marked := range denyOnly {
		principals = append(principals, marked[len(denyOnlyMark):])
	}

	return func(yield func(ACL) bool) {
		for _, principal := range append(principals, Everyone) {
			filter := Everything
			filter.Principal = new(string(principal))
			for _, acl := range p.ACLs.List(filter) {
				applies := acl.Permission == Deny || who.inherits(principal)
				if applies && !yield(acl) {
					return
				}
			}
		}
	}
}
