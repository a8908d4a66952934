package change

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/config"
)

// ParseNode parses a node's id.
func ParseNode(text string) (int32, error) {
	id, err := strconv.ParseInt(strings.TrimSpace(text), 10, 32)
	if err != nil || id < 0 {
		return 0, fmt.Errorf("%q is not a node id: give the node's number", text)
	}
	return int32(id), nil
}

// readOverview returns the cluster's state, and leaves time for the change itself.
func readOverview(ctx context.Context, c *client.Cluster) (*diagnose.Overview, error) {
	ctx, cancel := measuring(ctx, c)
	defer cancel()
	return diagnose.ReadOverview(ctx, c)
}

// overview returns the cluster's state for a plan's checks and figures. It returns nil if the state can't be read, as
// for a user who may not describe the cluster. The cluster then makes its checks when the plan is executed.
func overview(ctx context.Context, c *client.Cluster) *diagnose.Overview {
	o, err := readOverview(ctx, c)
	if err != nil || o.ProxyMode() {
		return nil
	}
	return o
}

// Drain moves all leaders and replicas off a node.
type Drain struct {
	Node int32
	// Rate is the drain's throttle in bytes per second. With 0, the drain takes over the throttle that is in force.
	Rate int64
}

// ParseDrain parses a node and a throttle, which may be empty.
func ParseDrain(node, throttle string) (d Drain, err error) {
	d.Node, err = ParseNode(node)
	if err == nil && throttle != "" {
		d.Rate, err = ParseRate(throttle)
	}
	return d, err
}

// Plan implements Change.
func (d Drain) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	node := fmt.Sprint(d.Node)
	p := &Plan{Command: []string{"cluster", "drain", node}}
	edits := []kadm.AlterConfig{{Name: config.Drain, Value: new("true")}}
	if d.Rate > 0 {
		p.Command = append(p.Command, "--throttle", config.FormatBytes(d.Rate))
		edits = append(edits, setRate(config.DrainRate, d.Rate))
	}

	p.say("Node %d will hand over its leaderships and replicas, and get no new ones until the drain is cancelled.", d.Node)
	if err := c.ConfigureOrCheck(ctx, node, true, edits...); err != nil {
		p.refuse(err)
		return p, nil
	}

	o := overview(ctx, c)
	if o != nil && o.Node(d.Node) != nil {
		n := o.Node(d.Node)
		p.say("It leads %s, and has %s with %s to copy.",
			counted(n.Leads, "partition"), counted(n.Replicas, "replica"), client.Size(o.BytesOn(d.Node)))
	}
	throttle := d.describeThrottle(o)
	p.Lines = append(p.Lines, throttle...)

	p.execute = func(ctx context.Context) (done Report, _ error) {
		if err := c.ConfigureOrCheck(ctx, node, false, edits...); err != nil {
			return done, err
		}
		done.say("node %d is being emptied: chronik cluster status shows how far that is", d.Node)
		done.Lines = append(done.Lines, throttle...)
		return done, nil
	}
	return p, nil
}

// describeThrottle returns a line about the drain's throttle, or none if that is not known. o may be nil.
func (d Drain) describeThrottle(o *diagnose.Overview) []string {
	rate := d.Rate
	if rate == 0 && o != nil {
		rate = o.ReassignmentRate()
	}

	switch {
	case o != nil && o.Node(d.Node) != nil && !o.Node(d.Node).Up:
		return []string{"The node is down, so its replicas are rebuilt without a throttle."}
	case rate > 0:
		return []string{fmt.Sprintf("Reassignments are throttled to %s on each node until the drain has ended.", client.Rate(rate))}
	case o != nil:
		return []string{"The drain has no throttle. You can set one before or while it runs."}
	}
	return nil
}

// CancelDrain returns a node to service, and cancels the reassignments that are taking replicas from it.
type CancelDrain struct{ Node int32 }

// ParseCancelDrain parses the node.
func ParseCancelDrain(node string) (CancelDrain, error) {
	id, err := ParseNode(node)
	return CancelDrain{id}, err
}

// Plan implements Change.
func (d CancelDrain) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	node := fmt.Sprint(d.Node)
	p := &Plan{Command: []string{"cluster", "drain", node, "--cancel"}}
	p.say("Node %d will take part again, and the drain's throttle will end.", d.Node)

	edits := unsetAll(config.Drain, config.DrainRate)
	if err := c.ConfigureOrCheck(ctx, node, true, edits...); err != nil {
		p.refuse(err)
		return p, nil
	}

	// The reassignments off a node that is down are repairs, and must finish.
	o := overview(ctx, c)
	cancelsMoves := o != nil && o.Draining(d.Node) && o.Node(d.Node) != nil && o.Node(d.Node).Up && !c.Lacks(ctx, alterCluster)
	if cancelsMoves {
		p.say("It keeps the replicas that have not moved yet, and their partial copies are discarded.")
	} else if o == nil || len(d.movesOff(o.Moving)) > 0 {
		p.Warnings = append(p.Warnings, "reassignments that have started will finish: chronik reassign cancel stops them")
	}

	p.execute = func(ctx context.Context) (done Report, _ error) {
		if err := c.ConfigureOrCheck(ctx, node, false, edits...); err != nil {
			return done, err
		}
		done.say("node %d takes part again; partitions come back to it by themselves, unless balancing is paused", d.Node)
		if !cancelsMoves {
			return done, nil
		}

		moves, listErr := c.Moving(ctx, nil) // Until now, the drain could start more.
		cancelled, err := cancelMoves(ctx, c, d.movesOff(moves))
		done.Lines = append(done.Lines, cancelled.Lines...)
		return done, errors.Join(listErr, err)
	}
	return p, nil
}

// movesOff returns the reassignments that take a replica from the node.
func (d CancelDrain) movesOff(all []client.Move) []client.Move {
	return slices.DeleteFunc(slices.Clone(all), func(m client.Move) bool { return !slices.Contains(m.Removing, d.Node) })
}
