package embed

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// Programs that import Chronik's packages need none of the modules that only its own tests use, and
// have no package testing unless they are tests themselves.
func TestProgramsNeedNothingOfTheTests(t *testing.T) {
	for _, c := range []struct {
		pkg string
		not []string
	}{
		{"github.com/chronik-go/chronik", []string{"testing", "github.com/chronik-go/chronik/internal/testutil/freeport"}},
		{"github.com/chronik-go/chronik/chroniktest", []string{"github.com/twmb/franz-go/pkg/kgo"}},
	} {
		out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", c.pkg).Output()
		if err != nil {
			t.Fatal(err)
		}
		deps := strings.Fields(string(out))
		if !slices.Contains(deps, c.pkg) {
			t.Fatalf("%s is not among its dependencies: %s", c.pkg, out)
		}
		for _, d := range append(c.not, "go.uber.org/goleak", "github.com/anishathalye/porcupine", "github.com/cockroachdb/datadriven") {
			if slices.Contains(deps, d) {
				t.Errorf("%s imports %s, directly or through others", c.pkg, d)
			}
		}
	}
}
