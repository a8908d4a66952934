package upgrade

import (
	"context"
	"fmt"
	"testing"

	"github.com/chronik-go/chronik/test/support/harness"
)

// The previous release recovers a cluster from one node. Each release fences an excluded node of the other, and honours
// and lifts the fence that the other has stored.
func TestAFencedNodeStaysFenced(t *testing.T) {
	needsRolling(t)
	c := startCluster(t, older)
	c.create("kept", numberedPartitions)
	c.writeNumbered("kept", 1)
	c.must(older, "", "cluster", "restart-ready", "--wait")
	for _, n := range c.Nodes {
		c.stop(n, true)
	}

	survivor := c.Nodes[0]
	fencedByNew := c.Nodes[1]
	fencedByOld := c.Nodes[2]
	c.must(older, "", "recover", survivor.Dir, "--execute")
	c.start(survivor, older)
	c.expectFenced(fencedByNew, newer)

	c.stop(survivor, false)
	c.start(survivor, newer)
	c.expectFenced(fencedByOld, older)

	// Without the survivor, only their own directories tell the nodes that they are fenced.
	c.stop(survivor, false)
	c.expectFenced(fencedByOld, newer)
	c.expectFenced(fencedByNew, older)

	c.must(newer, "", "recover", fencedByOld.Dir, "--unfence")
	c.must(older, "", "recover", fencedByNew.Dir, "--unfence")
	if err := fencedByNew.Start(); err != nil {
		t.Fatal(err)
	}
	c.start(fencedByOld, newer)
	c.writeNumbered("kept", 2)
	c.checkNumbered("kept", 2)
}

// expectFenced starts a node with the server of a release, which must exit because of a recovery.
func (c *cluster) expectFenced(n *harness.Node, b *build) {
	c.t.Helper()
	mark := n.LogSize()
	c.use(n, b)
	if err := n.Start(); err != nil {
		c.t.Fatal(err)
	}
	n.Expect()

	c.within(fmt.Sprintf("node %d is fenced as %s", n.ID, b.name), func(ctx context.Context) error {
		err := n.Ended(ctx)
		failed := err != nil && ctx.Err() == nil
		if !failed || n.CountLogged(mark, "recovered without this node") == 0 {
			return fmt.Errorf("it has not exited with that reason (%v)", err)
		}
		return nil
	})
}
