package auth

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"
	"sort"

	"github.com/chronik-go/chronik/internal/base/cow"
)

// ACLs is a set of ACLs that never changes. It finds the ACLs for one resource with a few lookups, however many ACLs
// there are: one for the name, one for the wildcard, and one for each distinct prefix length. The nil set is empty.
type ACLs struct {
	n     int
	rules cow.Map[Resource, rules]
	// patterns has the sorted resource patterns on which each principal has ACLs.
	patterns cow.Map[Principal, []Resource]
	// lengths has, by resource type, the lengths that prefixes have.
	lengths [UserResource + 1][]prefixLength
}

// prefixLength says how many patterns have a prefix of that many bytes.
type prefixLength struct{ bytes, patterns int }

// rules are the ACLs of one resource pattern, in order. They are divided into chunks called runs, so that a change
// copies few of them. No run is empty, and all ACLs of a principal are in one run.
type rules []*run

// runACLs is the usual number of ACLs in a run. A run is divided when it has twice as many.
const runACLs = 64

// run has the ACLs of a pattern for some principals.
type run struct {
	acls []ACL // sorted
	by   map[Principal]grants
}

// grants holds the operations that a pattern's ACLs allow and deny for one principal.
type grants struct {
	everywhere aclEffect
	from       map[netip.Addr]aclEffect // for single hosts
}

// aclEffect holds the operations that ACLs allow, and those that they deny.
type aclEffect struct {
	allow, deny Operations
}

func (v aclEffect) and(w aclEffect) aclEffect { return aclEffect{v.allow | w.allow, v.deny | w.deny} }

// granted returns the operations that an ACL concerns. A principal that is allowed to read, write,
// delete or alter a resource may also describe it, and one that may alter its configs may describe
// them. A denial implies nothing.
func (a ACL) granted() Operations {
	switch {
	case a.Operation == All:
		return allOperations
	case a.Permission == Deny:
	case a.Operation == Read, a.Operation == Write, a.Operation == Delete, a.Operation == Alter:
		return setOf(a.Operation, Describe)
	case a.Operation == AlterConfigs:
		return setOf(AlterConfigs, DescribeConfigs)
	}
	return setOf(a.Operation)
}

// Len returns the number of ACLs.
func (s *ACLs) Len() int {
	if s == nil {
		return 0
	}
	return s.n
}

// Has says whether the set has an ACL.
func (s *ACLs) Has(a ACL) bool {
	if s == nil {
		return false
	}
	r, ok := s.rules.Get(a.Resource)
	if ok {
		_, ok = slices.BinarySearchFunc(r.runOf(a.Principal).acls, a, ACL.Compare)
	}
	return ok
}

// List returns the ACLs that a filter selects, sorted.
func (s *ACLs) List(f Filter) []ACL { return slices.SortedFunc(s.Unsorted(f), ACL.Compare) }

// Unsorted yields the ACLs that a filter selects without copying them, in any order.
func (s *ACLs) Unsorted(f Filter) iter.Seq[ACL] {
	return func(yield func(ACL) bool) {
		if s == nil {
			return
		}
		if a, one := f.Exact(); one {
			if s.Has(a) {
				yield(a)
			}
			return
		}
		for part := range s.candidates(f) {
			for _, a := range part.acls {
				if f.Matches(a) && !yield(a) {
					return
				}
			}
		}
	}
}

// With returns the set without the ACLs in remove and with those in add: s if that changes nothing,
// and nil if none is left. Only the runs that change are rebuilt.
func (s *ACLs) With(add, remove []ACL) *ACLs {
	type edit struct{ add, remove []ACL }
	edits := map[Resource]edit{}
	for _, a := range add {
		e := edits[a.Resource]
		edits[a.Resource] = edit{append(e.add, a), e.remove}
	}
	for _, a := range remove {
		e := edits[a.Resource]
		edits[a.Resource] = edit{e.add, append(e.remove, a)}
	}
	next := &ACLs{}
	if s != nil {
		*next = *s
	}
	rules, changed := next.rules.Edit(), false
	for r, e := range edits {
		old := rules.At(r)
		now := old.with(e.add, e.remove)
		if slices.Equal(now, old) {
			continue
		}
		changed = true
		next.n += now.len() - old.len()
		if len(now) > 0 {
			rules.Put(r, now)
		} else {
			rules.Delete(r)
		}
		if r.Pattern == Prefixed && len(old) == 0 {
			next.lengths[r.Type] = countPrefix(next.lengths[r.Type], len(r.Name), 1)
		} else if r.Pattern == Prefixed && len(now) == 0 {
			next.lengths[r.Type] = countPrefix(next.lengths[r.Type], len(r.Name), -1)
		}
	}
	if !changed {
		return s
	}
	if next.n == 0 {
		return nil
	}
	next.rules = rules.Map()
	next.patterns = reindexed(next.patterns, next.rules, add, remove)
	return next
}

// countPrefix returns a copy of the lengths with n more patterns of one length.
func countPrefix(lengths []prefixLength, bytes, n int) []prefixLength {
	lengths = slices.Clone(lengths)
	i := slices.IndexFunc(lengths, func(l prefixLength) bool { return l.bytes == bytes })
	if i < 0 {
		return append(lengths, prefixLength{bytes, n})
	}
	if lengths[i].patterns += n; lengths[i].patterns == 0 {
		lengths = slices.Delete(lengths, i, i+1)
	}
	return lengths
}

// len returns the number of ACLs.
func (r rules) len() (n int) {
	for _, part := range r {
		n += len(part.acls)
	}
	return n
}

// runOf returns the only run that may have ACLs of a principal. r must not be empty.
func (r rules) runOf(p Principal) *run {
	return r[sort.Search(len(r)-1, func(i int) bool { return r[i+1].acls[0].Principal > p })]
}

// with returns the rules without the ACLs in remove and with those in add. It sorts both lists.
// Runs that do not change are shared with r.
func (r rules) with(add, remove []ACL) (next rules) {
	slices.SortFunc(add, ACL.Compare)
	slices.SortFunc(remove, ACL.Compare)
	if len(r) == 0 {
		return appendRuns(nil, slices.Compact(add))
	}
	for i, old := range r {
		// cut divides a list into the ACLs for this run and those for later runs.
		cut := func(list []ACL) (here, later []ACL) {
			n := sort.Search(len(list), func(k int) bool {
				return i+1 < len(r) && list[k].Principal >= r[i+1].acls[0].Principal
			})
			return list[:n], list[n:]
		}
		var added, removed []ACL
		added, add = cut(add)
		removed, remove = cut(remove)
		if len(added)+len(removed) == 0 {
			next = append(next, old)
			continue
		}
		acls := slices.DeleteFunc(slices.Clone(old.acls), func(a ACL) bool {
			_, found := slices.BinarySearchFunc(removed, a, ACL.Compare)
			return found
		})
		acls = append(acls, added...)
		slices.SortFunc(acls, ACL.Compare)
		if acls = slices.Compact(acls); slices.Equal(acls, old.acls) {
			next = append(next, old)
		} else {
			next = appendRuns(next, acls)
		}
	}
	return next
}

// appendRuns appends runs with copies of the ACLs, which are sorted.
func appendRuns(r rules, acls []ACL) rules {
	for len(acls) > 0 {
		n := len(acls)
		if n >= 2*runACLs {
			n = runACLs
		}
		for n < len(acls) && acls[n].Principal == acls[n-1].Principal {
			n++
		}
		r, acls = append(r, newRun(slices.Clone(acls[:n]))), acls[n:]
	}
	return r
}

func newRun(acls []ACL) *run {
	r := &run{acls: acls, by: map[Principal]grants{}}
	for _, a := range acls {
		v := aclEffect{allow: a.granted()}
		if a.Permission == Deny {
			v = aclEffect{deny: v.allow}
		}
		g := r.by[a.Principal]
		if a.Host == Wildcard {
			g.everywhere = g.everywhere.and(v)
		} else if host := a.addr(); host.IsValid() {
			if g.from == nil {
				g.from = map[netip.Addr]aclEffect{}
			}
			g.from[host] = g.from[host].and(v)
		}
		r.by[a.Principal] = g
	}
	return r
}

// matching calls fn with each principal that stands for an identity, and with the run that has its ACLs if there are any.
func (r rules) matching(who Identity, fn func(Principal, *run)) {
	if len(who.Groups) > 0 {
		member, denyOnly := who.SplitGroups()
		r.matchingGroups(member, 0, fn)
		if _, unknown := slices.BinarySearch(denyOnly, denyOnlyMark+AnyGroup); unknown {
			r.eachGroup(fn)
		} else {
			r.matchingGroups(denyOnly, len(denyOnlyMark), fn)
		}
	}

	for _, p := range [...]Principal{min(who.Principal, Everyone), max(who.Principal, Everyone)} {
		fn(p, r.runOf(p))
	}
}

// matchingGroups is matching for sorted groups, whose principals follow a mark of markBytes.
func (r rules) matchingGroups(groups []Principal, markBytes int, fn func(Principal, *run)) {
	compare := func(group, other Principal) int { return cmp.Compare(group[markBytes:], other) }

	// The groups and the ACLs are both sorted, and each skips ahead in the other. So the shorter list decides the cost.
	for len(groups) > 0 {
		next, in := r.firstFrom(groups[0][markBytes:])
		if in == nil {
			break
		}

		at, member := slices.BinarySearchFunc(groups, next, compare)
		if member {
			fn(next, in)
			at++
		}
		groups = groups[at:]
	}
}

// eachGroup calls fn with each group that has ACLs, and with their run.
func (r rules) eachGroup(fn func(Principal, *run)) {
	for group, in := r.firstFrom(groupType); group.IsGroup(); group, in = r.firstFrom(group + "\x00") {
		fn(group, in)
	}
}

// firstFrom returns the first principal with ACLs that does not sort before p, and its run. The run is nil if there is none.
func (r rules) firstFrom(p Principal) (Principal, *run) {
	i := sort.Search(len(r), func(i int) bool { return r[i].acls[len(r[i].acls)-1].Principal >= p })
	if i == len(r) {
		return "", nil
	}
	acls := r[i].acls
	k := sort.Search(len(acls), func(k int) bool { return acls[k].Principal >= p })
	return acls[k].Principal, r[i]
}

// of returns the combined effect of the rules for an identity at a host.
func (r rules) of(who Identity, host netip.Addr) aclEffect {
	var v aclEffect
	r.matching(who, func(p Principal, in *run) {
		g := in.by[p]
		effect := g.everywhere
		if g.from != nil {
			effect = effect.and(g.from[host])
		}
		if !who.inherits(p) {
			effect.allow = 0
		}
		v = v.and(effect)
	})
	return v
}

// find returns the combined effect of all ACLs on a resource, and whether an ACL for any principal
// covers it.
func (s *ACLs) find(who Identity, host netip.Addr, kind ResourceType, name string) (v aclEffect, covered bool) {
	s.each(kind, name, func(r rules) {
		v, covered = v.and(r.of(who, host)), true
	})
	return v, covered
}

// each calls fn with the rules of every pattern that applies to a resource.
func (s *ACLs) each(kind ResourceType, name string, fn func(rules)) {
	if s == nil || kind < 0 || int(kind) >= len(s.lengths) {
		return
	}
	if r, ok := s.rules.Get(Resource{kind, name, Literal}); ok {
		fn(r)
	}
	if name != Wildcard {
		if r, ok := s.rules.Get(Resource{kind, Wildcard, Literal}); ok {
			fn(r)
		}
	}
	for _, l := range s.lengths[kind] {
		if l.bytes <= len(name) {
			if r, ok := s.rules.Get(Resource{kind, name[:l.bytes], Prefixed}); ok {
				fn(r)
			}
		}
	}
}
