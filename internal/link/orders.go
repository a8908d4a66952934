package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/controller"
	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/transport"
)

// maxLinks bounds the links of a cluster.
const maxLinks = 32

// order is an operator's order that is being worked out from one image.
type order struct {
	metadata.LinkOrder
	outcome
	s      *Service
	img    *metadata.Image
	source *source
	// change begins with the link's next version.
	change controller.LinkChange
	result metadata.LinkResult
}

var verbs = map[string]func(*order, context.Context) error{
	"create": (*order).create, "pause": (*order).pause, "resume": (*order).pause, "delete": (*order).delete,
	"promote": (*order).promote, "adopt": (*order).adopt, "verify": (*order).verify,
}

// Carry implements broker.Links. A promotion goes on after it has returned.
func (s *Service) Carry(ctx context.Context, given metadata.LinkOrder) (result metadata.LinkResult, err error) {
	if err := metadata.CheckLinkName(given.Name); err != nil {
		return result, err
	}
	if verbs[given.Verb] == nil {
		return result, fmt.Errorf("this release does not know the order %.40q", given.Verb)
	}
	ctx, cancel := clock.WithTimeout(ctx, s.Clock, 3*s.Timeout)
	defer cancel()
	for attempt := 0; ; attempt++ {
		o := &order{LinkOrder: given, s: s}
		if o.img, err = s.Controller.Read(ctx); err != nil {
			return result, err
		}
		old := o.img.Links[o.Name]
		if old == nil && o.Verb == "delete" && attempt > 0 {
			return result, nil
		} else if old == nil && o.Verb != "create" {
			return result, fmt.Errorf("there is no link %s: chronik link status lists them", o.Name)
		}
		next := *cmp.Or(old, &metadata.Link{})
		next.Version++
		o.source, o.change = s.source(o.Name, next.Cluster), controller.LinkChange{Name: o.Name, Link: &next, Mirrors: map[uuid.UUID]*metadata.Mirror{}}
		err = verbs[o.Verb](o, ctx)
		if o.source.close(); err == nil && o.Execute {
			err = controller.ChangeLink(ctx, s.Controller, o.change)
		}
		if o.result.Notes = slices.Concat(o.problems, o.notes); attempt == 5 || !errors.Is(err, controller.ErrInvalidRequest) {
			return o.result, err
		}
	}
}

func (o *order) concerns(name string, partitions int) {
	o.result.Topics = append(o.result.Topics, metadata.LinkedTopic{Name: name, Partitions: partitions})
}

// create checks that every node reaches the source, and lists what would be copied. A link that
// exists gets the new settings.
func (o *order) create(ctx context.Context) error {
	next := o.change.Link
	if err := o.Settings.Check(); err != nil {
		return err
	}
	if next.Version == 1 && len(o.img.Links) >= maxLinks {
		return fmt.Errorf("a cluster has at most %d links", maxLinks)
	} else if next.Version > 1 && next.LinkSettings != o.Settings {
		o.note("link %s exists: these settings replace --topics %q --exclude %q --groups %q --acls=%t --rate %d, and its mirrors stay",
			o.Name, next.Topics, next.Exclude, next.Groups, next.ACLs, next.Rate)
	}
	l, err := o.source.layout(ctx, nil)
	if err != nil {
		return fmt.Errorf("node %d: %w", o.s.Node, err)
	}
	next.LinkSettings, next.Cluster = o.Settings, o.source.cluster
	if next.ACLs {
		if _, err := o.source.acls(ctx, &o.outcome); err != nil {
			return err
		}
	}
	if err := o.plan(ctx, l); err != nil {
		return err
	}
	if o.Execute {
		if err := o.s.Controller.RequireVersion(ctx, transport.LinkVersion); err != nil {
			return err
		}
	}
	answers, err := o.s.askAll(ctx, Question{Link: o.Name, Probe: true})
	if err == nil && slices.ContainsFunc(answers, func(a Answer) bool { return a.Cluster != next.Cluster }) {
		err = fmt.Errorf("the nodes' files %s.properties lead to different clusters", o.Name)
	}
	return err
}

// plan lists the new mirrors with their sizes.
func (o *order) plan(ctx context.Context, l *layout) error {
	topics, err := newTopics(ctx, o.source, o.change.Link, l, &o.outcome)
	var all []leader
	for _, t := range topics {
		all = append(all, l.topics[t.Name].partitions...)
	}
	starts, missing := o.source.offsets(ctx, logStart, all...)
	var ends offsets
	if missing == nil {
		ends, missing = o.source.offsets(ctx, highWatermark, all...)
	}
	o.problem("the sizes are not known", missing)
	for i, t := range topics {
		o.concerns(t.Name, int(t.Partitions))
		for _, p := range l.topics[t.Name].partitions {
			o.result.Topics[i].Offsets += max(ends[p.TopicPartition]-starts[p.TopicPartition], 0)
		}
	}
	if len(topics)+len(o.notes) == 0 && o.change.Link.Version == 1 {
		o.note("the source shows this user no topic that matches %q", o.Settings.Topics)
	}
	if o.Settings.Groups == "" {
		o.note("without --groups, no group's offsets are copied")
	}
	return err
}

func (o *order) pause(context.Context) error {
	if o.change.Link.Paused = o.Verb == "pause"; o.change.Link.Paused {
		for _, t := range topicsOf(o.img, o.Name, metadata.Draining) {
			o.change.Mirrors[t.ID] = t.Mirror.Next(metadata.Copying, "its promotion was given up: the link was paused")
		}
	}
	return nil
}

func (o *order) mirrors() []*metadata.Topic {
	return topicsOf(o.img, o.Name, metadata.Copying, metadata.Draining, metadata.Promoting)
}

func (o *order) delete(context.Context) error {
	if left := o.mirrors(); len(left) > 0 {
		return fmt.Errorf("link %s still has the mirrors %v: promote them, or pause the link and delete them", o.Name, some(namesOf(left)))
	}
	o.change.Link, o.change.Delete = nil, true
	return nil
}

// topic returns one that the link copies, or has copied.
func (o *order) topic(name string) (*metadata.Topic, error) {
	if t := o.img.Topics.At(name); t != nil && t.Mirror != nil && t.Mirror.Link == o.Name {
		return t, nil
	}
	return nil, fmt.Errorf("%.250q is no mirror of link %s: chronik link status %[2]s lists them", name, o.Name)
}

func (o *order) promote(ctx context.Context) error {
	switch {
	case o.Skip < 0 || o.Skip > partition.MaxGap:
		return fmt.Errorf("--skip must be between 0 and %d", int64(partition.MaxGap))
	case !o.Force && o.change.Link.Paused:
		return fmt.Errorf("link %s is paused: resume it first", o.Name)
	case !o.Force:
		if err := o.checkSource(ctx); err != nil {
			return err
		}
	}
	if o.change.Link = nil; o.All {
		o.Topics = namesOf(o.mirrors())
	}
	for _, name := range o.Topics {
		t, err := o.topic(name)
		if err != nil {
			return err
		}
		if o.concerns(name, len(t.Partitions)); o.Force && t.Mirror.Follows() {
			m := t.Mirror.Next(metadata.Promoting, "")
			m.Forced, m.Skip, o.change.Mirrors[t.ID] = true, o.Skip, m
		} else if t.Mirror.Stage == metadata.Copying {
			o.change.Mirrors[t.ID] = t.Mirror.Next(metadata.Draining, "")
		}
		o.result.Topics[len(o.result.Topics)-1].Version = cmp.Or(o.change.Mirrors[t.ID], t.Mirror).Version
	}
	return nil
}

// checkSource refuses a planned promotion without the source, and one of all topics that would
// leave a new one behind.
func (o *order) checkSource(ctx context.Context) error {
	l, err := o.source.layout(ctx, nil)
	if err != nil {
		return fmt.Errorf("%w\nIf the source is lost, --force promotes without it", err)
	}
	if !o.All {
		return nil
	}
	missing, err := newTopics(ctx, o.source, o.change.Link, l, &o.outcome)
	if len(missing) > 0 {
		return fmt.Errorf("%s has no mirror yet: wait until chronik link status %s shows it, or name the topics", missing[0].Name, o.Name)
	}
	o.img = o.s.Image() // It has the mirrors that newTopics has seen.
	return err
}

// adopt makes topics mirrors of their own promoted copies.
func (o *order) adopt(ctx context.Context) error {
	l, err := o.source.layout(ctx, nil)
	if err != nil {
		return err
	}
	theirs, err := o.source.mirrors(ctx)
	if err != nil {
		return err
	}
	next, selects := o.change.Link, o.change.Link.Selects()
	var copied []*metadata.Topic
	for _, name := range slices.Sorted(maps.Keys(theirs)) {
		if t, m := o.img.Topics.At(name), theirs[name]; t != nil && l.topics[name] != nil && m.Topic == t.ID && m.Cluster == o.img.ClusterID && !m.ReadOnly() {
			if copied = append(copied, t); o.All && selects(name) {
				o.Topics = append(o.Topics, name)
			}
		}
	}
	here := o.s.survey(ctx, "", copied).Reports
	var refusals []error
	for _, name := range o.Topics {
		switch t, from := o.img.Topics.At(name), l.topics[name]; {
		case from == nil:
			return fmt.Errorf("the source has no topic %.250q", name)
		case t == nil && selects(name):
			next.Promoted = slices.DeleteFunc(slices.Clone(next.Promoted), func(n string) bool { return n == name })
		case t != nil && t.Mirror.ReadOnly() && t.Mirror.Link == o.Name:
		case !slices.Contains(copied, t) || t.Mirror.ReadOnly():
			return fmt.Errorf("the source's %s is no promoted mirror of a topic here, or the link's user may not describe that cluster", name)
		default:
			refusals = append(refusals, adoptable(t, theirs[name], here))
			old := cmp.Or(t.Mirror, &metadata.Mirror{})
			o.change.Mirrors[t.ID] = &metadata.Mirror{
				Link: o.Name, Cluster: next.Cluster, Topic: from.id, Stage: metadata.Copying, Version: old.Version + 1, Round: old.Round + 1,
				Ends: theirs[name].Ends, Skip: theirs[name].Skip, PromotedAt: theirs[name].PromotedAt,
			}
		}
		o.concerns(name, len(l.topics[name].partitions))
	}
	if len(o.Topics) == 0 {
		return errors.New("the source has no promoted mirror of a topic here, or the link's user may not describe that cluster")
	}
	if err := errors.Join(refusals...); err != nil {
		return fmt.Errorf("no topic was adopted: run adopt again after this\n%w", err)
	}
	return nil
}

// adoptable returns nil if a topic has just the records with which its copy was promoted.
func adoptable(t *metadata.Topic, promoted *metadata.Mirror, here reports) error {
	const remedy = "delete the topic, which is then copied anew"
	if t.OfRegistry() {
		return fmt.Errorf("%s belongs to this cluster's schema registry: set its %s=false first", t.Name, config.RegistryMark)
	}
	if promoted.Failed || len(promoted.Ends) != len(t.Partitions) {
		return fmt.Errorf("the copy of %s had failed, or lacked partitions: save what you need, and %s", t.Name, remedy)
	}
	for i, end := range promoted.Ends {
		switch r, known := here[t.Partitions[i].Group]; {
		case !known:
			return fmt.Errorf("%s-%d has no leader: try again", t.Name, i)
		case r.Stable < r.End: // A reader of committed records would stop early.
			return fmt.Errorf("%s-%d has an open transaction: wait for its timeout", t.Name, i)
		case r.End > end:
			return fmt.Errorf("%s-%d has %d offsets that its copy lacks: save them with %s, look at the other partitions, and %s", t.Name, i, r.End-end, saveCommand(t.Name, int32(i), end), remedy)
		case r.End < end:
			return fmt.Errorf("%s-%d has lost records that its copy has: %s", t.Name, i, remedy)
		}
	}
	return nil
}

func (o *order) verify(ctx context.Context) error {
	t, err := o.topic(cmp.Or(o.Topics...))
	if err != nil {
		return err
	}
	if o.Execute || o.Partition < 0 || int(o.Partition) >= len(t.Partitions) {
		return fmt.Errorf("verify takes a partition of %s, and executes nothing", t.Name)
	}
	node, _ := o.s.Leader(t.Partitions[o.Partition].Group)
	a, err := o.s.ask(ctx, node, Question{Verify: &o.LinkOrder})
	o.result.Compared = a.Compared
	return err
}
