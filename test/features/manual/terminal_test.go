package manual

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/freeport"
)

// shim takes the place of the go command. It does what that would do, with binaries that are built
// already and with the repository's versions of modules, and gives the cluster free ports.
const shim = `#!/bin/sh
case "$*" in
"run ./cmd/chronik-server") exec "$BUILT/chronik-server" ;;
"run ./cmd/chronik cluster up "*) shift 2; exec "$BUILT/chronik" "$@" --kafka-port $KAFKA --raft-port $RAFT --admin-port $ADMIN ;;
"install ./cmd/...") ;; # the programs are on the PATH
"env GOPATH") pwd ;;
"mod init shop") sed 's/^module .*/module shop/' "$ROOT/go.mod" >go.mod ;;
"mod tidy") cp "$ROOT/go.sum" . ;;
"build -o bin/ ./producer ./consumer" | "build -o bin/ ./worker") shift; PATH=${PATH#*:} exec go build -buildvcs=false "$@" ;;
"test ./...") ;; # the test that runs this is one of them
*) echo "the page says go $*, which $0 does not know" >&2; exit 1 ;;
esac
`

// terminal is where a reader works: a directory, and an environment in which each port of the
// manual is replaced by a free one.
type terminal struct {
	dir   string
	env   []string
	ports *strings.Replacer
}

func open(t *testing.T) *terminal {
	t.Helper()
	printed := []string{"9092", "9093", "9094", "5001", "5002", "5003", "9644", "9645", "9646", "19092", "8083"}
	free, err := freeport.Run(len(printed))
	if err != nil {
		t.Fatal(err)
	}
	pairs := []string{"0.0.0.0", "127.0.0.1"}
	for i, port := range printed {
		pairs = append(pairs, port, strconv.Itoa(free[i]))
	}
	repository, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	s := &terminal{dir: t.TempDir(), ports: strings.NewReplacer(pairs...)}
	s.env = append(os.Environ(), "PATH="+s.dir+"/shims:"+built+":"+os.Getenv("PATH"), "BUILT="+built, "ROOT="+repository)
	s.export("KAFKA=9092", "RAFT=5001", "ADMIN=9644", "CHRONIK_KAFKA_ADDR=localhost:9092", "CHRONIK_ADMIN_ADDR=localhost:9644", "CHRONIK_BROKERS=localhost:9092")
	s.save(t, "shims/go", shim)
	return s
}

// export sets variables, each given as NAME=VALUE, for the processes that start afterwards.
func (s *terminal) export(variables ...string) {
	for _, v := range variables {
		s.env = append(s.env, s.ports.Replace(v))
	}
}

// save writes an executable file below the terminal's directory.
func (s *terminal) save(t *testing.T, name, text string) {
	t.Helper()
	file := filepath.Join(s.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(s.ports.Replace(text)), 0o755)); err != nil {
		t.Fatal(err)
	}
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

// serve types a line that starts a server, and waits until that says that it is ready.
func (s *terminal) serve(t *testing.T, line string) *server {
	t.Helper()
	return s.start(t, line, " ready: ")
}

// start types a line that runs until Ctrl-C, and waits until it has printed a text. Ctrl-C would
// end a shell too that is not a person's, hence exec.
func (s *terminal) start(t *testing.T, line, prints string) *server {
	t.Helper()
	v := &server{cmd: s.command(context.WithoutCancel(t.Context()), "exec "+line), gone: make(chan struct{})}
	ready := &readyLine{want: prints, seen: make(chan struct{})}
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
		t.Fatalf("%s: it has not printed %q after %v", line, prints, bound)
	}
	return v
}

// readyLine takes the output of a server.
type readyLine struct {
	want string
	text bytes.Buffer
	seen chan struct{} // closed once text contains want
}

func (r *readyLine) Write(p []byte) (int, error) {
	before := strings.Contains(r.text.String(), r.want)
	r.text.Write(p)
	if !before && strings.Contains(r.text.String(), r.want) {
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
	// Java ends with 130 even if the program has finished in order.
	if v.err != nil && !(strings.HasPrefix(line, "java ") && v.cmd.ProcessState.ExitCode() == 130) {
		t.Errorf("%s: after Ctrl-C: %v\n%s", line, v.err, &v.errs)
	}
}
