package change

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
)

// groupsPerDeletion is how many groups one request deletes.
const groupsPerDeletion = 500

// DeleteGroups deletes groups and their offsets.
type DeleteGroups struct {
	Groups []string
	// EmptyFor, unless it is nil, selects the groups that have had no members and no commits for that long.
	EmptyFor *int64 // in milliseconds
}

// Plan implements Change.
func (d DeleteGroups) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	if d.EmptyFor != nil {
		return d.planIdle(ctx, c)
	}

	p := &Plan{Final: true, Command: commandOn("group delete", d.Groups)}
	p.measure = func(ctx context.Context) { d.measure(ctx, c, p) }
	p.execute = func(ctx context.Context) (done Report, _ error) {
		var errs []error
		err := deleteGroups(ctx, c, d.Groups, func(group string, err error) {
			if err != nil {
				errs = append(errs, Refusal{group, err})
				return
			}
			done.say("%s deleted", group)
		})
		return done, errors.Join(append(errs, err)...)
	}
	return p, nil
}

func (d DeleteGroups) measure(ctx context.Context, c *client.Cluster, p *Plan) {
	groups, err := c.DescribeGroups(ctx, d.Groups)
	if len(groups) == 0 {
		p.block(err)
		return
	}
	p.refuse(err)

	p.Head = []string{"Group", "State", "Members#", "Offsets#"}
	p.Data = groups
	var unused client.Named
	var needs []client.Need
	var offsets int
	for _, g := range groups {
		committed := 0
		for _, partition := range g.Partitions {
			if partition.Committed >= 0 {
				committed++
			}
		}
		p.row(g.Group, client.OrDash(g.State), len(g.Members), committed)

		if len(g.Members) > 0 {
			p.refuse(errMembers(kerr.NonEmptyGroup, g))
			continue
		}
		unused = append(unused, g.Group)
		needs = append(needs, client.OnGroup(auth.Delete, g.Group))
		offsets += committed
	}
	p.refuse(c.Require(ctx, needs...))

	p.say("A deleted group that comes back has no committed offsets.")
	if len(unused) == 0 {
		p.execute = nil
		return
	}
	p.Basis = offsets
	p.Losses = []string{fmt.Sprintf("This deletes %s with %s: %s.",
		counted(len(unused), "group"), counted(offsets, "offset"), unused)}
}

// planIdle plans the deletion of idle groups. It keeps those that a member joins meanwhile.
func (d DeleteGroups) planIdle(ctx context.Context, c *client.Cluster) (*Plan, error) {
	if *d.EmptyFor < 0 {
		return nil, errors.New("--empty-for must not be negative")
	}
	idle, err := c.IdleGroups(ctx, d.Groups, time.Duration(*d.EmptyFor)*time.Millisecond)
	if err != nil {
		return nil, err
	}
	c.Note(fmt.Sprintf("%d of %d groups have been empty for long enough", len(idle), len(d.Groups)))

	p := &Plan{Final: true}
	p.Head = []string{"Group", "Type", "Empty"}
	p.Data = idle
	var names []string
	for _, g := range idle {
		names = append(names, g.Group)
		p.row(g.Group, g.Type, time.Duration(g.EmptySeconds)*time.Second)
	}
	if len(idle) == 0 {
		return p, nil
	}

	p.execute = func(ctx context.Context) (Report, error) {
		var deleted int
		var errs []error
		err := deleteGroups(ctx, c, names, func(group string, err error) {
			switch {
			case err == nil, errors.Is(err, kerr.GroupIDNotFound):
				deleted++
			case errors.Is(err, kerr.NonEmptyGroup):
				c.Note(fmt.Sprintf("group %q is in use again, and stays", group))
			default:
				errs = append(errs, Refusal{group, err})
			}
		})

		done := p.Report
		done.say("%d groups deleted", deleted)
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			done.say("repeat the command to delete the others, or raise --timeout")
		}
		return done, errors.Join(append(errs, err)...)
	}
	return p, nil
}

// deleteGroups deletes groups in batches, and passes on the coordinator's answer for each.
func deleteGroups(ctx context.Context, c *client.Cluster, groups []string, answered func(string, error)) error {
	for batch := range slices.Chunk(groups, groupsPerDeletion) {
		results, err := c.Admin.DeleteGroups(ctx, batch...)
		for _, r := range results.Sorted() {
			answered(r.Group, r.Err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
