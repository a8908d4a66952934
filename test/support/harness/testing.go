package harness

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/test/support/netfault"
)

// Check ends the test as failed if err is not nil.
func Check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Context returns a context that ends after the timeout, or with the test.
func Context(t testing.TB, timeout time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx
}

// Within runs f with a context that ends after the timeout, and fails the test if f fails.
func Within(t testing.TB, timeout time.Duration, f func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	Check(t, f(ctx))
}

// BuildForTest is like Build, into a temporary directory.
func BuildForTest(t testing.TB, programs ...string) string {
	t.Helper()
	server, err := Build(t.Context(), t.TempDir(), programs...)
	Check(t, err)
	return server
}

// AddrsForTest is like FreeAddrs.
func AddrsForTest(t testing.TB, n int) []string {
	t.Helper()
	addrs, err := FreeAddrs(n)
	Check(t, err)
	return addrs
}

// NewForTest is like New, in a temporary directory.
func NewForTest(t testing.TB, bin string, nodes int, flags ...string) *Cluster {
	t.Helper()
	c, err := New(bin, t.TempDir(), nodes, flags...)
	Check(t, err)
	return c
}

// LinksForTest is like Links, but the proxies are closed with the test.
func (c *Cluster) LinksForTest(t testing.TB) *netfault.Network {
	t.Helper()
	links, err := c.Links()
	Check(t, err)
	t.Cleanup(links.Close)
	return links
}

// RunForTest starts the cluster and waits until it is ready. The cluster stops with the test. A failed test shows the
// end of each node's log.
func (c *Cluster) RunForTest(t testing.TB, timeout time.Duration) {
	t.Helper()
	t.Cleanup(func() {
		for _, n := range c.Nodes {
			n.showLogIfFailed(t)
		}
		c.Stop()
	})
	Within(t, timeout, c.Start)
}

// StartForTest is NewForTest followed by RunForTest.
func StartForTest(t testing.TB, timeout time.Duration, bin string, nodes int, flags ...string) *Cluster {
	t.Helper()
	c := NewForTest(t, bin, nodes, flags...)
	c.RunForTest(t, timeout)
	return c
}

// StartProcess starts a program that must not end by itself. It is killed with the test. A failed test shows the end of
// its log.
func StartProcess(t testing.TB, logFile string, command ...string) *Node {
	t.Helper()
	process := NewNode(Config{
		ID:      1,
		Command: command,
		LogFile: logFile,
		OnExit:  func(err error) { t.Errorf("the process that writes %s has ended by itself: %v", logFile, err) },
	})
	Check(t, process.Start())
	t.Cleanup(func() {
		process.Kill()
		process.showLogIfFailed(t)
	})
	return process
}

func (n *Node) showLogIfFailed(t testing.TB) {
	if t.Failed() {
		t.Logf("%s:\n%s", filepath.Base(n.LogFile), n.Tail())
	}
}

// ClientForTest is like NewClient, but the client is closed with the test.
func (c *Cluster) ClientForTest(t testing.TB, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := c.NewClient(opts...)
	Check(t, err)
	t.Cleanup(client.Close)
	return client
}
