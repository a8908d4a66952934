package controller

import (
	"context"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
)

// Reassignment says which nodes should hold a partition.
type Reassignment struct {
	Topic     string
	Partition int32
	// Nodes should hold the partition's replicas, the preferred leader first.
	Nodes []int32
	// Cancel, instead of Nodes, returns the partition to the replicas that it had before the
	// current change.
	Cancel bool
}

// ReassignResult is the result of a Reassignment. Results are in the order of the request.
type ReassignResult struct {
	// Index is the log index of the first image with the change.
	Index uint64
	Err   error
}

// Reassign starts to move partitions to other nodes, or cancels moves. Each partition is decided independently. It
// does not wait for the moves: in the image, partitions that are moving have a Change. keepFactor rejects changes of
// the number of replicas. It may be called on any node.
func (c *Controller) Reassign(ctx context.Context, all []Reassignment, keepFactor bool) []ReassignResult {
	return reassign(ctx, all, keepFactor, c.ask)
}

// askFunc sends a request with the given number of items to the leader, as Controller.ask does.
type askFunc func(ctx context.Context, a *controllerpb.Ask, items int) (*controllerpb.Answer, error)

// reassign implements Reassign, and sends the request through the function ask.
func reassign(ctx context.Context, all []Reassignment, keepFactor bool, ask askFunc) []ReassignResult {
	moves := &controllerpb.AskReassign{KeepReplicationFactor: keepFactor}
	for _, r := range all {
		move := &controllerpb.AskReassign_Partition{Topic: r.Topic, Partition: r.Partition, Nodes: r.Nodes, Cancel: r.Cancel}
		moves.Partitions = append(moves.Partitions, move)
	}
	ans, err := ask(ctx, &controllerpb.Ask{What: &controllerpb.Ask_Reassign{Reassign: moves}}, len(all))

	out := make([]ReassignResult, len(all))
	for i := range out {
		if err != nil {
			out[i].Err = err
			continue
		}
		out[i] = ReassignResult{Index: ans.Index, Err: fromProto(ans.Items[i].Error)}
	}
	return out
}

// ReplaceReplica replaces a replica whose log is corrupt or gone by a new one on the same node, which starts empty
// and catches up from the others. It returns once this is decided; the node drops the old replica as soon as it has
// the image. If the other replicas have no healthy majority, nothing is done, and the error matches ErrNoQuorum.
// Replacing a replica again is not an error. It may be called on any node.
//
// The caller must first have a quorum confirm an intact leader of the Raft group, after the replica was fenced.
func (c *Controller) ReplaceReplica(ctx context.Context, group, replica uint64) error {
	ask := &controllerpb.AskReplace{Group: group, Replica: replica, Confirmed: true}
	return c.askOne(ctx, &controllerpb.Ask{What: &controllerpb.Ask_Replace{Replace: ask}})
}

// EndChange reports that the change of a partition's replicas is complete: its Raft group has exactly these voters,
// and no other members. number identifies the change (metadata.Change.Number). If the partition has another change by
// now, even one with the same target, nothing is done. It may be called on any node.
func (c *Controller) EndChange(ctx context.Context, group, number uint64, voters []uint64) error {
	ask := &controllerpb.EndChange{Group: group, Voters: slices.Sorted(slices.Values(voters)), Number: number}
	return c.askOne(ctx, &controllerpb.Ask{What: &controllerpb.Ask_EndChange{EndChange: ask}})
}

// RemoveNode removes a node from the cluster permanently. The cluster rejects its data directory
// from then on, and if the node voted on the metadata, another one gets its vote if possible. The
// error matches ErrNodeInUse while the node is running or holds partitions, and ErrUnknownNode if
// it is not registered. It may be called on any node.
func (c *Controller) RemoveNode(ctx context.Context, node int32) error {
	ask := &controllerpb.AskRemoveNode{Node: node}
	return c.askOne(ctx, &controllerpb.Ask{What: &controllerpb.Ask_RemoveNode{RemoveNode: ask}})
}

// askOne sends a request with one item to the leader, and returns the error of the request or of the item.
func (c *Controller) askOne(ctx context.Context, a *controllerpb.Ask) error {
	ans, err := c.ask(ctx, a, 1)
	if err != nil {
		return err
	}
	return fromProto(ans.Items[0].Error)
}
