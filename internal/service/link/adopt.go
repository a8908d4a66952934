package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/policy"
)

// adopt reverses the direction of replication (failback): local topics become mirrors of their own promoted copies at
// the source.
func (c *command) adopt(ctx context.Context) error {
	md, err := c.source.describe(ctx, nil)
	if err != nil {
		return err
	}
	theirs, err := c.source.mirrors(ctx)
	if err != nil {
		return err
	}
	originals := promotedAtSource(c.img, md, theirs)
	here := c.s.survey(ctx, "", originals).Reports
	return c.planAdoption(md, theirs, originals, here)
}

// promotedAtSource returns the topics of which the source has a promoted mirror, sorted by name.
// theirs are the source's mirrors.
func promotedAtSource(img *metadata.Image, md *sourceMetadata, theirs map[string]*metadata.Mirror) []*metadata.Topic {
	var originals []*metadata.Topic
	for _, name := range slices.Sorted(maps.Keys(theirs)) {
		t := img.Topics.At(name)
		if t == nil || md.topics[name] == nil {
			continue
		}
		if m := theirs[name]; m.Topic == t.ID && m.Cluster == img.ClusterID && !m.ReadOnly() {
			originals = append(originals, t)
		}
	}
	return originals
}

// planAdoption checks each topic of the command, and plans the change that makes it a mirror. It adopts all the topics
// or none. theirs holds the source's mirrors, and here the reports of this cluster's leaders.
func (c *command) planAdoption(
	md *sourceMetadata, theirs map[string]*metadata.Mirror, originals []*metadata.Topic, here reports,
) error {
	const orUnseen = "or the link's user may not describe that cluster"
	next := c.change.Link
	selects := next.Selects()
	for _, name := range slices.Sorted(maps.Keys(theirs)) {
		t := c.img.Topics.At(name)
		fromHere := md.topics[name] != nil && theirs[name].Cluster == c.img.ClusterID && !theirs[name].ReadOnly()
		copiedAnew := t == nil || belongsTo(t, c.Name) && t.Mirror.ReadOnly()
		if c.All && selects(name) && (slices.Contains(originals, t) || fromHere && copiedAnew) {
			c.Topics = append(c.Topics, name)
		}
	}
	if next.Paused {
		c.note("link %s is paused, and copies nothing before chronik link resume %[1]s", c.Name)
	}
	if len(c.Topics) == 0 {
		return errors.New("the source has no promoted mirror of a topic here, " + orUnseen)
	}
	var refusals []error
	for _, name := range c.Topics {
		t := c.img.Topics.At(name)
		from := md.topics[name]
		switch {
		case from == nil:
			return fmt.Errorf("the source has no topic %.250q", name)
		case t == nil && selects(name):
			// The topic was deleted here. The driver copies it again once it does not count as promoted.
			next.Promoted = slices.DeleteFunc(slices.Clone(next.Promoted), func(n string) bool { return n == name })
		case belongsTo(t, c.Name) && t.Mirror.ReadOnly():
			// The topic is a mirror of this link already.
		case !slices.Contains(originals, t) || t.Mirror.ReadOnly():
			return fmt.Errorf("the source's %s is not a promoted mirror of a topic here, "+orUnseen, name)
		default:
			refusals = append(refusals, checkAdoptable(t, theirs[name], here, c.img.Policies))
			c.change.Mirrors[t.ID] = c.adoptedMirror(t, from, theirs[name])
		}
		c.addResult(adminapi.LinkedTopic{Name: name, Partitions: len(from.partitions)})
	}
	if err := errors.Join(refusals...); err != nil {
		return fmt.Errorf("no topic was adopted: run adopt again after this\n%w", err)
	}
	return nil
}

// adoptedMirror returns the Mirror with which a topic begins to follow its promoted copy.
func (c *command) adoptedMirror(t *metadata.Topic, from *sourceTopic, promoted *metadata.Mirror) *metadata.Mirror {
	old := cmp.Or(t.Mirror, &metadata.Mirror{})
	return &metadata.Mirror{
		Link:       c.Name,
		Cluster:    c.change.Link.Cluster,
		Topic:      from.id,
		Stage:      metadata.Copying,
		Version:    old.Version + 1,
		Round:      old.Round + 1,
		Ends:       promoted.Ends,
		Skip:       promoted.Skip,
		PromotedAt: promoted.PromotedAt,
	}
}

// checkAdoptable returns nil if a topic has exactly the records with which its copy was promoted.
func checkAdoptable(t *metadata.Topic, promoted *metadata.Mirror, here reports, policies *policy.Set) error {
	suggestion := "delete the topic, which is then copied anew"
	if t.OfRegistry() {
		suggestion = "after setting its schema.registry=false, " + suggestion
	}
	if protected := policies.CheckDeletion(t.Name); protected != nil {
		suggestion = fmt.Sprintf("after removing deletion from protect in the topic policy for %q, %s", protected.Prefix, suggestion)
	}
	if promoted.Failed || len(promoted.Ends) != len(t.Partitions) {
		return fmt.Errorf("the copy of %s had failed, or lacked partitions: save what you need, and %s", t.Name, suggestion)
	}
	var differences []error
	for i, end := range promoted.Ends {
		r, known := here[t.Partitions[i].Group]
		switch {
		case !known:
			return fmt.Errorf("%s-%d has no leader: try again", t.Name, i)
		case r.Stable < r.End:
			// This is checked first, because the suggested command for saving records would stop at the open
			// transaction.
			return fmt.Errorf("%s-%d has an open transaction: wait for its timeout", t.Name, i)
		case r.End > end:
			differences = append(differences, fmt.Errorf("%s-%d has %d offsets that its copy lacks: save them with %s",
				t.Name, i, r.End-end, saveCommand(t.Name, int32(i), end)))
		case r.End < end:
			differences = append(differences, fmt.Errorf("%s-%d has lost records that its copy has: save what you need", t.Name, i))
		}
	}
	if differences == nil {
		return nil
	}
	return fmt.Errorf("%w, and %s", errors.Join(differences...), suggestion)
}
