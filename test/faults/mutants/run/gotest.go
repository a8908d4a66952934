package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/chronik-go/chronik/test/faults/mutants"
)

// result is the result of a run of go test. It passed if failed is "" and err is nil.
type result struct {
	failed string // the first top-level test that failed
	seed   string // the simulator's seed, if the output names one
	took   time.Duration
	err    error  // why the run shows nothing: it did not build, took too long, or ran no test
	tail   string // the end of the output
}

// event is a line of go test -json (cmd/test2json).
type event struct {
	Action, Test, Output string
	Elapsed              float64
}

var seedOf = regexp.MustCompile(`\bseed (\d+)\b`)

// test runs a package's tests, all of them if c names none, until the first that fails.
func (t *tree) test(ctx context.Context, c mutants.Catch, timeout time.Duration) result {
	// The timeout of go test covers the tests only, and shows where they are stuck. This one covers
	// the build too, which may include the whole standard library if nothing was built with
	// -trimpath before.
	ctx, cancel := context.WithTimeout(ctx, timeout+10*time.Minute)
	defer cancel()
	args := []string{"test", "-json", "-trimpath", "-vet=off", "-count=1", "-failfast", "-timeout", timeout.String()}
	// A binary that is kept is not linked again for the next mutant.
	args = append(args, "-ldflags=-w", "-o", filepath.Join(t.dir, "bin", c.Package, "package.test"))
	if len(c.Tests) > 0 {
		args = append(args, "-run", "^("+strings.Join(c.Tests, "|")+")$")
	}
	cmd := exec.CommandContext(ctx, "go", append(args, c.Package)...)
	cmd.Dir, cmd.Env = t.dir, append(t.environ(), c.Env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 10 * time.Second
	var out, complaints bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &complaints
	err := cmd.Run()
	if ctx.Err() != nil {
		return result{err: ctx.Err()}
	}
	return read(out.Bytes(), complaints.String(), err != nil)
}

func read(out []byte, complaints string, failed bool) (r result) {
	var text strings.Builder
	built, ran := true, false
	sc := bufio.NewScanner(bytes.NewReader(out))
	sc.Buffer(nil, 16<<20)
	for sc.Scan() {
		var e event
		if json.Unmarshal(sc.Bytes(), &e) != nil {
			continue
		}
		text.WriteString(e.Output)
		switch {
		case e.Action == "build-fail":
			built = false
		case e.Action == "run":
			ran = true
		case e.Action == "fail" && e.Test != "" && !strings.Contains(e.Test, "/") && r.failed == "":
			r.failed, r.took = e.Test, time.Duration(e.Elapsed*float64(time.Second))
		}
	}
	r.tail = tail(text.String() + complaints)
	switch all := text.String(); {
	case !built:
		r.err = errors.New("does not build")
	case strings.Contains(all, "panic: test timed out after"):
		r.err = errors.New("took too long: a test must have its own time limit")
	case strings.Contains(all, "signal: killed"):
		r.err = errors.New("killed by another process")
	case failed && r.failed == "":
		r.err = errors.New("go test failed, but none of the tests did")
	case !failed && !ran:
		r.err = errors.New("no test was run")
	case r.failed != "":
		if m := seedOf.FindStringSubmatch(all); m != nil {
			r.seed = m[1]
		}
		return r
	default:
		return result{}
	}
	r.failed = ""
	return r
}

// tail returns the end of an output.
func tail(s string) string {
	const most = 3000
	if len(s) > most {
		return fmt.Sprintf("… %s", s[len(s)-most:])
	}
	return s
}
