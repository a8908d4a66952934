package group

import (
	"runtime"
	"testing"
	"weak"

	"github.com/chronik-go/chronik/internal/coord"
)

// Nothing refers to a deleted group any more, though its members had deadlines and requests that
// waited.
func TestDeletedGroupsLeaveMemory(t *testing.T) {
	w := newWorld(t, 1)
	ids, _ := w.stable(3)
	var gone weak.Pointer[group]
	w.lead().Each(func(st coord.State) {
		if g := st.(*shard).groups["g"]; g != nil {
			gone = weak.Make(g)
		}
	})
	if gone.Value() == nil {
		t.Fatal("there is no group")
	}
	for _, id := range ids {
		if _, err := w.leave(LeaveMember{Member: id}); err != nil {
			t.Fatal(err)
		}
	}
	w.delete("g").ok()
	for range 3 { // a sync.Pool keeps unused objects for two collections
		runtime.GC()
	}
	if gone.Value() != nil {
		t.Error("the group is still in memory")
	}
}
