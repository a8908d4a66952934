package runbooks

import (
	"context"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/retried"
	"github.com/chronik-go/chronik/test/support/harness"
)

// A node returns with an empty disk and is filled again. The second time a topic with one replica
// keeps it waiting, until the operator gives the disk up.
func TestADiskIsLost(t *testing.T) {
	long.Test(t)
	t.Parallel()
	c := start(t)
	n := c.Nodes[2]
	// Any command may meet an election.
	retry := func(command string) {
		c.must("until " + strings.TrimSpace(command) + "\ndo sleep 0.2; done")
	}
	loseDisk := func() {
		n.Kill()
		c.wipe(n)
		harness.Check(t, n.Start())
	}
	wait := section(t, "operations.md", "## Replace a lost disk")[0]
	c.must("chronik topic create safe -p 3 -r 3 && seq 100 | chronik produce safe")
	loseDisk()
	c.ready(n)
	retry(wait)

	c.must("chronik topic create single -p 1 -r 1 && chronik cluster balance --pause")
	retry("chronik reassign plan single --to 3 >plan.json && chronik reassign start --plan plan.json --wait")
	loseDisk()
	abandon := strings.TrimSpace(section(t, "operations.md", "### If the node does not rejoin")[0])
	retry("[[ $(chronik cluster status) == *'waits with an empty disk'*single-0*'" + abandon + "'* ]]")
	retry("[[ $(chronik cluster abandon-disk 3 2>&1) == *'nothing was changed'* ]]")
	retry(abandon + " || [[ $(chronik cluster status) =~ $'\\n'3\\ +up ]]")
	c.ready(n)
	c.must("chronik topic delete single --execute")
	retry(wait)
	c.Nodes[0].Kill()
	retry("[ $(chronik consume safe -e | wc -l) = 100 ]")
}

// The first node of a cluster that has grown may name only itself.
func TestAnEmptyNodeThatIsExpectedFoundsNoCluster(t *testing.T) {
	long.Test(t)
	t.Parallel()
	c := start(t)
	n := c.Node(1)
	n.Use("", "--peers", "1@"+n.Raft)
	for attempt := 1; !strings.Contains(n.Tail(), "expects this node in the cluster"); attempt++ {
		if attempt > 3 { // on a busy machine the others may come too late
			t.Fatal("it has founded a cluster")
		}
		if attempt > 1 {
			retried.Report(t.Name())
		}
		n.Kill()
		c.wipe(n)
		harness.Within(t, bound, func(ctx context.Context) error {
			err := n.Start()
			_ = n.AwaitReady(ctx) // it fails once the process has ended
			return err
		})
	}

	// A service manager starts it again and again, also while no other node reaches it.
	for _, each := range c.Nodes {
		each.Kill()
	}
	harness.Within(t, bound, func(ctx context.Context) error {
		err := n.Start()
		if n.AwaitReady(ctx) == nil {
			t.Fatal("it has founded a cluster at a later start")
		}
		return err
	})
	n.Kill()
	n.Use("")
	c.bringUp(c.Nodes...)
	c.repeat("chronik cluster status", func(_ string, err error) bool { return err == nil })
}
