package upgrade

import (
	"fmt"
	"testing"

	"github.com/chronik-go/chronik/test/support/harness"
)

// Nothing automatic may prevent a rollback. The cluster has three zones, and does ordinary work while all nodes run this
// build. The first old server must then be accepted by new ones, and all must read this build's checkpoints.
func TestAClusterThatEnabledNothingRollsBack(t *testing.T) {
	needsRolling(t)
	for _, founder := range []*build{older, newer} {
		t.Run("bootstrapped by "+founder.name, func(t *testing.T) {
			c := newCluster(t, founder)
			c.own = func(n *harness.Node) []string { return []string{"--rack", fmt.Sprint("zone-", n.ID)} }
			c.startAll()
			c.create("kept", numberedPartitions)

			r := &round{cluster: c}
			work := func() {
				r.change()
				c.writeNumbered("kept", r.stage)
				c.checkNumbered("kept", r.stage)
			}
			c.roll(newer, work)
			c.must(newer, "", "cluster", "restart-ready", "--wait")

			c.roll(older, work)
			c.must(older, "", "cluster", "restart-ready", "--wait")
			c.healthy()
		})
	}
}
