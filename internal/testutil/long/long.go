// Package long separates quick tests from slow ones. A plain "go test ./..." skips the slow ones.
// With CHRONIK_LONG=1 they run too, and others run more iterations. "make suite NAME=long" runs only these two
// kinds, which test/support/longtests finds by their use of this package.
package long

import (
	"flag"
	"os"
	"strconv"
	"testing"
)

var all = os.Getenv("CHRONIK_LONG") != ""

// Test skips a slow test in a plain "go test". The test runs if CHRONIK_LONG is set or -run is given.
func Test(t testing.TB) {
	t.Helper()
	if !all && flag.Lookup("test.run").Value.String() == "" {
		t.Skip("it takes long: make suite NAME=long runs it, and so does -run")
	}
}

// TestOrRace is Test, but the test also runs while the race detector is on.
func TestOrRace(t testing.TB) {
	t.Helper()
	if !Raced {
		Test(t)
	}
}

// OneThread leaves a test out while the race detector is on. It is for tests that take long and run
// on one thread, which can have no race.
func OneThread(t testing.TB) {
	t.Helper()
	if Raced {
		t.Skip("it runs on one thread: there is nothing to find for the race detector")
	}
}

// Or returns more if CHRONIK_LONG is set, and usual otherwise.
func Or[T any](usual, more T) T {
	if all {
		return more
	}
	return usual
}

// Together lets n tests that call t.Parallel run side by side, in a package whose tests wait more than they compute.
// TestMain calls it first, so that the flag -parallel takes precedence. Together does nothing under the race detector,
// which makes all tests CPU-bound.
func Together(n int) {
	if Raced {
		return
	}
	if err := flag.Set("test.parallel", strconv.Itoa(n)); err != nil {
		panic(err)
	}
}
