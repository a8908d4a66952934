package upgrade

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/test/support/harness"
)

const pinnedTopic = "pinned"

// The first rack has three of five nodes, so the cluster has only three voters, one in each rack. A pinned topic has all
// of its replicas in the first rack. Neither the upgrade nor the rollback may change the voters or these replicas.
func TestVotersAndPinnedReplicasStay(t *testing.T) {
	needsRolling(t)
	racks := []string{"a", "a", "a", "b", "c"}
	c := newClusterOf(t, older, t.TempDir(), len(racks))
	c.own = func(n *harness.Node) []string { return []string{"--rack", racks[n.ID-1]} }
	c.startAll()

	var voters []int
	c.eventually("each rack has one voter", func(ctx context.Context) (err error) {
		voters, err = c.voters(ctx)
		if err == nil && (len(voters) != 3 || !slices.Equal(voters[1:], []int{4, 5})) {
			return fmt.Errorf("the voters are %v", voters)
		}
		return err
	})

	replicas := []int32{3, 1, 2}
	c.createPinned()
	for part := range numberedPartitions {
		c.chronik("", "reassign", "start", "--topic", pinnedTopic, "--partition", fmt.Sprint(part), "--replicas", "3,1,2", "--wait")
	}

	step := 1
	check := func() {
		step++
		c.writeNumbered(pinnedTopic, step)
		c.checkPinned(step, replicas)
		c.eventually(c.versions()+": the voters are as they were", func(ctx context.Context) error {
			now, err := c.voters(ctx)
			if err == nil && !slices.Equal(now, voters) {
				return fmt.Errorf("they are %v, and were %v", now, voters)
			}
			return err
		})

		c.must(newer, "", "cluster", "restart-ready", "--wait")
		if explained := c.chronik("", "cluster", "explain", pinnedTopic, "0"); !strings.Contains(explained, "replicas are pinned") {
			t.Fatalf("%s: the balancer does not know the topic as pinned:\n%s", c.versions(), explained)
		}
	}
	check()
	c.roll(newer, check)
	c.roll(older, check)
	c.healthy()
}

// voters returns the metadata voters in ascending order.
func (c *cluster) voters(ctx context.Context) ([]int, error) {
	_, ends, err := c.metadataQuorum(ctx, c.client)
	return slices.Sorted(maps.Keys(ends)), err
}

// createPinned creates pinnedTopic with the records of the first step.
func (c *cluster) createPinned() {
	c.t.Helper()
	c.create(pinnedTopic, numberedPartitions, "replicas.pinned=true")
	c.writeNumbered(pinnedTopic, 1)
}

// checkPinned checks the records and the replicas of pinnedTopic.
func (c *cluster) checkPinned(step int, replicas []int32) {
	c.t.Helper()
	c.checkNumbered(pinnedTopic, step)

	c.eventually(c.versions()+": the replicas are pinned", func(ctx context.Context) error {
		topics, err := c.admin.ListTopics(ctx, pinnedTopic)
		if err != nil {
			return err
		}
		for part := range int32(numberedPartitions) {
			if got := topics[pinnedTopic].Partitions[part].Replicas; !slices.Equal(got, replicas) {
				return fmt.Errorf("partition %d is on %v, want %v", part, got, replicas)
			}
		}
		return nil
	})
}
