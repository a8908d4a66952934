package auth

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// binds says whether the principal of an ACL stands for an identity.
func binds(p *Policy, a ACL, who Identity) bool {
	if slices.Contains(who.Groups, a.Principal) {
		return !p.IgnoreGroups && (a.Permission == Deny || !who.DenialsOnly)
	}
	return a.Principal == who.Principal || a.Principal == "User:*"
}

// naive decides as Kafka's StandardAuthorizerData does: it looks at every ACL.
func naive(p *Policy, acls []ACL, who Identity, host netip.Addr, op Operation, kind ResourceType, name string) bool {
	superGroup := slices.ContainsFunc(who.Groups, func(g Principal) bool { return p.Super[g] })
	if p.Super[who.Principal] || superGroup && !p.IgnoreGroups && !who.DenialsOnly {
		return true
	}
	covered, allowed, denied := false, false, false
	for _, a := range acls {
		r := a.Resource
		applies := r.Type == kind && (r.Pattern == Literal && (r.Name == name || r.Name == "*") || r.Pattern == Prefixed && strings.HasPrefix(name, r.Name))
		covered = covered || applies
		if !applies || !binds(p, a, who) || a.Host != "*" && netip.MustParseAddr(a.Host) != host {
			continue
		}
		implied := a.Permission == Allow && (op == Describe && slices.Contains([]Operation{Read, Write, Delete, Alter}, a.Operation) ||
			op == DescribeConfigs && a.Operation == AlterConfigs)
		if a.Operation != All && a.Operation != op && !implied {
			continue
		}
		allowed, denied = allowed || a.Permission == Allow, denied || a.Permission == Deny
	}
	if denied || allowed {
		return !denied
	}
	return !covered && p.AllowUncovered
}

// naiveOnAny follows Kafka's Authorizer.authorizeByResourceType.
func naiveOnAny(p *Policy, acls []ACL, who Identity, host netip.Addr, op Operation, kind ResourceType) bool {
	if naive(p, acls, who, host, op, kind, "hardcode") {
		return true
	}
	var allow, deny []Resource
	for _, a := range acls {
		if a.Resource.Type == kind && (a.Host == "*" || netip.MustParseAddr(a.Host) == host) &&
			binds(p, a, who) && (a.Operation == op || a.Operation == All) {
			if a.Permission == Deny {
				deny = append(deny, a.Resource)
			} else {
				allow = append(allow, a.Resource)
			}
		}
	}
	all := Resource{kind, "*", Literal}
	if slices.Contains(deny, all) {
		return false
	}
	if slices.Contains(allow, all) {
		return true
	}
	return slices.ContainsFunc(allow, func(a Resource) bool {
		return !slices.ContainsFunc(deny, func(d Resource) bool {
			return a.Pattern == Literal && d == a || d.Pattern == Prefixed && strings.HasPrefix(a.Name, d.Name)
		})
	})
}

func pick[T any](r *rand.Rand, of ...T) T { return of[r.IntN(len(of))] }

func randomACL(r *rand.Rand) ACL {
	a := ACL{
		Resource:  Resource{pick(r, Topic, Topic, Group, TransactionalID), pick(r, "*", "a", "ab", "abc", "b", "ba", "abcd"), pick(r, Literal, Prefixed)},
		Principal: pick(r, Everyone, User("x"), User("y"), User("z"), "Group:x", "Group:b", "Group:d"),
		Host:      pick(r, "*", "*", "10.0.0.1", "2001:db8::1", "2001:db8:0:0:0:0:0:1"),
		Operation: All + Operation(r.IntN(14)), Permission: pick(r, Allow, Allow, Deny),
	}
	return a
}

func TestIndexDecidesAsKafkaDoesByLookingAtEveryACL(t *testing.T) {
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 1))
	allowed, refused := 0, 0
	for range 100 {
		set := map[ACL]bool{}
		var index *ACLs
		for range 1 + r.IntN(4) { // some sets come about in several steps
			var add, remove []ACL
			for range r.IntN(12) {
				a := randomACL(r)
				add = append(add, a)
			}
			for a := range set {
				if r.IntN(3) == 0 {
					remove = append(remove, a)
				}
			}
			remove = append(remove, randomACL(r))
			for _, a := range remove {
				delete(set, a)
			}
			for _, a := range add {
				set[a] = true
			}
			before := index.Len()
			was := index
			index = index.With(add, remove)
			if was.Len() != before {
				t.Fatalf("seed %d: a change has changed the set before it", seed)
			}
		}
		var acls []ACL
		for a := range set {
			acls = append(acls, a)
		}
		slices.SortFunc(acls, ACL.Compare)
		if listed := index.List(Everything); !slices.Equal(listed, acls) || index.Len() != len(acls) {
			t.Fatalf("seed %d: the index lists %v, want %v", seed, listed, acls)
		}
		p := &Policy{ACLs: index, Super: ParseSuperUsers("User:z; Group:s; User:CN=a,OU=b"), AllowUncovered: r.IntN(2) == 0, IgnoreGroups: r.IntN(4) == 0}
		for range 100 {
			who := pick(r, User("x"), User("y"), User("w"), User("z")).Alone()
			who.Groups = GroupsOf(pick(r, "", "x", "b"), pick(r, "", "a", "c", "d", "s", "z"))
			who.DenialsOnly = r.IntN(4) == 0
			host := netip.MustParseAddr(pick(r, "10.0.0.1", "10.0.0.2", "2001:db8::1"))
			kind, name := pick(r, Topic, Group, TransactionalID), pick(r, "a", "ab", "abc", "abcde", "b", "c", "*", "hardcode")
			ops := p.Allowed(who, host, kind, name)
			for op := Read; op <= TwoPhaseCommit; op++ {
				want := naive(p, acls, who, host, op, kind, name)
				if ops.Has(op) != want {
					t.Fatalf("seed %d: %v %s %s %s from %s: %v, want %v, with %v", seed, who, op, kind, name, host, !want, want, acls)
				}
				if want {
					allowed++
				} else {
					refused++
				}
				if got, want := p.AllowedOnAny(who, host, op, kind), naiveOnAny(p, acls, who, host, op, kind); got != want {
					t.Fatalf("seed %d: %v %s any %s from %s: %v, want %v, with %v", seed, who, op, kind, host, got, want, acls)
				}
			}
		}
	}
	if allowed < 10_000 || refused < 10_000 {
		t.Errorf("only %d requests were allowed, and %d refused", allowed, refused)
	}
}

func TestFiltersFindWhatKafkaFinds(t *testing.T) {
	topic := func(name string, p Pattern) ACL { return ACL{Resource{Topic, name, p}, "User:a", "*", Read, Allow} }
	set := (*ACLs)(nil).With([]ACL{topic("abc", Literal), topic("ab", Prefixed), topic("*", Literal), topic("x", Literal), topic("abc", Prefixed)}, nil)
	name := "abc"
	for _, c := range []struct {
		pattern Pattern
		want    []string
	}{
		{AnyPattern, []string{"Topic abc", "Topic abc*"}},
		{Literal, []string{"Topic abc"}},
		{Prefixed, []string{"Topic abc*"}},
		{Match, []string{"Topic *", "Topic ab*", "Topic abc", "Topic abc*"}},
	} {
		var got []string
		for _, a := range set.List(Filter{Type: Topic, Name: &name, Pattern: c.pattern, Operation: AnyOperation, Permission: AnyPermission}) {
			got = append(got, a.Resource.String())
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %q, want %q", c.pattern, got, c.want)
		}
	}
}

func TestReasonNamesTheDenial(t *testing.T) {
	deny := ACL{Resource{Topic, "pay", Prefixed}, Everyone, "10.0.0.1", Read, Deny}
	p := &Policy{ACLs: (*ACLs)(nil).With([]ACL{deny, {Resource{Topic, "*", Literal}, "User:a", "*", Read, Allow}}, nil)}
	at := netip.MustParseAddr("10.0.0.1")
	for _, c := range []struct {
		who  Principal
		kind ResourceType
		want string
	}{
		{"User:a", Topic, "Deny User:* to Read on Topic pay* from 10.0.0.1"},
		{"User:a", Group, "no ACL covers the resource"},
	} {
		if got := p.Rule(c.who.Alone(), at, Read, c.kind, "payments"); got != c.want {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
	if got := p.Rule(User("b").Alone(), netip.MustParseAddr("10.0.0.2"), Read, Topic, "payments"); got != "no ACL allows it" {
		t.Errorf("%q", got)
	}
	p.Super = map[Principal]bool{"User:root": true}
	if got := p.Rule(User("root").Alone(), at, Read, Topic, "payments"); got != "a super user may do everything" {
		t.Errorf("%q", got)
	}
	p.AllowUncovered = true
	if got := p.Rule(User("b").Alone(), at, Read, Group, "g"); got != "no ACL covers the resource, and everyone may use such resources" {
		t.Errorf("%q", got)
	}
}

func TestBadACLsAreRefusedWithAReason(t *testing.T) {
	good := ACL{Resource{Topic, "t", Literal}, "User:a", "*", Read, Allow}
	if err := good.Check(); err != nil {
		t.Fatal(err)
	}
	for want, edit := range map[string]func(*ACL){
		"invalid resource type Any":              func(a *ACL) { a.Resource.Type = AnyResource },
		"invalid pattern type Match":             func(a *ACL) { a.Resource.Pattern = Match },
		"name of the resource is empty":          func(a *ACL) { a.Resource.Name = "" },
		"the limit is 996":                       func(a *ACL) { a.Resource.Name = strings.Repeat("x", 1000) },
		"only valid name for the CLUSTER":        func(a *ACL) { a.Resource.Type = Cluster },
		"invalid operation Any":                  func(a *ACL) { a.Operation = AnyOperation },
		"invalid operation unknown (99)":         func(a *ACL) { a.Operation = 99 },
		"invalid permission type unknown (0)":    func(a *ACL) { a.Permission = 0 },
		"for example User:alice":                 func(a *ACL) { a.Principal = "alice" },
		"an ACL is for one address, or for *":    func(a *ACL) { a.Host = "db.example.com" },
		`"10.0.0.0/8" is not an IP address`:      func(a *ACL) { a.Host = "10.0.0.0/8" },
		"the principal has 2005 bytes, and the ": func(a *ACL) { a.Principal = User(strings.Repeat("x", 2000)) },
	} {
		a := good
		edit(&a)
		if err := a.Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestOperationsAreReadInEveryForm(t *testing.T) {
	for _, s := range []string{"DescribeConfigs", "describe-configs", "DESCRIBE_CONFIGS"} {
		if op, err := ParseOperation(s); op != DescribeConfigs || err != nil {
			t.Errorf("%s: %v, %v", s, op, err)
		}
	}
	if _, err := ParseOperation("fly"); err == nil || !strings.Contains(err.Error(), "Read, Write") {
		t.Errorf("%v", err)
	}
}

// tenThousand returns the ACLs of a large cluster: 500 users with 20 topics and groups each, half
// of them by prefix.
func tenThousand() *ACLs {
	var all []ACL
	for u := range 500 {
		for i := range 20 {
			r := Resource{Topic, fmt.Sprintf("team-%d.topic-%d", u, i), Literal}
			if i%2 == 0 {
				r = Resource{Group, fmt.Sprintf("team-%d.%s", u, strings.Repeat("g", i+1)), Prefixed}
			}
			all = append(all, ACL{r, User(fmt.Sprint("user-", u)), Wildcard, Read, Allow})
		}
	}
	return (*ACLs)(nil).With(all, nil)
}

func BenchmarkAllowedWith10000ACLs(b *testing.B) {
	p := &Policy{ACLs: tenThousand()}
	host := netip.MustParseAddr("10.0.0.1")
	for b.Loop() {
		if !p.Allowed(User("user-77").Alone(), host, Topic, "team-77.topic-3").Has(Read) {
			b.Fatal("refused")
		}
	}
}

func BenchmarkOneMoreThan10000ACLs(b *testing.B) {
	acls := tenThousand()
	one := []ACL{{Resource{Topic, "t", Prefixed}, "User:a", "*", Read, Allow}}
	for b.Loop() {
		acls.With(one, nil)
	}
}
