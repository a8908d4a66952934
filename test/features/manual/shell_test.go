package manual

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"
)

// shell is a bash that keeps its directory, functions and background jobs from one block of a page
// to the next. It ends with the test, and so do its jobs.
type shell struct {
	*terminal
	t   *testing.T
	in  io.Writer
	out *bufio.Reader
}

// loop runs commands that end with a zero byte. It answers with their output, a zero byte, and a
// line that is empty unless one of them has failed.
const loop = `exec bash -c '
set -o pipefail
trap "failed=\$?" ERR
while IFS= read -r -d "" commands; do
  failed=
  eval "$commands" </dev/null 2>&1
  printf "\0%s\n" "$failed"
done'`

func (s *terminal) shell(t *testing.T) *shell {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	t.Cleanup(cancel)
	cmd := s.command(ctx, loop)
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Cancel()
		_ = cmd.Wait()
		if t.Failed() {
			logs, _ := exec.Command("find", s.dir, "-maxdepth", "2", "-name", "*.log", "-exec", "tail", "-n", "20", "{}", "+").Output()
			t.Logf("the ends of the logs:\n%s", logs)
		}
	})
	return &shell{s, t, in, bufio.NewReader(out)}
}

var errShellEnded = fmt.Errorf("the shell has ended, as it does after %v", bound)

// try types commands, and returns what they print on standard output and standard error.
func (s *shell) try(commands string) (string, error) {
	_, typeErr := io.WriteString(s.in, s.ports.Replace(commands)+"\x00")
	out, outErr := s.out.ReadString(0)
	code, codeErr := s.out.ReadString('\n')
	out = strings.TrimSuffix(out, "\x00")
	if errors.Join(typeErr, outErr, codeErr) != nil {
		return out, errShellEnded
	}
	if code != "\n" {
		return out, fmt.Errorf("exit code %s", strings.TrimSpace(code))
	}
	return out, nil
}

// run types commands that must all succeed, and returns what they print.
func (s *shell) run(commands string) string {
	s.t.Helper()
	out, err := s.try(commands)
	if err != nil {
		s.t.Fatalf("%s\n%v\n%s", commands, err, out)
	}
	return out
}

// await repeats commands until their output has the lines of want, whatever their exit code. In
// want, … stands for any part of a line, and the number of blanks does not matter.
func (s *shell) await(commands, want string) {
	s.t.Helper()
	pattern := "(?m)"
	for line := range strings.Lines(want) {
		pattern += "^ *" + strings.Join(strings.Fields(regexp.QuoteMeta(line)), " +") + " *\n"
	}
	lines := regexp.MustCompile(strings.ReplaceAll(pattern, "…", ".*"))
	for last := ""; ; time.Sleep(100 * time.Millisecond) {
		out, err := s.try(commands)
		if lines.MatchString(out) {
			return
		}
		if errors.Is(err, errShellEnded) {
			s.t.Fatalf("%s\n%v\nprinted:\n%s%s\nwant:\n%s", commands, err, last, out, want)
		}
		last = out
	}
}

// follow does what a reader does with blocks: it saves files, types commands, and repeats those
// whose output the page shows until they print it.
func (s *shell) follow(blocks ...block) {
	s.t.Helper()
	for _, b := range blocks {
		switch {
		case b.file != "":
			s.save(s.t, b.file, b.code)
		case b.language != "sh":
			s.t.Fatalf("the page does not say what to do with:\n%s", b.code)
		case b.prints != "":
			s.await(b.code, b.prints)
		default:
			s.run(b.code)
		}
	}
}

func TestTheShellNoticesEveryCommandThatFails(t *testing.T) {
	sh := open(t).shell(t)
	for _, commands := range []string{"false", "false\ntrue", "false | cat"} {
		if _, err := sh.try(commands); err == nil || errors.Is(err, errShellEnded) {
			t.Errorf("%q: %v", commands, err)
		}
	}
}
