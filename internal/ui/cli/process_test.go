package cli

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/freeport"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

var bins struct{ server, chronik string }

// The tests run the commands of this tree. Go keeps what "go run" has linked, so that only the
// first test links it.
func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "chronik-cli-test")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	bins.server, bins.chronik = filepath.Join(dir, "chronik-server"), filepath.Join(dir, "chronik")
	code := 0
	for _, bin := range []string{bins.server, bins.chronik} {
		cmd := exec.Command("go", "run", "-exec", "cp", "github.com/chronik-go/chronik/cmd/"+filepath.Base(bin), bin)
		if out, err := cmd.CombinedOutput(); err != nil {
			fmt.Fprintf(os.Stderr, "building %s: %v\n%s", bin, err, out)
			code = 1
		}
	}
	if code == 0 {
		long.Together(10)
		code = m.Run()
	}
	os.RemoveAll(dir)
	os.Exit(code)
}

const bound = 90 * time.Second // the limit of every wait

// process is a command under test.
type process struct {
	t    *testing.T
	cmd  *exec.Cmd
	pipe *os.File      // the process's standard output
	out  *bufio.Reader // of it
	err  bytes.Buffer  // to be read after the process has ended
	done chan struct{}
}

func run(t *testing.T, bin string, args ...string) *process {
	t.Helper()
	p := &process{t: t, cmd: exec.Command(bin, args...), done: make(chan struct{})}
	// A server warns of variables that are no settings, as the one of "make suite NAME=long" is.
	p.cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "CHRONIK_LONG=") })
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	p.pipe, p.out, p.cmd.Stdout, p.cmd.Stderr = r, bufio.NewReader(r), w, &p.err
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	w.Close()
	go func() {
		_ = p.cmd.Wait()
		close(p.done)
	}()
	t.Cleanup(func() {
		_ = p.cmd.Process.Kill()
		<-p.done
		r.Close()
		if t.Failed() {
			t.Logf("%s %s:\n%s", filepath.Base(bin), strings.Join(args, " "), p.err.String())
		}
	})
	return p
}

// patient sets the deadline for the next read of standard output.
func (p *process) patient() {
	p.t.Helper()
	if err := p.pipe.SetReadDeadline(time.Now().Add(bound)); err != nil {
		p.t.Fatal(err)
	}
}

// line returns the next line on standard output.
func (p *process) line() string {
	p.t.Helper()
	p.patient()
	s, err := p.out.ReadString('\n')
	if err != nil {
		p.t.Fatalf("no line on standard output: %q, %v", s, err)
	}
	return s
}

// code waits until the process ends by itself. It returns the exit code, the rest of standard
// output, and standard error.
func (p *process) code() (int, string, string) {
	p.t.Helper()
	select {
	case <-p.done:
	case <-time.After(bound):
		p.t.Fatal("the process goes on")
	}
	p.patient()
	rest, err := io.ReadAll(p.out)
	if err != nil {
		p.t.Fatal(err)
	}
	return p.cmd.ProcessState.ExitCode(), string(rest), p.err.String()
}

// freePorts returns the first of n consecutive free ports.
func freePorts(t *testing.T, n int) int {
	t.Helper()
	ports, err := freeport.Run(n)
	if err != nil {
		t.Fatal(err)
	}
	return ports[0]
}

// servers finds the processes with a data directory below dir by their command lines. It returns
// the pids by node id.
func servers(t *testing.T, dir string) map[int]int {
	t.Helper()
	entries, err := os.ReadDir("/proc")
	if err != nil {
		t.Fatal(err)
	}
	out := map[int]int{}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		b, err := os.ReadFile(filepath.Join("/proc", e.Name(), "cmdline"))
		if err != nil {
			continue // it has ended
		}
		args := strings.Split(string(b), "\x00")
		if i := slices.Index(args, "--data-dir"); i > 0 && i+1 < len(args) && strings.HasPrefix(args[i+1], dir) {
			id, err := strconv.Atoi(args[slices.Index(args, "--node-id")+1])
			if err != nil {
				t.Fatal(err)
			}
			out[id] = pid
		}
	}
	return out
}

// chronik cluster up prints one line when all nodes are ready, restarts a server that ends, with
// its data, and stops all of them on Ctrl-C.
func TestClusterUp(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("looks for processes in /proc")
	}
	dir, base := t.TempDir(), freePorts(t, 12)
	args := []string{"cluster", "up", "--http-port", strconv.Itoa(base + 9), "--nodes", "3", "--dir", dir, "--kafka-port",
		strconv.Itoa(base), "--raft-port", strconv.Itoa(base + 3),
		"--admin-port", strconv.Itoa(base + 6), "--server-flag=--wal-file-bytes=32MiB", "--server-flag=--wal-max-bytes=64MiB", "--wait", bound.String()}
	p := run(t, bins.chronik, args...)
	began := time.Now()
	want := fmt.Sprintf("chronik cluster ready: bootstrap servers 127.0.0.1:%d,127.0.0.1:%d,127.0.0.1:%d, data and logs in %s", base, base+1, base+2, dir)
	if got := p.line(); !strings.HasPrefix(got, want) {
		t.Fatalf("ready line %q, want %q", got, want)
	}
	third := fmt.Sprintf("127.0.0.1:%d", base+11)
	if got := p.line(); !strings.HasSuffix(got, ",http://"+third+"\n") {
		t.Fatalf("the line for HTTP is %q", got)
	}
	if conn, err := net.Dial("tcp", third); err != nil || conn.Close() != nil {
		t.Fatal("node 3 does not serve HTTP: ", err)
	}
	t.Logf("three processes ready after %v", time.Since(began))
	before := servers(t, dir)
	if len(before) != 3 {
		t.Fatalf("servers: %v", before)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*bound)
	defer cancel()
	c, err := kgo.NewClient(kgo.SeedBrokers(fmt.Sprintf("127.0.0.1:%d", base)), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.ProduceSync(ctx, kgo.StringRecord("before")).FirstErr(); err != nil {
		t.Fatal(err)
	}

	if err := syscall.Kill(before[2], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if got := p.line(); !regexp.MustCompile(`^node 2 ended \(signal: killed\); starting it again in \d+ms \(see .*node-2/server\.log\)\n$`).MatchString(got) {
		t.Errorf("after kill -9: %q", got)
	}
	poll.NoError(t, bound, func() error {
		after := servers(t, dir)
		if after[2] == 0 || after[2] == before[2] || after[1] != before[1] || after[3] != before[3] {
			return fmt.Errorf("processes %v became %v", before, after)
		}
		return readyAt(base + 7)
	})
	if err := c.ProduceSync(ctx, kgo.StringRecord("after")).FirstErr(); err != nil {
		t.Fatal(err)
	}

	stopped := time.Now()
	if err := p.cmd.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	code, rest, stderr := p.code()
	t.Logf("Ctrl-C took %v", time.Since(stopped))
	slowStart := "waiting for the nodes to become ready; their logs are in " + dir + "\n"
	stderr = strings.TrimPrefix(stderr, slowStart)
	if code != 0 || rest != "" || stderr != fmt.Sprintf("console: http://localhost:%d\n", base+6) {
		t.Errorf("Ctrl-C: exit code %d, %q, %q", code, rest, stderr)
	}
	if left := servers(t, dir); len(left) > 0 {
		t.Errorf("processes left: %v", left)
	}
}

func readyAt(port int) error {
	c, err := net.DialTimeout("tcp", fmt.Sprintf("127.0.0.1:%d", port), time.Second)
	if err != nil {
		return err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(5 * time.Second))
	if _, err := io.WriteString(c, "GET /readyz HTTP/1.0\r\n\r\n"); err != nil {
		return err
	}
	b, err := io.ReadAll(c)
	if err != nil || !bytes.Contains(b, []byte(" 200 ")) {
		return fmt.Errorf("not ready: %q, %v", b, err)
	}
	return nil
}

// The servers end with chronik cluster up, even if it is killed.
func TestClusterUpKilledTakesItsServersWithIt(t *testing.T) {
	long.TestOrRace(t)
	if runtime.GOOS != "linux" {
		t.Skip("only Linux ends a child with its parent")
	}
	dir, base := t.TempDir(), freePorts(t, 3)
	p := run(t, bins.chronik, "cluster", "up", "--nodes", "1", "--dir", dir, "--kafka-port", strconv.Itoa(base), "--raft-port",
		strconv.Itoa(base+1), "--admin-port", strconv.Itoa(base+2), "--wait", bound.String())
	p.line()
	if err := p.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	<-p.done
	poll.NoError(t, bound, func() error {
		if left := servers(t, dir); len(left) > 0 {
			return fmt.Errorf("left: %v", left)
		}
		return nil
	})
}

func TestClusterUpRefusals(t *testing.T) {
	long.TestOrRace(t)
	for _, n := range []string{"0", "10", "x"} {
		if code, _, stderr := run(t, bins.chronik, "cluster", "up", "--nodes", n, "--dir", t.TempDir()).code(); code == 0 ||
			!strings.Contains(stderr, "--nodes") {
			t.Errorf("--nodes %s: %d %q", n, code, stderr)
		}
	}
	dir, base := t.TempDir(), freePorts(t, 3)
	up := func(wait string) (code int, stderr string) {
		code, _, stderr = run(t, bins.chronik, "cluster", "up", "--nodes", "1", "--dir", dir, "--wait", wait,
			"--kafka-port", strconv.Itoa(base), "--raft-port", strconv.Itoa(base+1), "--admin-port", strconv.Itoa(base+2)).code()
		return code, stderr
	}
	overlapping := upOptions{nodes: 2, registryPort: base, httpPort: base + 1}
	if err := overlapping.takenPort(); err == nil || !strings.Contains(err.Error(), "at least 2 apart") {
		t.Errorf("ports that overlap: %v", err)
	}
	// If another program uses a port, the command names the port, and starts nothing.
	for i, flag := range []string{"--kafka-port", "--raft-port", "--admin-port"} {
		taken, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", base+i))
		if err != nil {
			t.Fatal(err)
		}
		code, stderr := up(bound.String())
		if code != 1 || !strings.Contains(stderr, fmt.Sprintf("port %d can't be used", base+i)) || !strings.Contains(stderr, flag) {
			t.Errorf("a port in use: %d %q", code, stderr)
		}
		if err := taken.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if names, err := os.ReadDir(dir); err != nil || len(names) > 0 {
		t.Errorf("written although a port was in use: %v, %v", names, err)
	}
	// If a node can't start, the command says which one and where its log is, and stops the others.
	data := filepath.Join(dir, "node-1", "data")
	if err := errors.Join(os.MkdirAll(data, 0o755), os.WriteFile(filepath.Join(data, "thesis.txt"), nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	var said []byte
	for _, wait := range []string{"1s", "10s", "60s"} { // on a busy machine the server takes longer to notice
		code, stderr := up(wait)
		if code != 1 || !strings.Contains(stderr, "node 1 is not ready") || !strings.Contains(stderr, "server.log") {
			t.Errorf("a foreign directory: %d %q", code, stderr)
		}
		var err error
		if said, err = os.ReadFile(filepath.Join(dir, "node-1", "server.log")); err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(said, []byte("thesis.txt")) {
			return
		}
	}
	t.Errorf("its log: %q", said)
}

// A server prints one line when it is ready, and ends with exit code 0 after a signal.
func TestServerReadyLineAndSignals(t *testing.T) {
	for _, sig := range []os.Signal{syscall.SIGTERM, os.Interrupt} {
		dir := filepath.Join(t.TempDir(), "data")
		p := run(t, bins.server, "--kafka-addr", "127.0.0.1:0", "--admin-addr", "", "--data-dir", dir)
		if line := p.line(); !regexp.MustCompile(`^chronik ready: kafka 127\.0\.0\.1:[1-9]\d*, data ` + regexp.QuoteMeta(dir) +
			`, node 1\n$`).MatchString(line) {
			t.Errorf("ready line %q", line)
		}
		began := time.Now()
		if err := p.cmd.Process.Signal(sig); err != nil {
			t.Fatal(err)
		}
		if code, rest, _ := p.code(); code != 0 || rest != "" {
			t.Errorf("%v: exit code %d, %q", sig, code, rest)
		}
		t.Logf("%v: took %v", sig, time.Since(began))
	}
}

// The exit code is 2 for an invalid command line and 1 for files that can't be opened. The error
// says what to do.
func TestServerExitCodes(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	foreign := t.TempDir()
	if err := os.WriteFile(filepath.Join(foreign, "photo.jpg"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	newer := t.TempDir()
	if err := os.WriteFile(filepath.Join(newer, "node.json"), []byte(`{"identity":{"format":99},"crc32c":1}`), 0o644); err != nil {
		t.Fatal(err)
	}
	alone := func(dir string) []string {
		return []string{"--kafka-addr", "127.0.0.1:0", "--admin-addr", "", "--data-dir", dir}
	}
	for name, c := range map[string]struct {
		args []string
		code int
		want []string
	}{
		"help":         {[]string{"--help"}, 0, []string{"--data-dir"}},
		"unknown flag": {[]string{"--nope"}, 2, []string{"--nope", "--help"}},
		"argument":     {[]string{"start"}, 2, []string{`"start"`}},
		"bad peers":    {[]string{"--node-id", "1", "--peers", "x", "--raft-addr", "127.0.0.1:0"}, 2, []string{"--peers", "id@host:port"}},
		"duplicate id": {[]string{"--node-id", "1", "--raft-addr", "h:1", "--peers", "2@a:1,2@b:1"}, 2, []string{"node id 2 is listed twice"}},
		"many problems": {[]string{"--peers", "1@a:1", "--num-partitions", "0", "--idle-timeout", "soon"}, 2,
			[]string{"--node-id", "--raft-addr", "--num-partitions", "--idle-timeout"}},
		"missing file": {[]string{"--config", filepath.Join(foreign, "none.toml")}, 2, []string{"--config", "none.toml"}},
		"kafka port": {[]string{"--kafka-addr", taken.Addr().String(), "--admin-addr", "", "--data-dir",
			filepath.Join(t.TempDir(), "d")}, 1, []string{"--kafka-addr", taken.Addr().String()}},
		"admin port": {[]string{"--kafka-addr", "127.0.0.1:0", "--admin-addr", taken.Addr().String(), "--data-dir",
			filepath.Join(t.TempDir(), "d")}, 1, []string{"--admin-addr"}},
		"foreign dir":     {alone(foreign), 1, []string{"photo.jpg", "--data-dir"}},
		"dir is a file":   {alone(filepath.Join(file, "data")), 1, []string{"--data-dir"}},
		"a newer format":  {alone(newer), 1, []string{"newer format", "format 99"}},
		"version":         {[]string{"--version"}, 0, nil},
		"server by alias": {nil, 0, nil},
	} {
		t.Run(name, func(t *testing.T) {
			bin, args := bins.server, c.args
			if args == nil {
				bin, args = bins.chronik, []string{"server", "--version"}
			}
			code, _, stderr := run(t, bin, args...).code()
			if code != c.code {
				t.Errorf("exit code %d, want %d: %s", code, c.code, stderr)
			}
			for _, w := range c.want {
				if !strings.Contains(stderr, w) {
					t.Errorf("%q does not say %q", stderr, w)
				}
			}
			if strings.Contains(stderr, "goroutine ") {
				t.Errorf("a panic: %s", stderr)
			}
		})
	}
	for _, dir := range []string{foreign, newer} {
		if names, err := os.ReadDir(dir); err != nil || len(names) != 1 {
			t.Errorf("%s was touched: %v, %v", dir, names, err)
		}
	}
	if _, err := os.Stat(file); errors.Is(err, os.ErrNotExist) {
		t.Error("the file is gone")
	}
}

// A second server with the same directory is refused, and does not affect the first one.
func TestSecondServerOnADirectory(t *testing.T) {
	args := []string{"--kafka-addr", "127.0.0.1:0", "--admin-addr", "", "--data-dir", filepath.Join(t.TempDir(), "data")}
	first := run(t, bins.server, args...)
	first.line()
	code, _, stderr := run(t, bins.server, args...).code()
	if code != 1 || !strings.Contains(stderr, "in use by another server") || strings.Count(stderr, "\n") != 1 {
		t.Errorf("the second: %d %q", code, stderr)
	}
	if err := first.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if code, _, _ := first.code(); code != 0 {
		t.Errorf("the first: %d", code)
	}
}
