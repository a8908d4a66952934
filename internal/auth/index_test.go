package auth

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"runtime"
	"slices"
	"testing"
)

// readerACL returns the ACL that allows user n to read the topic "t".
func readerACL(n int) ACL {
	return ACL{Resource: Resource{Topic, "t", Literal}, Principal: User(fmt.Sprint("u", n)),
		Host: Wildcard, Operation: Read, Permission: Allow}
}

// A change of one ACL must not copy the ACLs that all other users have for the resource.
func TestOneMoreACLDoesNotCopyItsResource(t *testing.T) {
	allocated := func(users int) uint64 {
		var acls []ACL
		for i := range users {
			acls = append(acls, readerACL(i))
		}
		set := (*ACLs)(nil).With(acls, nil)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for i := range 20 {
			set = set.With([]ACL{readerACL(users + i)}, []ACL{readerACL(i)})
		}
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	if few, many := allocated(1000), allocated(10_000); many > 3*few {
		t.Errorf("20 changes allocate %d bytes with 1,000 users, and %d with 10,000", few, many)
	}
}

// The ACLs of one resource decide in the same way when they are too many for one run.
func TestManyACLsOfOneResource(t *testing.T) {
	r, host := rand.New(rand.NewPCG(1, 2)), netip.MustParseAddr("10.0.0.1")
	some := func(n int) (acls []ACL) {
		for range n {
			a := readerACL(r.IntN(150))
			a.Operation, a.Permission = pick(r, Read, Write), pick(r, Allow, Deny)
			a.Host = pick(r, Wildcard, "10.0.0.1", "10.0.0.2")
			if r.IntN(300) == 0 {
				a.Principal = Everyone
			}
			acls = append(acls, a)
		}
		return acls
	}
	p, has := &Policy{}, map[ACL]bool{}
	var want []ACL
	for round := range 30 {
		add, remove := some(r.IntN(400)), some(r.IntN(100))
		if round%3 == 2 { // Whole runs become empty.
			from := r.IntN(len(want))
			remove = want[from : from+r.IntN(len(want)-from)]
		}
		for _, a := range remove {
			delete(has, a)
		}
		for _, a := range add {
			has[a] = true
		}
		before := p.ACLs
		p = &Policy{ACLs: before.With(add, remove)}
		if !slices.Equal(before.List(Everything), want) {
			t.Fatalf("round %d has changed the set before it", round)
		}
		want = slices.SortedFunc(maps.Keys(has), ACL.Compare)
		if p.ACLs.Len() != len(want) || !slices.Equal(p.ACLs.List(Everything), want) {
			t.Fatalf("round %d: the set differs: %d ACLs, want %d", round, p.ACLs.Len(), len(want))
		}
		for _, a := range some(100) {
			who, op := a.Principal, a.Operation
			if p.ACLs.Has(a) != has[a] ||
				p.Allowed(who.Alone(), host, Topic, "t").Has(op) != naive(p, want, who.Alone(), host, op, Topic, "t") ||
				p.AllowedOnAny(who.Alone(), host, op, Topic) != naiveOnAny(p, want, who.Alone(), host, op, Topic) {
				t.Fatalf("round %d: a wrong answer about %v", round, a)
			}
		}
	}
}
