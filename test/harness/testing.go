package harness

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Within runs f with a context that ends after the timeout, and fails the test if f fails.
func Within(t testing.TB, timeout time.Duration, f func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	if err := f(ctx); err != nil {
		t.Fatal(err)
	}
}

// StartForTest starts a new cluster in a temporary directory, and waits until it is ready. The
// cluster stops with the test. A failed test shows the end of each node's log.
func StartForTest(t testing.TB, timeout time.Duration, bin string, nodes int, flags ...string) *Cluster {
	t.Helper()
	c, err := New(bin, t.TempDir(), nodes, flags...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			for _, n := range c.Nodes {
				t.Logf("node %d:\n%s", n.ID, n.Tail())
			}
		}
		c.Stop()
	})
	Within(t, timeout, c.Start)
	return c
}

// ClientForTest is like NewClient, but the client is closed with the test.
func (c *Cluster) ClientForTest(t testing.TB, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := c.NewClient(opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}
