package controller

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/quorum"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// voterAbsence is the default of Config.VoterAbsence.
const voterAbsence = 5 * time.Minute

// nextVoters returns the metadata voters after the next membership change, or nil if none is due.
func (c *Controller) nextVoters(ctx context.Context, img *metadata.Image) []int32 {
	nodes := c.growth.observe(img, c.cfg.Live(), c.cfg.Clock.Now(), c.cfg.VoterAbsence)
	for i := range nodes {
		nodes[i].Leads = nodes[i].ID == c.cfg.NodeID
	}

	change := quorum.NextChange(nodes)
	mayWait := change.Voters != nil && !change.Urgent
	if mayWait && !c.votersInForce(ctx, img) {
		return nil
	}
	return change.Voters
}

// observe records since when nodes have been unreachable, and returns the state of all nodes. A node counts as absent
// once it has been unreachable for the duration absence.
func (g *growth) observe(img *metadata.Image, live []int32, now time.Time, absence time.Duration) (nodes []quorum.Node) {
	if g.away == nil {
		g.away = map[int32]time.Time{}
	}
	maps.DeleteFunc(g.away, func(id int32, _ time.Time) bool { return img.Nodes[id] == nil })

	for id, n := range img.Nodes {
		up := slices.Contains(live, id)
		drains := Drains(img.BrokerConfigs[id])
		if up || drains {
			delete(g.away, id)
		} else if _, known := g.away[id]; !known {
			g.away[id] = now
		}

		state := quorum.Down
		switch {
		case up && drains:
			state = quorum.Draining
		case up:
			state = quorum.Up
		case drains || now.Sub(g.away[id]) >= absence:
			state = quorum.Absent
		}
		nodes = append(nodes, quorum.Node{ID: id, Rack: n.Rack, State: state, Votes: n.Voter})
	}
	return nodes
}

// votersInForce reports whether the metadata's Raft group has completed the change to the voters that img names. It is
// false on a node that does not lead.
func (c *Controller) votersInForce(ctx context.Context, img *metadata.Image) bool {
	group := c.group.Load()
	if group == nil || group.Membership == nil {
		return false
	}

	var want []uint64
	for _, n := range img.Nodes {
		if n.Voter {
			want = append(want, n.MetadataReplica)
		}
	}
	slices.Sort(want)

	result := make(chan bool, 1)
	group.Configuration(func(members multiraft.Configuration, err error) {
		have := slices.Sorted(slices.Values(members.Voters))
		result <- err == nil && len(members.Outgoing) == 0 && slices.Equal(have, want)
	})

	ctx, cancel := c.withDefaultTimeout(ctx)
	defer cancel()
	inForce, err := clock.Recv(c.cfg.Clock, ctx, result)
	return err == nil && inForce
}

// failureDomain is a rack, or a node without one.
type failureDomain struct {
	rack string
	node int32
}

// mostAreLive reports whether a majority of the nodes is live, or of the racks. One lost rack may have had most nodes.
// Nodes that were drained and stopped do not count. As in package quorum, a node without a rack forms its own.
func mostAreLive(img *metadata.Image, live []int32) bool {
	nodes := 0
	racks := map[failureDomain]bool{}
	liveRacks := map[failureDomain]bool{}
	for id, n := range img.Nodes {
		isLive := slices.Contains(live, id)
		if !isLive && Drains(img.BrokerConfigs[id]) {
			continue
		}

		nodes++
		rack := failureDomain{rack: n.Rack}
		if n.Rack == "" {
			rack.node = id
		}
		racks[rack] = true
		if isLive {
			liveRacks[rack] = true
		}
	}

	mostRacks := len(racks) >= quorum.FewestRacks && 2*len(liveRacks) > len(racks)
	return mostRacks || 2*len(live) > nodes
}

// setVoters decides which nodes vote on the metadata.
func (r *round) setVoters(op *controllerpb.SetVoters) (*controllerpb.Command, *Error) {
	for _, id := range op.Nodes {
		if r.builder.Node(id) == nil {
			return nil, reject(ErrUnknownNode, "node %d is not registered", id)
		}
	}
	if len(op.Nodes) == 0 {
		return nil, reject(ErrInvalidRequest, "at least one node has to vote on the metadata")
	}

	r.controller.log.Info("the metadata's voters change", "nodes", op.Nodes)
	cmd := &controllerpb.Command{Op: &controllerpb.Command_SetVoters{SetVoters: op}}
	r.bytes += proto.Size(cmd)
	return cmd, nil
}

func applySetVoters(b *metadata.Builder, op *controllerpb.SetVoters) (rejection, corruption error) {
	for _, id := range op.Nodes {
		if b.Node(id) == nil {
			return fmt.Errorf("%w: node %d is not registered", errStale, id), nil
		}
	}

	var changed []*metadata.Node
	b.EachNode(func(n *metadata.Node) {
		if votes := slices.Contains(op.Nodes, n.ID); votes != n.Voter {
			next := *n
			next.Voter = votes
			changed = append(changed, &next)
		}
	})
	for _, n := range changed {
		b.PutNode(n)
	}
	return nil, nil
}
