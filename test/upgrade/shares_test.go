package upgrade

import (
	"context"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// While there is a node from before 0.4.0, nobody can join a share group. A new node says that a
// group does not exist, also if an older one coordinates the id. chronik group asks that about
// unknown groups.
func TestShareGroupsWaitForTheLastNode(t *testing.T) {
	needsBuilds(t)
	c := startCluster(t, older, "--one-address", "--kafka-config", "offsets.topic.num.partitions=3")
	c.must(older, "", "topic", "create", "jobs", "-p", "1", "-r", "3")
	c.must(older, "", "group", "seek", "readers", "-t", "jobs", "--to", "start", "--execute")
	for i, n := range c.Nodes {
		c.stop(n, false)
		c.start(n, newer)
		client := c.ask(n)
		defer client.Close()
		want := kerr.CoordinatorNotAvailable.Code
		if i == len(c.Nodes)-1 || older.release >= v040 {
			want = 0
		}
		c.eventually(c.versions(), func(ctx context.Context) error {
			node := client.SeedBrokers()[0]
			described, err := (&kmsg.ShareGroupDescribeRequest{GroupIDs: []string{"a", "b", "c"}}).RequestWith(ctx, node)
			if err != nil {
				return err
			}
			for _, g := range described.Groups {
				if g.ErrorCode != kerr.GroupIDNotFound.Code {
					return fmt.Errorf("describing %s: error %d", g.GroupID, g.ErrorCode)
				}
			}
			joined, err := (&kmsg.ShareGroupHeartbeatRequest{GroupID: "workers", MemberID: "m", SubscribedTopicNames: []string{"jobs"}}).RequestWith(ctx, node)
			if err == nil && joined.ErrorCode != want {
				err = fmt.Errorf("joining: error %d, want %d", joined.ErrorCode, want)
			}
			return err
		})
	}
}
