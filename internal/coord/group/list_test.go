package group

import (
	"fmt"
	"slices"
	"testing"
)

func TestListFiltersIgnoreCaseAndWhiteSpace(t *testing.T) {
	w := newWorld(t, 1)
	w.commit(CommitRequest{Generation: -1, Partitions: at("t", 0, 1)}).ok()
	if list, err := w.list([]string{" EMPTY "}, nil); err != nil || len(list) != 1 {
		t.Errorf("got %v and error %v, want the empty group", list, err)
	}
}

// A client needs no permission to send a filter of 250,000 names. While a list is made, the
// partition answers no heartbeat, and its members' sessions run out.
func BenchmarkListWithALongFilter(b *testing.B) {
	const groups = 5000
	w := newWorld(b, 1)
	for i := range groups {
		w.commit(CommitRequest{Group: fmt.Sprint(i), Generation: -1, Partitions: at("t", 0, 1)}).ok()
	}
	states := append(slices.Repeat([]string{"empti"}, 125_000), "EMPTY")
	types := append(slices.Repeat([]string{"classix"}, 124_000), "Classic")
	for b.Loop() {
		if list, err := w.list(states, types); err != nil || len(list) != groups {
			b.Fatalf("%d groups, error %v", len(list), err)
		}
	}
}
