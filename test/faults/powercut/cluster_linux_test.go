package powercut

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/test/support/harness"
)

// bound limits every wait.
const bound = 3 * time.Minute

// cluster is a cluster in which each data directory is the root of a disk.
type cluster struct {
	*harness.Cluster
	t          *testing.T
	cli        string // the path of the chronik command
	fileSystem string

	cuts        int
	withExtents int // counts the disks that had extents at a cut
}

func startCluster(t *testing.T, fileSystem string, size int) *cluster {
	t.Helper()
	c := &cluster{t: t, fileSystem: fileSystem}
	dir, err := filepath.EvalSymlinks(t.TempDir())
	c.must(err)
	server := harness.BuildForTest(t, "chronik")
	c.cli = harness.CLIBeside(server)
	c.Cluster, err = harness.New(server, dir, size, "--auto-create-topics=false",
		"--kafka-config", "offsets.topic.num.partitions=2",
		"--kafka-config", "transaction.state.log.num.partitions=2",
		"--kafka-config", "group.initial.rebalance.delay.ms=0")
	c.must(err)
	for _, n := range c.Nodes {
		c.must(c.disk(n).format())
		c.must(c.disk(n).mount())
		t.Cleanup(func() { c.must(c.disk(n).unmount()) })
	}
	c.RunForTest(t, bound) // Its cleanup kills the nodes before their disks are unmounted.
	return c
}

func (c *cluster) disk(n *harness.Node) disk { return disk{fileSystem: c.fileSystem, dir: n.Dir} }

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("after %d power cuts: %v", c.cuts, err)
	}
}

// within runs f with a context that ends after bound, and fails the test if f fails.
func (c *cluster) within(f func(context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), bound)
	defer cancel()
	c.must(f(ctx))
}

// chronik runs the chronik command against the cluster.
func (c *cluster) chronik(args ...string) {
	c.t.Helper()
	args = append(args, "-b", c.Nodes[0].Kafka, "--timeout", bound.String())
	c.must(harness.Run(c.cli, args...))
}

// freeze stops a server. Its system calls may still be under way, but it no longer learns their results.
func (c *cluster) freeze(n *harness.Node) {
	c.t.Helper()
	c.must(n.Signal(syscall.SIGSTOP))

	// One thread takes the signal and then stops the others. They keep running while it waits for the disk.
	deadline := time.Now().Add(bound)
	for !hasStoppedThread(n.PID()) {
		if time.Now().After(deadline) {
			c.t.Fatalf("node %d does not stop", n.ID)
		}
		runtime.Gosched()
	}
}

func hasStoppedThread(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid)) // The pattern is valid.
	return slices.ContainsFunc(threads, func(file string) bool {
		status, err := os.ReadFile(file)
		return err == nil && strings.Contains(string(status), "T (stopped)")
	})
}

// cutPower cuts the power of nodes at the same time, and leaves them ready to be started. Without
// freeze, the servers outlive their disks for a moment, and must acknowledge no further write.
func (c *cluster) cutPower(freeze bool, nodes ...*harness.Node) {
	c.t.Helper()
	for _, n := range nodes {
		if !n.Running() {
			c.t.Fatalf("node %d has exited by itself", n.ID)
		}
		if freeze {
			c.freeze(n)
		}
	}
	errs := make([]error, len(nodes))
	var down sync.WaitGroup
	for i, n := range nodes {
		down.Go(func() {
			errs[i] = c.disk(n).shutDown()
			n.Kill()
		})
	}
	down.Wait()
	c.must(errors.Join(errs...))
	c.cuts++

	for _, n := range nodes {
		c.must(c.disk(n).unmount())
		c.must(c.disk(n).mount())
		c.must(harness.Run(c.cli, "log", "verify", n.Dir))
		extents, err := filepath.Glob(filepath.Join(n.Dir, "wal", "*.lane"))
		c.must(err)
		if len(extents) > 0 {
			c.withExtents++
		}
	}
}
