package harness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Node is a server, which may be running or not.
type Node struct {
	ID                 int
	Kafka, Raft, Admin string // addresses to listen on
	Registry           string // the address of the schema registry, after Cluster.ServeRegistry
	Dir                string // data directory
	LogFile            string
	binary             int // index of the server's path in command

	mu      sync.Mutex
	command []string
	added   []string // flags from Use
	cmd     *exec.Cmd
	done    chan struct{}
	err     error
	asked   bool // the process is expected to end
	onExit  func(error)
}

// Config says how to start a node.
type Config struct {
	Bin                string
	ID                 int
	Kafka, Raft, Admin string // addresses to listen on
	Dir, LogFile       string
	// Flags are further flags of the server.
	Flags []string
	// Prefix is a command that runs the server, such as ip netns exec name. Its process must become
	// the server's, by exec.
	Prefix []string
	// Command, if it is not nil, is run as it is, for servers other than Chronik's. Bin, Flags and
	// Prefix have no effect then.
	Command []string
	// OnExit, if it is not nil, is called when the process ends and neither Kill, Terminate nor
	// Expect was called.
	OnExit func(error)
}

// envServers names server binaries, separated by commas, for clusters of several releases. The
// nodes run them in turn, instead of Config.Bin.
const envServers = "CHRONIK_SERVERS"

// NewNode returns a node, which is not started yet.
func NewNode(c Config) *Node {
	if s := os.Getenv(envServers); s != "" {
		all := strings.Split(s, ",")
		c.Bin = all[(c.ID-1)%len(all)]
	}
	n := &Node{ID: c.ID, Kafka: c.Kafka, Raft: c.Raft, Admin: c.Admin, Dir: c.Dir, LogFile: c.LogFile, onExit: c.OnExit}
	n.binary = len(c.Prefix)
	n.command = append(slices.Clone(c.Prefix), c.Bin, "--node-id", fmt.Sprint(c.ID), "--kafka-addr", c.Kafka, "--admin-addr", c.Admin, "--data-dir", c.Dir)
	if c.Raft != "" {
		n.command = append(n.command, "--raft-addr", c.Raft)
	}
	n.command = append(n.command, c.Flags...)
	if c.Command != nil {
		n.command = c.Command
	}
	return n
}

// keepOpen lets the harness use a secured node as it uses any other: without credentials at Node.Kafka and Node.Admin,
// and with peers that have no certificates. The test's own flags override the variables.
func (n *Node) keepOpen(cmd *exec.Cmd) {
	hasCertificates := slices.Contains(cmd.Args, "--certs-dir")
	if i := slices.Index(cmd.Args, n.Kafka); hasCertificates && i > 0 && !strings.Contains(n.Kafka, "://") {
		cmd.Args[i] = "plaintext://" + n.Kafka
	}

	if !slices.ContainsFunc(cmd.Args, protects.MatchString) {
		return
	}
	cmd.Env = append(os.Environ(), "CHRONIK_TRUST_LOCAL=true")
	if !hasCertificates {
		cmd.Env = append(cmd.Env, "CHRONIK_PEER_TLS=off")
	}
}

// protects matches the values of flags with which a node is protected.
var protects = regexp.MustCompile(`(ssl|sasl_plaintext)://|authorizer\.(class\.name|mode)=`)

// Start starts the process.
func (n *Node) Start() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cmd != nil {
		return errors.New("the node runs already")
	}
	for _, addr := range []string{n.Kafka, n.Raft, n.Admin} {
		if addr == "" {
			continue
		}
		// A process that already listens there would pass for this node, until the node fails
		// because its port is taken.
		if conn, err := net.DialTimeout("tcp", addr, time.Second); err == nil {
			conn.Close()
			return fmt.Errorf("node %d: another process serves %s already", n.ID, addr)
		}
	}

	log, err := os.OpenFile(n.LogFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	cmd := exec.Command(n.command[0], append(slices.Clone(n.command[1:]), n.added...)...)
	n.keepOpen(cmd)
	cmd.Stdout = log
	cmd.Stderr = log
	if err := cmd.Start(); err != nil {
		log.Close()
		return err
	}

	done := make(chan struct{})
	n.cmd = cmd
	n.done = done
	n.asked = false
	go func() {
		err := cmd.Wait()
		log.Close()
		n.mu.Lock()
		n.cmd = nil
		n.err = err
		byItself := !n.asked
		n.mu.Unlock()
		if byItself && n.onExit != nil {
			n.onExit(err)
		}
		close(done)
	}()
	return nil
}

// StartAndAwait starts the process and waits until the node is ready.
func (n *Node) StartAndAwait(ctx context.Context) error {
	if err := n.Start(); err != nil {
		return err
	}
	return n.AwaitReady(ctx)
}

// Use makes the next Start run another server binary, with the present flags and additional ones.
// If bin is empty, the binary stays.
func (n *Node) Use(bin string, flags ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.command[n.binary] = cmp.Or(bin, n.command[n.binary])
	n.added = flags
}

// Kill ends the process with SIGKILL and waits for it. It does nothing if the node does not run.
func (n *Node) Kill() {
	n.Expect()
	_ = n.Signal(syscall.SIGKILL)
	n.Wait()
}

// Expect declares that the process will end by itself. It is valid until the next Start.
func (n *Node) Expect() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.asked = true
}

// Terminate sends SIGTERM to the process, waits for it, and returns how it ended.
func (n *Node) Terminate(ctx context.Context) error {
	n.Expect()
	if err := n.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	return n.Ended(ctx)
}

// Ended waits for the end of the process, and returns how it ended: nil for exit code 0.
func (n *Node) Ended(ctx context.Context) error {
	n.mu.Lock()
	done := n.done
	n.mu.Unlock()
	if done == nil {
		return errors.New("the node was never started")
	}
	select {
	case <-done:
	case <-ctx.Done():
		return ctx.Err()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.err
}

// Signal sends a signal to the process. SIGSTOP and SIGCONT pause and continue it.
func (n *Node) Signal(s os.Signal) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cmd == nil {
		return errors.New("the node does not run")
	}
	return n.cmd.Process.Signal(s)
}

// Wait waits until the process has ended.
func (n *Node) Wait() {
	n.mu.Lock()
	done := n.done
	n.mu.Unlock()
	if done != nil {
		<-done
	}
}

// Running returns whether the process runs.
func (n *Node) Running() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cmd != nil
}

// PID returns the process id, 0 if it does not run.
func (n *Node) PID() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cmd == nil {
		return 0
	}
	return n.cmd.Process.Pid
}

// ExitCode returns the exit code of the process. It is -1 if the process runs, or if a signal has
// ended it.
func (n *Node) ExitCode() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	var exit *exec.ExitError
	switch {
	case n.cmd != nil:
		return -1
	case errors.As(n.err, &exit):
		return exit.ExitCode()
	}
	return 0
}

// AwaitReady polls /readyz until the node is ready, the process ends, or ctx ends.
func (n *Node) AwaitReady(ctx context.Context) error {
	client := &http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	for {
		if !n.Running() {
			return fmt.Errorf("node %d ended before it was ready:\n%s", n.ID, n.Tail())
		}
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.Admin+"/readyz", nil)
		if err != nil {
			return err
		}
		if res, err := client.Do(req); err == nil {
			res.Body.Close()
			if res.StatusCode == http.StatusOK {
				return nil
			}
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("node %d is not ready: %w\n%s", n.ID, ctx.Err(), n.Tail())
		case <-time.After(5 * time.Millisecond):
		}
	}
}
