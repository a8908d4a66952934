package change

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
)

// CancelMoves returns partitions to the replicas that they had before their reassignments.
type CancelMoves struct {
	// Topics is empty for all topics.
	Topics []string
}

// Plan implements Change.
func (m CancelMoves) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	o, err := readOverview(ctx, c)
	if err != nil {
		return nil, err
	}

	p := &Plan{Command: []string{"reassign", "cancel"}}
	for _, topic := range m.Topics {
		p.Command = append(p.Command, "--topic", topic)
	}

	moves, ofDrains := m.choose(o)
	p.Basis = moves
	switch {
	case len(moves) == 0 && ofDrains != nil:
		p.say("The reassignments in progress belong to a drain.")
		p.refuse(ofDrains)
		return p, nil
	case len(moves) == 0:
		p.say("nothing is moving")
		return p, nil
	case ofDrains != nil:
		p.Warnings = append(p.Warnings, "some reassignments continue, because "+ofDrains.Error())
	}

	p.say("These partitions will return to their original replicas, and what was copied for them is discarded.")
	p.Head = []string{"Topic", "Partition#", "Cancelled replicas"}
	for _, move := range moves {
		p.row(move.Topic, move.Partition, client.List(move.Adding))
	}
	if !o.Paused {
		p.Warnings = append(p.Warnings, "the balancer may start its own reassignments again, from zero: "+
			"chronik cluster balance --pause prevents that")
	}

	if err := c.Require(ctx, alterCluster); err != nil {
		p.refuse(err)
		return p, nil
	}
	p.execute = func(ctx context.Context) (Report, error) { return cancelMoves(ctx, c, moves) }
	return p, nil
}

// choose returns the reassignments to cancel. It leaves out those of drains, and says why in ofDrains.
func (m CancelMoves) choose(o *diagnose.Overview) (moves []client.Move, ofDrains error) {
	ofDrain := map[int32]int{}
	for _, move := range o.Moving {
		if len(m.Topics) > 0 && !slices.Contains(m.Topics, move.Topic) {
			continue
		}
		if i := slices.IndexFunc(move.Removing, o.Draining); i >= 0 {
			ofDrain[move.Removing[i]]++
			continue
		}
		moves = append(moves, move)
	}

	for _, node := range slices.Sorted(maps.Keys(ofDrain)) {
		ofDrains = errors.Join(ofDrains, fmt.Errorf("the drain of node %d would start %s again from zero: cancel the drain instead "+
			"(chronik cluster drain %[1]d --cancel)", node, counted(ofDrain[node], "reassignment")))
	}
	return moves, ofDrains
}

// cancelMoves cancels reassignments. It skips those that have ended meanwhile.
func cancelMoves(ctx context.Context, c *client.Cluster, moves []client.Move) (done Report, _ error) {
	if len(moves) == 0 {
		return done, nil
	}

	var req kadm.AlterPartitionAssignmentsReq
	for _, m := range moves {
		req.CancelAssign(m.Topic, m.Partition)
	}
	cancelled, err := sendReassignments(ctx, c, req)
	done.say("%d reassignments cancelled", cancelled)
	return done, err
}
