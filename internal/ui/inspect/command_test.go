//go:build unix

// The tests of this package run chronik log on the data directories of real nodes.
package inspect_test

import (
	"bytes"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/ui/cli"
)

const bound = 90 * time.Second // the limit of every wait

// chronik runs a command in this process, with text as standard input.
func chronik(t *testing.T, input string, args ...string) (code int, out, errs string) {
	t.Helper()
	if args[0] != "log" { // The default timeout is not enough for a busy machine.
		args = slices.Insert(slices.Clone(args), 1, "--timeout", bound.String())
	}

	var stdout, stderr bytes.Buffer
	code = cli.Execute(args, strings.NewReader(input), &stdout, &stderr)
	return code, stdout.String(), stderr.String()
}

// must is chronik for a command that must succeed. It returns the standard output.
func must(t *testing.T, input string, args ...string) string {
	t.Helper()
	code, out, errs := chronik(t, input, args...)
	if code != 0 {
		t.Fatalf("chronik %s: code %d\n%s", strings.Join(args, " "), code, errs)
	}
	return out
}

// fullDisk is an output that fails.
type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }
