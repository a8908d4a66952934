package change

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
)

// RemoveNode removes a stopped node from the cluster permanently.
type RemoveNode struct{ Node int32 }

// ParseRemoveNode parses the node.
func ParseRemoveNode(node string) (RemoveNode, error) {
	id, err := ParseNode(node)
	return RemoveNode{id}, err
}

// removal is a node that would be removed.
type removal struct {
	Node     int32 `json:"node"`
	Replicas int   `json:"replicas"`
}

// Plan implements Change.
func (r RemoveNode) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	topics, err := c.Admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return nil, err
	}
	replicas := ReplicasOn(topics, r.Node)

	p := &Plan{Command: []string{"cluster", "remove", fmt.Sprint(r.Node)}}
	p.say("Node %d will be permanently removed.", r.Node)
	p.Losses = []string{fmt.Sprintf("The cluster will reject the data directory of node %d.", r.Node)}
	p.Head = []string{"Node", "Replicas#"}
	p.row(r.Node, replicas)
	p.Data = removal{r.Node, replicas}

	p.refuse(c.Require(ctx, alterCluster))
	if o := overview(ctx, c); o != nil {
		p.refuse(r.check(o))
	}
	if p.Refused != nil {
		return p, nil
	}

	p.execute = func(ctx context.Context) (done Report, _ error) {
		if err := c.Remove(ctx, r.Node); err != nil {
			return done, err
		}
		done.say("node %d was removed from the cluster", r.Node)
		return done, nil
	}
	return p, nil
}

// check returns the reason why the controller would refuse the removal, for which Kafka's protocol has no dry run.
func (r RemoveNode) check(o *diagnose.Overview) error {
	n := o.Node(r.Node)
	switch {
	case o.Lacks(r.Node):
		return fmt.Errorf("the cluster has no node %d", r.Node)
	case n == nil:
		return nil
	case n.Up:
		return fmt.Errorf("node %d is running: drain it, and then stop it", r.Node)
	case n.Replicas > 0:
		return fmt.Errorf("node %d holds %s: move them to other nodes first (chronik cluster drain %[1]d --wait)",
			r.Node, counted(n.Replicas, "replica"))
	}
	return nil
}

// ReplicasOn counts the partitions that list a node among their replicas.
func ReplicasOn(topics kadm.TopicDetails, node int32) (count int) {
	topics.EachPartition(func(p kadm.PartitionDetail) {
		if slices.Contains(p.Replicas, node) {
			count++
		}
	})
	return count
}
