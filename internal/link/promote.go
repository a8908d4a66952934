package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/controller"
	"github.com/chronik-go/chronik/internal/group"
	"github.com/chronik-go/chronik/internal/metadata"
)

// drain is a driver's state of a topic's planned promotion. Its successor begins anew.
type drain struct {
	version int64
	began   time.Time
	// ends are the source's since the time quiet, when no transaction was open. Nil before.
	ends  []int64
	quiet time.Time
	// waits is the last obstacle. A contradiction ends the promotion.
	waits error
}

// drain takes the next step of the planned promotions:
//
//  1. The source's ends stand still without an open transaction, and the mirror reaches them.
//  2. Configs, ACLs and groups' offsets are copied once more.
//  3. If the ends are still the same, the topic enters the stage Promoting.
func (d *driver) drain(ctx context.Context) (o outcome) {
	topics, old := topicsOf(d.Image(), d.name, metadata.Draining), d.drains
	d.drains = map[uuid.UUID]*drain{}
	begins := false
	for _, t := range topics {
		if d.drains[t.ID] = old[t.ID]; old[t.ID] == nil || old[t.ID].version != t.Mirror.Version {
			d.drains[t.ID], begins = &drain{version: t.Mirror.Version, began: d.Clock.Now()}, true
		}
	}
	if begins {
		_ = d.listGroups(ctx) // The last list may lack a group whose coordinator is moving.
	}
	level := d.level(ctx, topics)
	groups, err := d.copyRest(ctx, level)
	for _, t := range level {
		d.drains[t.ID].waits = err
	}
	if err == nil {
		d.level(ctx, level)
	}
	change := controller.LinkChange{Name: d.name, Mirrors: map[uuid.UUID]*metadata.Mirror{}}
	for _, t := range topics {
		st := d.drains[t.ID]
		switch _, final := errors.AsType[contradiction](st.waits); {
		case st.waits == nil:
			change.Mirrors[t.ID] = t.Mirror.Next(metadata.Promoting, groups.warning(t.Name))
			change.Mirrors[t.ID].Skip = 0 // An adopted topic has had its source's.
		case final || d.Clock.Now().Sub(st.began) > d.Patience:
			change.Mirrors[t.ID] = t.Mirror.Next(metadata.Copying, "its promotion was given up: "+st.waits.Error())
		case !errors.Is(st.waits, errWatching):
			o.note("the promotion of %s waits: %v", t.Name, st.waits)
		}
	}
	if len(change.Mirrors) > 0 {
		o.problem("promoting", controller.ChangeLink(ctx, d.Controller, change))
	}
	return o
}

var errWatching = errors.New("the source has not been quiet for long enough")

// level sets drain.waits of some topics, and returns those that have all records of a quiet source.
// Their Mirror.Ends are the source's.
func (d *driver) level(ctx context.Context, topics []*metadata.Topic) (level []*metadata.Topic) {
	if len(topics) == 0 {
		return nil
	}
	l, err := d.source.layout(ctx, namesOf(topics))
	if err != nil {
		for _, t := range topics {
			d.drains[t.ID].waits = err
		}
		return nil
	}
	here, asked := d.survey(ctx, "", topics).Reports, d.Clock.Now()
	stable, err1 := d.source.offsets(ctx, lastStable, l.leaders(topics)...)
	ends, err2 := d.source.offsets(ctx, highWatermark, l.leaders(topics)...)
	for _, t := range topics {
		st := d.drains[t.ID]
		from, err := l.topic(t.Name, t.Mirror)
		if err != nil {
			st.waits = contradiction{err}
			continue
		}
		now, decided := ends.of(from), stable.of(from)
		switch {
		case now == nil || decided == nil:
			st.waits = cmp.Or(err1, err2, errNoLeader)
		case st.ends != nil && !slices.Equal(st.ends, now):
			st.waits = contradicted("a producer goes on writing to the source: stop it, and promote again")
		case !slices.Equal(decided, now):
			st.waits = errors.New("a transaction is open at the source, or a producer goes on writing there")
		case len(now) != len(t.Partitions):
			st.waits, d.topicsAt = errors.New("the source has another number of partitions"), asked
		case st.ends == nil:
			st.ends, st.quiet, st.waits = now, d.Clock.Now(), errWatching
		case asked.Sub(st.quiet) < d.Tick:
			st.waits = errWatching
		default:
			st.waits = reached(t, here, now, d.Clock.Now().Sub(st.quiet))
		}
		if st.waits == nil {
			with := *t
			with.Mirror = new(*t.Mirror)
			with.Mirror.Ends, level = now, append(level, &with)
		}
	}
	return level
}

// reached returns nil if a mirror has the records of a source whose ends have stood for a time.
// Equal ends alone could hide a truncation, so a fetch must have confirmed them since.
func reached(t *metadata.Topic, here reports, ends []int64, quiet time.Duration) (err error) {
	for i, end := range ends {
		switch r, known := here.of(t, int32(i)); {
		case !known:
			err = fmt.Errorf("partition %d has no leader in this cluster", i)
		case r.Failed:
			return contradicted("partition %d has failed: %s", i, r.Failure)
		case r.Waits != "":
			err = fmt.Errorf("partition %d: %s", i, r.Waits)
		case r.End != end || r.Open > 0:
			err = fmt.Errorf("partition %d is not level with the source", i)
		case r.LagMs > quiet.Milliseconds():
			err = cmp.Or(err, errWatching)
		}
	}
	return err
}

// copyRest copies all but the records of some topics.
func (d *driver) copyRest(ctx context.Context, topics []*metadata.Topic) (uncopied, error) {
	if len(topics) == 0 {
		return uncopied{}, nil
	}
	var o outcome
	o.problem("copying configs", d.updateTopics(ctx, topics, &o))
	o.problem("copying ACLs", d.copyACLs(ctx, &o))
	groups, err := d.copyOffsets(ctx, topics, true)
	if o.problem("copying groups' offsets", err); len(o.problems) > 0 {
		return uncopied{}, errors.New(o.problems[0])
	}
	return groups, nil
}

// finishPromotions opens topics to clients once their partitions have stopped being mirrors. It is
// apart from the driver, which may be waiting for a source that is gone.
func (r *running) finishPromotions(ctx context.Context) {
	for pause := r.Tick; r.rest(ctx, r.wakeFinisher, pause); {
		var o outcome
		if pause = r.Tick; r.Controller.Leads() {
			if topics := topicsOf(r.Image(), r.name, metadata.Promoting); len(topics) > 0 {
				if err := r.finish(ctx, topics, &o); err != nil {
					o.note("the promotion waits: %v", err)
				}
				pause /= 10
			}
		}
		r.findings.set(dutyPromoting, o)
	}
}

func (r *running) finish(ctx context.Context, topics []*metadata.Topic, o *outcome) error {
	var gaps []group.Gap
	here, next := r.survey(ctx, "", topics).Reports, *r.link()
	next.Version, next.Promoted = next.Version+1, slices.Clone(next.Promoted)
	change := controller.LinkChange{Name: r.name, Link: &next, Mirrors: map[uuid.UUID]*metadata.Mirror{}}
	for _, t := range topics {
		m := t.Mirror.Next(metadata.Promoted, t.Mirror.Note)
		m.Ends, m.PromotedAt = nil, r.Clock.Now().UnixMilli()
		for _, p := range t.Partitions {
			got, known := here.of(t, p.Index)
			if !known {
				o.note("the promotion of %s waits: partition %d has no leader", t.Name, p.Index)
			}
			if !known || got.Active {
				break
			}
			if m.Ends, m.Failed = append(m.Ends, got.Copied), m.Failed || got.Failed; m.Skip > 0 {
				gaps = append(gaps, group.Gap{Topic: t.ID, Partition: p.Index, From: got.Copied, To: got.Copied + m.Skip})
			}
		}
		if len(m.Ends) == len(t.Partitions) {
			change.Mirrors[t.ID], next.Promoted = m, append(next.Promoted, t.Name)
		}
	}
	if len(change.Mirrors) == 0 {
		return nil
	}
	if groups := r.Image().Topics.At(group.Topic); groups != nil && len(gaps) > 0 {
		for _, p := range groups.Partitions {
			node, _ := r.Leader(p.Group)
			if _, err := r.ask(ctx, node, Question{Gaps: gaps, Shard: p.Index}); err != nil {
				return fmt.Errorf("moving groups past the skipped offsets: %w", err)
			}
		}
	}
	slices.Sort(next.Promoted)
	next.Promoted = slices.Compact(next.Promoted)
	err := controller.ChangeLink(ctx, r.Controller, change)
	if err == nil {
		r.Logger.Info("mirrors were promoted", "link", r.name, "topics", len(change.Mirrors))
	}
	return err
}
