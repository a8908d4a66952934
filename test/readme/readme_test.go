// Package readme does what README.md and docs/start.md tell their readers to do.
package readme

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/freeport"
	"github.com/chronik-go/chronik/test/harness"
)

const root = "../.."

// bound is the timeout of a command. It is only used up if something is wrong.
const bound = 3 * time.Minute

// block is a piece of code in a page.
type block struct {
	language, code string
	after          string // the text up to the next block
}

var fences = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```\n(.*?)(?:(?:^```)|\\z)")

func blocks(t *testing.T, page string) (out []block) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, page))
	if err != nil {
		t.Fatal(err)
	}
	for {
		at := fences.FindSubmatchIndex(text)
		if at == nil {
			return out
		}
		out = append(out, block{string(text[at[2]:at[3]]), string(text[at[4]:at[5]]), string(text[at[6]:at[7]])})
		text = text[at[7]:]
	}
}

// Each complete Go program of the pages runs as it is printed, and prints what the text after it
// says. Each test passes.
func TestPrograms(t *testing.T) {
	t.Parallel()
	prints := regexp.MustCompile("prints `([^`]*)`")
	programs, tests := 0, 0
	for _, page := range []string{"README.md", "docs/start.md"} {
		for _, b := range blocks(t, page) {
			if b.language != "go" || !strings.HasPrefix(b.code, "package ") {
				continue
			}
			verb, name, want := "test", "printed_test.go", "ok"
			if strings.HasPrefix(b.code, "package main\n") {
				verb, name = "run", "main.go"
				m := prints.FindStringSubmatch(b.after)
				if m == nil {
					t.Errorf("%s does not say what its program prints", page)
					continue
				}
				want = m[1]
				programs++
			} else {
				tests++
			}
			file := filepath.Join(t.TempDir(), name)
			if err := os.WriteFile(file, []byte(b.code), 0o644); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), bound)
			defer cancel()
			cmd := exec.CommandContext(ctx, "go", verb, file)
			cmd.Dir = root // for its go.mod
			var errs bytes.Buffer
			cmd.Stderr = &errs
			out, err := cmd.Output()
			if got := strings.TrimSpace(string(out)); err != nil || got != want && (verb == "run" || !strings.HasPrefix(got, want)) {
				t.Errorf("%s: %v: the program printed %q, want %q\n%s", page, err, got, want, &errs)
			}
		}
	}
	if programs == 0 || tests == 0 {
		t.Errorf("found %d programs and %d tests", programs, tests)
	}
}

// shim takes the place of the go command. It does what that would do, with binaries that are built
// already, and gives the cluster free ports.
const shim = `#!/bin/sh
case "$*" in
"run ./cmd/chronik-server") exec "$BUILT/chronik-server" ;;
"run ./cmd/chronik cluster up "*) shift 2; exec "$BUILT/chronik" "$@" --kafka-port $KAFKA --raft-port $RAFT --admin-port $ADMIN ;;
"install ./cmd/...") ln -s "$BUILT"/* "$(dirname "$0")" ;; # this directory is on the PATH
"test ./...") ;; # the test that runs this is one of them
*) echo "README says go $*, which $0 does not know" >&2; exit 1 ;;
esac
`

// terminal is a shell session of README's reader: a directory, and an environment in which
// localhost:9092 is another port, which is free.
type terminal struct {
	dir   string
	env   []string
	ports *strings.Replacer
}

func open(t *testing.T) *terminal {
	t.Helper()
	dir := t.TempDir()
	built, shims := filepath.Join(dir, "built"), filepath.Join(dir, "shims")
	for _, d := range []string{built, shims} {
		if err := os.Mkdir(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"chronik", "chronik-server"} {
		if _, err := harness.BuildProgram(t.Context(), built, name); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(shims, "go"), []byte(shim), 0o755); err != nil {
		t.Fatal(err)
	}
	ports, err := freeport.Run(9)
	if err != nil {
		t.Fatal(err)
	}
	kafka := fmt.Sprintf("localhost:%d", ports[0])
	return &terminal{dir: dir, ports: strings.NewReplacer("localhost:9092", kafka), env: append(os.Environ(),
		"PATH="+shims+":"+os.Getenv("PATH"), "BUILT="+built, fmt.Sprint("KAFKA=", ports[0]), fmt.Sprint("RAFT=", ports[3]), fmt.Sprint("ADMIN=", ports[6]),
		"CHRONIK_KAFKA_ADDR="+kafka, fmt.Sprint("CHRONIK_ADMIN_ADDR=localhost:", ports[6]), "CHRONIK_BROKERS="+kafka)}
}

func (s *terminal) command(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-c", s.ports.Replace(line))
	cmd.Dir, cmd.Env = s.dir, s.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // so that Ctrl-C reaches the whole line
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// server is a command that runs until Ctrl-C.
type server struct {
	cmd  *exec.Cmd
	errs bytes.Buffer
	gone chan struct{} // closed when it has ended; err is set then
	err  error
}

// serve types a line that starts a server, and waits until that says that it is ready. Ctrl-C would
// end a shell too that is not a person's, hence exec.
func (s *terminal) serve(t *testing.T, line string) *server {
	t.Helper()
	v := &server{cmd: s.command(context.WithoutCancel(t.Context()), "exec "+line), gone: make(chan struct{})}
	ready := &readyLine{seen: make(chan struct{})}
	v.cmd.Stdout, v.cmd.Stderr = ready, &v.errs
	if err := v.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		v.err = v.cmd.Wait()
		close(v.gone)
	}()
	t.Cleanup(func() {
		_ = v.cmd.Cancel()
		<-v.gone
	})
	select {
	case <-ready.seen:
	case <-v.gone:
		t.Fatalf("%s: %v\n%s%s", line, v.err, &ready.text, &v.errs)
	case <-time.After(bound):
		t.Fatalf("%s: not ready after %v", line, bound)
	}
	return v
}

// readyLine takes the output of a server.
type readyLine struct {
	text bytes.Buffer
	seen chan struct{} // closed when the server is ready
}

func (r *readyLine) Write(p []byte) (int, error) {
	before := strings.Contains(r.text.String(), " ready: ")
	r.text.Write(p)
	if !before && strings.Contains(r.text.String(), " ready: ") {
		close(r.seen)
	}
	return len(p), nil
}

// interrupt presses Ctrl-C.
func (v *server) interrupt(t *testing.T, line string) {
	t.Helper()
	if err := syscall.Kill(-v.cmd.Process.Pid, syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	select {
	case <-v.gone:
	case <-time.After(bound):
		t.Fatalf("%s: it runs %v after Ctrl-C", line, bound)
	}
	if v.err != nil {
		t.Errorf("%s: after Ctrl-C: %v\n%s", line, v.err, &v.errs)
	}
}

// The commands of README.md work one after the other. A comment that is a number is what the
// command prints.
func TestCommands(t *testing.T) {
	t.Parallel()
	s := open(t)
	var running *server
	var runs string
	typed := 0
	for _, b := range blocks(t, "README.md") {
		if b.language != "sh" {
			continue
		}
		for line := range strings.Lines(b.code) {
			line, comment, _ := strings.Cut(strings.TrimSpace(line), " # ")
			line = strings.TrimSpace(line)
			typed++
			if strings.Contains(line, "chronik-server") || strings.Contains(line, "cluster up") {
				if running != nil {
					running.interrupt(t, runs)
				}
				running, runs = s.serve(t, line), line
				continue
			}
			if _, err := exec.LookPath("kcat"); strings.Contains(line, "kcat") && errors.Is(err, exec.ErrNotFound) {
				t.Logf("not typed, because kcat is not installed: %s", line)
				continue
			}
			ctx, cancel := context.WithTimeout(t.Context(), bound)
			defer cancel()
			var errs bytes.Buffer
			cmd := s.command(ctx, line)
			cmd.Stderr = &errs
			began := time.Now()
			out, err := cmd.Output()
			t.Logf("%v: %s", time.Since(began).Round(time.Millisecond), line)
			if err != nil {
				t.Fatalf("%s: %v\n%s%s", line, err, out, &errs)
			}
			if _, err := strconv.Atoi(comment); err == nil && strings.TrimSpace(string(out)) != comment {
				t.Errorf("%s: printed %q, want %s\n%s", line, out, comment, &errs)
			}
		}
	}
	if running == nil || typed < 8 {
		t.Fatalf("README has %d commands, and leaves a server running: %t", typed, running != nil)
	}
	running.interrupt(t, runs)
}
