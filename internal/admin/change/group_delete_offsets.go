package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
)

// DeleteOffsets deletes a group's offsets in one topic. The coordinator refuses that while a member subscribes to the
// topic, and for a share group while it has any member.
type DeleteOffsets struct{ Group, Topic string }

// ErrNoOffsets matches the error for a topic in which a group has no offsets.
var ErrNoOffsets = errors.New("no offsets")

// Plan implements Change.
func (d DeleteOffsets) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	all, shared, err := c.GroupOffsets(ctx, d.Group)
	all.KeepFunc(func(o kadm.OffsetResponse) bool { return o.Topic == d.Topic })
	if err = cmp.Or(err, all.Error()); err != nil {
		return nil, fmt.Errorf("group %q: %w", d.Group, err)
	}
	if len(all[d.Topic]) == 0 {
		return nil, fmt.Errorf("group %q has %w in topic %q: chronik group offsets lists them",
			d.Group, ErrNoOffsets, d.Topic)
	}

	p := &Plan{Command: commandOn("group delete-offsets", []string{d.Group}, "--topic", d.Topic)}
	p.Head = []string{"Topic", "Partition#", "Offset#"}
	var offsets []client.CommittedOffset
	for _, o := range all.Sorted() {
		offsets = append(offsets, client.CommittedOffsetOf(o.Offset))
		p.row(o.Topic, o.Partition, o.At)
	}
	p.Data = offsets
	p.Basis = offsets

	done := p.Report
	done.say("offsets of group %s in %s deleted", d.Group, d.Topic)
	p.execute = func(ctx context.Context) (Report, error) {
		if err := d.send(ctx, c, shared, all.Partitions()); err != nil {
			return Report{}, err
		}
		return done, nil
	}

	p.say("The offsets of group %s in topic %s will be deleted. Its other topics are not affected.", d.Group, d.Topic)
	p.Losses = []string{fmt.Sprintf("The group loses %s. If it reads the topic again, its offset reset policy decides "+
		"where it begins.", counted(len(offsets), "offset"))}
	p.measure = func(ctx context.Context) {
		p.block(c.Require(ctx, client.OnGroup(auth.Delete, d.Group), client.OnTopic(auth.Read, d.Topic)))

		g := describeGroup(ctx, c, d.Group)
		reads := func(l client.PartitionLag) bool { return l.Topic == d.Topic && l.Member != "" }
		if shared && len(g.Members) > 0 || slices.ContainsFunc(g.Partitions, reads) {
			p.block(d.inUse(kerr.GroupSubscribedToTopic))
		}
	}
	return p, nil
}

func (d DeleteOffsets) send(ctx context.Context, c *client.Cluster, shared bool, partitions kadm.TopicsSet) error {
	if shared {
		each, err := c.Admin.DeleteShareGroupOffsets(ctx, d.Group, d.Topic)
		return d.inUse(cmp.Or(err, each.Error()))
	}
	each, err := c.Admin.DeleteOffsets(ctx, d.Group, partitions)
	return d.inUse(cmp.Or(err, each.Error()))
}

// inUse explains a refusal because of the group's members. It returns other errors unchanged.
func (d DeleteOffsets) inUse(err error) error {
	if errors.Is(err, kerr.GroupSubscribedToTopic) || errors.Is(err, kerr.NonEmptyGroup) {
		return client.Refusal(err, fmt.Sprintf("group %q still uses %s: stop the members first", d.Group, d.Topic))
	}
	return err
}
