package cow

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// Each version keeps its content whatever is changed after it.
func TestVersionsStayAsTheyAre(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	var m Map[int, int]
	type version struct {
		m    Map[int, int]
		want map[int]int
	}
	versions := []version{{m, map[int]int{}}}
	for range 200 {
		base := versions[r.IntN(len(versions))]
		e, want := base.m.Edit(), maps.Clone(base.want)
		for range r.IntN(40) {
			k, v := r.IntN(1000), r.Int()
			if r.IntN(3) == 0 {
				e.Delete(k)
				delete(want, k)
			} else {
				e.Put(k, v)
				want[k] = v
			}
			if got, ok := e.Get(k); ok != (want[k] != 0) || got != want[k] {
				t.Fatalf("%d is %d, %v after a change, want %d", k, got, ok, want[k])
			}
		}
		versions = append(versions, version{e.Map(), want})
	}
	for _, v := range versions {
		if got := maps.Collect(v.m.All()); !maps.Equal(got, v.want) || v.m.Len() != len(v.want) {
			t.Fatalf("a version has %v and %d keys, want %v", got, v.m.Len(), v.want)
		}
		for k := range 1000 {
			if got, ok := v.m.Get(k); ok != (v.want[k] != 0) || got != v.want[k] {
				t.Fatalf("%d is %d, %v, want %d", k, got, ok, v.want[k])
			}
		}
	}
}

// Changed finds what differs between any two maps, whether one was made from the other or not.
func TestChangedFindsEveryDifference(t *testing.T) {
	r := rand.New(rand.NewPCG(2, 1))
	change := func(m Map[int, int], times int) Map[int, int] {
		e := m.Edit()
		for range times {
			if k := r.IntN(500); r.IntN(3) == 0 {
				e.Delete(k)
			} else {
				e.Put(k, r.IntN(3))
			}
		}
		return e.Map()
	}
	for range 300 {
		old := change(Map[int, int]{}, r.IntN(400))
		now := change(old, r.IntN(5))
		if r.IntN(4) == 0 {
			now = change(Map[int, int]{}, r.IntN(400))
		}
		var want []int
		for k := range 500 {
			was, had := old.Get(k)
			if is, has := now.Get(k); was != is || had != has {
				want = append(want, k)
			}
		}
		if got := slices.Sorted(Changed(old, now)); !slices.Equal(got, want) {
			t.Fatalf("changed are %v, want %v", got, want)
		}
	}
}
