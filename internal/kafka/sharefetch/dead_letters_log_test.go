package sharefetch

import (
	"strconv"
	"testing"
	"time"
)

func TestEachGroupsFailureIsLoggedOnceInAnInterval(t *testing.T) {
	var logged loggedFailures
	want := func(group, reason string, at time.Duration, wantKnown, wantAdded bool) {
		t.Helper()
		known, added := logged.add(deadLetterFailure{group, reason}, time.Unix(0, 0).Add(at))
		if known != wantKnown || added != wantAdded {
			t.Errorf("%s, %s, at %v: known %t, added %t", group, reason, at, known, added)
		}
	}
	want("a", "no topic", 0, false, true)
	want("a", "no topic", time.Second, true, false)
	want("a", "no right", time.Second, false, true)
	for i := range maxLoggedFailures {
		want(strconv.Itoa(i), "no topic", time.Second, false, i < maxLoggedFailures-2)
	}
	want("a", "no topic", failureInterval, false, true)
}
