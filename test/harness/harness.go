// Package harness runs Chronik servers as processes, for tests and benchmarks. It builds, starts,
// pauses, kills and inspects them.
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
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/freeport"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// Build compiles chronik-server into dir and returns its path. Tests build the server that they
// run, so that they can't pass with an old server.
func Build(ctx context.Context, dir string) (string, error) {
	return BuildProgram(ctx, dir, "chronik-server")
}

// BuildProgram compiles a program of cmd into dir and returns its path. Go caches the programs that
// "go run" has linked, so that only the first test links them. With the same settings as for the
// tests, Go compiles nothing twice.
func BuildProgram(ctx context.Context, dir, name string) (string, error) {
	bin := filepath.Join(dir, name)
	cmd := exec.CommandContext(ctx, "go", "run", "-exec", "cp", "github.com/chronik-go/chronik/cmd/"+name, bin)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building %s: %w\n%s", name, err, out)
	}
	return bin, nil
}

// RunTests builds the server, passes its path to use, runs the tests of a package (a *testing.M),
// and returns their exit code. Further programs of cmd are built into the server's directory.
func RunTests(m interface{ Run() int }, use func(bin string), programs ...string) int {
	dir, err := os.MkdirTemp("", "chronik-test")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	bin, err := Build(context.Background(), dir)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	for _, name := range programs {
		if _, err := BuildProgram(context.Background(), dir, name); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	use(bin)
	long.Together(4)
	return m.Run()
}

// Cluster is a set of server processes on the loopback interface.
type Cluster struct {
	Nodes []*Node
	// TLS is nil unless clients can log in over TLS.
	TLS *TLS

	// The arguments of New, for Add.
	bin, dir, peers string
	flags           []string
}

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

// New returns a cluster of n nodes with free ports and directories below dir, which is not started
// yet. All servers get the flags.
func New(bin, dir string, n int, flags ...string) (*Cluster, error) {
	ports, err := freeport.Ports(3 * n)
	if err != nil {
		return nil, err
	}
	var peers []string
	for i := range n {
		peers = append(peers, fmt.Sprintf("%d@%s", i+1, addr(ports[3*i+1])))
	}
	c := &Cluster{bin: bin, dir: dir, peers: strings.Join(peers, ","), flags: flags}
	for i := range n {
		cfg := Config{Bin: bin, ID: i + 1, Kafka: addr(ports[3*i]), Admin: addr(ports[3*i+2]),
			Dir: filepath.Join(dir, fmt.Sprintf("node-%d", i+1)), LogFile: filepath.Join(dir, fmt.Sprintf("node-%d.log", i+1))}
		if n > 1 {
			cfg.Raft = addr(ports[3*i+1])
			cfg.Flags = []string{"--peers", c.peers}
		}
		cfg.Flags = append(cfg.Flags, flags...)
		c.Nodes = append(c.Nodes, NewNode(cfg))
	}
	return c, nil
}

// Add returns one more node, which is not started yet and joins the others. New has made the
// cluster, with two nodes or more.
func (c *Cluster) Add() (*Node, error) {
	ports, err := freeport.Ports(3)
	if err != nil {
		return nil, err
	}
	id := len(c.Nodes) + 1
	n := NewNode(Config{Bin: c.bin, ID: id, Kafka: addr(ports[0]), Raft: addr(ports[1]), Admin: addr(ports[2]),
		Dir: filepath.Join(c.dir, fmt.Sprintf("node-%d", id)), LogFile: filepath.Join(c.dir, fmt.Sprintf("node-%d.log", id)),
		Flags: append([]string{"--peers", fmt.Sprintf("%s,%d@%s", c.peers, id, addr(ports[1]))}, c.flags...)})
	c.Nodes = append(c.Nodes, n)
	return n, nil
}

func addr(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// Start starts all nodes and waits until they are ready.
func (c *Cluster) Start(ctx context.Context) error {
	for _, n := range c.Nodes {
		if err := n.Start(); err != nil {
			return err
		}
	}
	for _, n := range c.Nodes {
		if err := n.AwaitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Brokers returns the Kafka addresses.
func (c *Cluster) Brokers() []string {
	var out []string
	for _, n := range c.Nodes {
		out = append(out, n.Kafka)
	}
	return out
}

// NewClient returns a Kafka client of the cluster that soon notices new leaders. The options override
// its defaults.
func (c *Cluster) NewClient(opts ...kgo.Opt) (*kgo.Client, error) {
	defaults := []kgo.Opt{kgo.SeedBrokers(c.Brokers()...), kgo.MetadataMinAge(50 * time.Millisecond)}
	return kgo.NewClient(append(defaults, opts...)...)
}

// Stop kills all nodes that still run, and waits for them.
func (c *Cluster) Stop() {
	for _, n := range c.Nodes {
		n.Kill()
	}
}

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
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		log.Close()
		return err
	}
	done := make(chan struct{})
	n.cmd, n.done, n.asked = cmd, done, false
	go func() {
		err := cmd.Wait()
		log.Close()
		n.mu.Lock()
		n.cmd, n.err = nil, err
		byItself := !n.asked
		n.mu.Unlock()
		if byItself && n.onExit != nil {
			n.onExit(err)
		}
		close(done)
	}()
	return nil
}

// Use makes the next Start run another server binary, with the present flags and additional ones.
// If bin is empty, the binary stays.
func (n *Node) Use(bin string, flags ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.command[n.binary], n.added = cmp.Or(bin, n.command[n.binary]), flags
}

// Kill ends the process with SIGKILL and waits for it. It does nothing if the node does not run.
func (n *Node) Kill() { n.Expect(); _ = n.Signal(syscall.SIGKILL); n.Wait() }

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

// Tail returns the end of the node's log.
func (n *Node) Tail() string {
	b, err := os.ReadFile(n.LogFile)
	if err != nil {
		return err.Error()
	}
	if len(b) > 4000 {
		b = b[len(b)-4000:]
	}
	return string(b)
}

// Node returns the node with an id, or nil.
func (c *Cluster) Node(id int32) *Node {
	for _, n := range c.Nodes {
		if n.ID == int(id) {
			return n
		}
	}
	return nil
}
