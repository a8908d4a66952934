package group

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
)

// A client needs no permission to send a filter of 250,000 names. While a list is made, the
// partition answers no heartbeat, and its members' sessions run out.
func TestLongFilterOfAListDoesNotStopTheCoordinator(t *testing.T) {
	long.OneThread(t)
	const groups = 5000
	w := newWorld(t, 1)
	for i := range groups {
		w.commit(CommitRequest{Group: fmt.Sprint(i), Generation: -1, Partitions: at("t", 0, 1)}).ok()
	}
	states := append(slices.Repeat([]string{"empti"}, 125_000), "EMPTY")
	types := append(slices.Repeat([]string{"classix"}, 124_000), "Classic")
	began := time.Now()
	list, err := w.list(states, types)
	if took := time.Since(began); took > DefaultSettings().MinSessionTimeout || err != nil || len(list) != groups {
		t.Errorf("%d groups after %v, error %v", len(list), took, err)
	}
}
