package upgrade

import (
	"context"
	"strings"
	"testing"
)

// TestAKilledClusterStartsWithThisBuild kills all three nodes of the previous release at once, and starts this build on
// their directories. That is the upgrade from a release whose nodes can't run beside this build's.
func TestAKilledClusterStartsWithThisBuild(t *testing.T) {
	needsBuilds(t)
	var flags []string
	if older.release > v010 { // The first release has no transactions.
		flags = []string{"--kafka-config", "transaction.state.log.num.partitions=3"}
	}
	c := newCluster(t, older, flags...)
	features := prepareFeatures(c)
	c.startAll()

	records := fill(c)
	odd := fillOdd(c)
	groups := commitOffsets(c, storedGroups)
	idempotent := startProducers(c, 20)
	features.fill()
	printed := c.addUser()
	setConfigs(c)
	transactions := newLonely(t, c.Nodes[0].Kafka)
	c.within("compacted topics and transactions", func(ctx context.Context) error {
		transactions.fill(ctx)
		return nil
	})
	configs := c.configs()

	c.Stop()
	for _, n := range c.Nodes {
		c.use(n, newer)
	}
	c.within("the start of this build", c.Start)
	c.elect()

	records.check()
	records.checkTimes()
	odd.more()
	odd.check()
	groups.check()
	idempotent.retry()
	configs.keep(c)
	for args, want := range printed {
		if got := c.chronik("", strings.Fields(args)...); got != want {
			t.Errorf("chronik %s prints\n%s\nit was\n%s", args, got, want)
		}
	}
	c.within("compacted topics and transactions", func(ctx context.Context) error {
		transactions.check(ctx) // This commits the open transaction.
		return nil
	})

	features.goOn()
	if restored := features.finish(); restored != nil {
		records.in(restored).check()
		groups.in(restored).check()
	}
	c.healthy()
	for _, n := range c.Nodes {
		c.stop(n, false)
		c.verify(n)
	}
}
