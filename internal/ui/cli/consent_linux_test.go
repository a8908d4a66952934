package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func logEnds(t *testing.T, topic string) (starts, ends []int64) {
	t.Helper()
	var described []struct {
		Partitions []struct {
			Start int64 `json:"start_offset"`
			End   int64 `json:"end_offset"`
		}
	}
	if err := json.Unmarshal([]byte(must(t, "", "topic", "describe", topic, "-o", "json")), &described); err != nil {
		t.Fatal(err)
	}
	for _, p := range described[0].Partitions {
		starts, ends = append(starts, p.Start), append(ends, p.End)
	}
	return starts, ends
}

// A wrong number must not be treated as the end of the log, because the command would delete or
// skip all records then.
func TestPositionsBeyondTheEndAreRefused(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "1\n2\n3\n4\n", "produce", "t")
	must(t, "", "consume", "t", "-g", "g", "-n", "1")
	emptied(t, "g")
	for _, c := range []struct {
		args, says string
	}{
		{"topic trim t --before 1797600000000", "write @1797600000000"},
		{"topic trim t --before 5", "partition 0 ends at 4"},
		{"topic trim t --before +5", "partition 0 ends at 4"},
		{"topic trim t --before 2090-01-01T00:00:00Z", "write end"},
		{"topic trim t --before 5 --execute", "partition 0 ends at 4"},
		{"group seek g --to 1797600000000 --execute", "write @1797600000000"},
		{"group seek g --by 100 --execute", "beyond the end"},
		{"group seek g --to @1797600000 --execute", "write @1797600000000"},
		{"consume t -e --from 1797600000000", "write @1797600000000"},
	} {
		if code, _, errs := chronik(t, "", strings.Fields(c.args)...); code != 1 || !strings.Contains(errs, c.says) {
			t.Errorf("chronik %s: code %d, %q does not say %q", c.args, code, errs, c.says)
		}
	}
	if starts, _ := logEnds(t, "t"); starts[0] != 0 {
		t.Errorf("records up to %d are gone", starts[0])
	}
	if d := describeGroup(t, "g"); d.Partitions[0].Committed != 1 {
		t.Errorf("the group's offset is %d", d.Partitions[0].Committed)
	}
	must(t, "", "topic", "trim", "t", "--before", "4", "--execute")
	if starts, _ := logEnds(t, "t"); starts[0] != 4 {
		t.Errorf("trimmed to 4, the log starts at %d", starts[0])
	}
}

// If a lookup by time fails, the command must end, and not delete or move anything.
func TestFailedLookupByTimeDeletesNothing(t *testing.T) {
	long.TestOrRace(t)
	beside(t)
	fs := single(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "first\nsecond\n", "produce", "t")
	must(t, "", "consume", "t", "-g", "g", "-n", "1")
	emptied(t, "g")
	poll.Until(t, bound, "the batch is in its file", func() bool { return damage(fs, "/data/topics/t") })
	for _, args := range []string{"topic trim t --before 3h", "group seek g --to 3h --execute"} {
		if code, out, errs := chronik(t, "", strings.Fields(args)...); code != 1 || !strings.Contains(errs, "looked up") {
			t.Errorf("chronik %s: code %d, %s%s", args, code, out, errs)
		}
	}
	if starts, ends := logEnds(t, "t"); starts[0] != 0 || ends[0] != 2 {
		t.Errorf("the log is from %d to %d", starts[0], ends[0])
	}
	if d := describeGroup(t, "g"); d.Partitions[0].Committed != 1 {
		t.Errorf("the group's offset is %d", d.Partitions[0].Committed)
	}
}

// damage flips a bit in the first batch of a segment below dir. It reports false while no batch has reached a file.
func damage(fs *vfs.Mem, dir string) bool {
	names, _ := fs.List(dir)
	return slices.ContainsFunc(names, func(name string) bool {
		name = path.Join(dir, name)
		if path.Ext(name) == ".log" {
			return fs.FlipBit(name, 70, 1) == nil
		}
		return damage(fs, name)
	})
}

// atTerminal runs a command line in a new terminal, and returns the output of the terminal.
func atTerminal(t *testing.T, args ...string) (code int, screen string) {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skip("no terminals here: ", err)
	}
	defer master.Close()
	n, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	terminal, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skip("no terminals here: ", err)
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = terminal, terminal, terminal
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	err = cmd.Start()
	terminal.Close()
	if err != nil {
		t.Fatal(err)
	}
	out, _ := io.ReadAll(master) // returns an error when the terminal is closed
	_ = cmd.Wait()
	return cmd.ProcessState.ExitCode(), string(out)
}

// A command that can't be undone only shows its effect unless --execute is given, with and without a terminal.
func TestCommandsThatDestroyNeedExecute(t *testing.T) {
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1", "-c", "retention.ms=90000000")
	must(t, "1\n2\n3\n", "produce", "t")
	must(t, "", "consume", "t", "-g", "g", "-n", "3")
	emptied(t, "g")
	must(t, "", "config", "alter", "group:w", "--set", "share.order=key")
	must(t, "", "user", "create", "ann")
	must(t, "", "acl", "mode", "trial")
	must(t, "", "acl", "allow", "ann", "read", "--topic", "t,u")
	typed := func(line string) (int, string) {
		return atTerminal(t, append([]string{bins.chronik}, append(strings.Fields(line), "--timeout", bound.String())...)...)
	}
	for _, c := range []struct{ line, shows string }{
		{"topic trim t --before 2", "0          0      2          2                3"},
		{"topic delete t", "t      1           3"},
		{"topic grow t -p 4", "t      1           4"},
		{"topic alter t --set retention.ms=7ms", "retention.ms  25h   7ms  records"},
		{"config alter brokers --set backup.keep=1", "backup.keep  (default)  1   backups"},
		{"config alter group:w --unset share.order", "share.order  key   (default)  order"},
		{"group delete g", "g      Empty  0        1"},
		{"group seek g --to start", "t      0          3     0"},
		{"user create ann", "the user ann exists"},
		{"user delete ann", "ann   SCRAM"},
		{"acl remove ann", "Topic:t"},
		{"acl remove ann --topic u", "RESOURCE"},
	} {
		if code, screen := typed(c.line); code != 1 || !strings.Contains(screen, c.shows) ||
			!strings.Contains(screen, "nothing was changed: --execute does it") {
			t.Errorf("chronik %s: code %d\n%s", c.line, code, screen)
		}
		for _, line := range []string{c.line, c.line + " --execute=false"} {
			if code, out, errs := chronik(t, "", strings.Fields(line)...); code != 1 || !strings.Contains(out+errs, c.shows) {
				t.Errorf("chronik %s without a terminal: code %d\n%s%s", line, code, out, errs)
			}
		}
	}
	if out := must(t, "", "acl", "list"); strings.Count(out, "User:ann") != 2 {
		t.Errorf("after commands that were only shown, the ACLs are\n%s", out)
	}
	if starts, ends := logEnds(t, "t"); len(starts) != 1 || starts[0] != 0 || ends[0] != 3 {
		t.Errorf("after commands that were only shown: from %d to %d", starts, ends)
	}
	if code, screen := typed("topic alter t --set retention.ms=95000000"); code != 0 {
		t.Errorf("a longer retention: code %d\n%s", code, screen)
	}
	if code, screen := typed("topic trim t --before 1 --execute"); code != 0 {
		t.Errorf("trim --execute: code %d\n%s", code, screen)
	}
	if starts, _ := logEnds(t, "t"); starts[0] != 1 {
		t.Errorf("trim --execute: the log starts at %d", starts[0])
	}
	answers(t, "group delete g --execute", 0, "g deleted")
}
