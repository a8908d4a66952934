package auth

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestTheIndexesFindWhatAScanFinds(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	names := []string{"*", "a", "ab", "abc", "b"}
	draw := func() ACL {
		on := Resource{Topic + ResourceType(random.IntN(2)), names[random.IntN(len(names))], Literal + Pattern(random.IntN(2))}
		return ACL{Resource: on, Principal: User(fmt.Sprint(random.IntN(4))), Host: Wildcard, Operation: Read + Operation(random.IntN(2)), Permission: Allow}
	}

	var acls *ACLs
	model := map[ACL]bool{}
	for range 2000 {
		add := []ACL{draw(), draw()}
		remove := []ACL{draw(), draw(), draw()}
		acls = acls.With(add, remove)
		for _, a := range remove {
			delete(model, a)
		}
		for _, a := range add {
			model[a] = true
		}

		f := Everything
		f.Pattern = AnyPattern + Pattern(random.IntN(4))
		if like := draw(); random.IntN(3) > 0 {
			f.Principal = new(string(like.Principal))
		}
		if random.IntN(2) == 0 {
			f.Name = &names[random.IntN(len(names))]
		}

		want := slices.DeleteFunc(slices.SortedFunc(maps.Keys(model), ACL.Compare), func(a ACL) bool { return !f.Matches(a) })
		if got := acls.List(f); !slices.Equal(got, want) {
			t.Fatalf("%+v finds %v, want %v", f, got, want)
		}
	}
}
