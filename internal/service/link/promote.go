package link

import (
	"context"
	"fmt"
	"slices"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/partition"
)

// A promotion has up to three parts:
//
//  1. The command puts a mirror into the stage Draining, or into Promoting if it is forced.
//  2. The driver moves a draining mirror on to Promoting once it has all that the source has (drain.go).
//  3. The leaders make the partitions ordinary ones (mirror.endRound). When all have done so, the
//     finisher puts the topic into the stage Promoted.

// promote begins the promotion of some mirrors.
func (c *command) promote(ctx context.Context) error {
	if c.Skip < 0 || c.Skip > partition.MaxGap {
		return fmt.Errorf("--skip must be between 0 and %d", int64(partition.MaxGap))
	}
	if !c.Force {
		if err := c.checkPlannedPromotion(ctx); err != nil {
			return err
		}
	}
	if c.change.Link.Groups == "" {
		c.note("link %s copies no group's offsets, so groups begin where their auto.offset.reset says: "+
			"to copy them, first repeat chronik link create without --groups", c.Name)
	}
	c.change.Link = nil // Only the mirrors change.
	if c.All {
		c.Topics = namesOf(c.mirrors())
	}
	if err := c.checkSkip(ctx); err != nil {
		return err
	}

	for _, name := range c.Topics {
		t, err := c.topic(name)
		if err != nil {
			return err
		}
		version := t.Mirror.Version
		if next := beginPromotion(t.Mirror, c.Force, c.Skip); next != nil {
			c.change.Mirrors[t.ID] = next
			version = next.Version
		}
		c.addResult(adminapi.LinkedTopic{Name: name, Partitions: len(t.Partitions), Version: version})
	}
	return nil
}

// beginPromotion returns the next version of a mirror, or nil if its promotion has come that far already.
func beginPromotion(m *metadata.Mirror, force bool, skip int64) *metadata.Mirror {
	switch {
	case force && m.Follows():
		next := m.Next(metadata.Promoting, "")
		next.Forced = true
		next.Skip = skip
		return next
	case m.Stage == metadata.Copying:
		return m.Next(metadata.Draining, "")
	}
	return nil
}

// checkPlannedPromotion refuses a planned promotion without the source, and a promotion of all topics
// that would leave a new topic behind.
func (c *command) checkPlannedPromotion(ctx context.Context) error {
	if c.change.Link.Paused {
		return fmt.Errorf("link %s is paused: resume it first", c.Name)
	}
	md, err := c.source.describe(ctx, nil)
	if err != nil {
		return fmt.Errorf("%w\nIf the source is lost, --force promotes without it", err)
	}
	if !c.All {
		return nil
	}
	missing, err := c.source.newTopics(ctx, c.change.Link, md, &c.outcome)
	if err != nil {
		return err
	}
	if len(missing) > 0 {
		return fmt.Errorf("%s has no mirror yet: wait until chronik link status %s shows it, or name the topics",
			missing[0].Name, c.Name)
	}
	// newTopics has used a later image, whose new mirrors must be promoted too.
	c.img = c.s.Image()
	return nil
}

// finishPromotions runs the link's finisher until ctx ends. The finisher is not part of the driver,
// which may be waiting for a source that is gone.
func (r *runningLink) finishPromotions(ctx context.Context) {
	pause := r.Tick
	for r.sleep(ctx, r.wakeFinisher, pause) {
		pause = r.Tick
		var topics []*metadata.Topic
		if r.Controller.Leads() {
			topics = topicsOf(r.Image(), r.name, metadata.Promoting)
		}
		var o outcome
		if len(topics) > 0 {
			pause = r.Tick / 10
			if err := r.finish(ctx, topics, &o); err != nil {
				o.note("the promotion waits: %v", err)
			}
		}
		r.findings.set(taskPromoting, o)
	}
}

// finish makes a topic writable once all its partitions have stopped being mirrors.
func (r *runningLink) finish(ctx context.Context, topics []*metadata.Topic, o *outcome) error {
	here := r.survey(ctx, "", topics).Reports
	next := *r.link()
	next.Version++
	next.Promoted = slices.Clone(next.Promoted)
	change := controller.LinkChange{Name: r.name, Link: &next, Mirrors: map[uuid.UUID]*metadata.Mirror{}}
	var gaps []group.Gap
	for _, t := range topics {
		m, skipped := endPromotion(t, here, r.Clock.Now(), o)
		gaps = append(gaps, skipped...)
		if m != nil {
			change.Mirrors[t.ID] = m
			next.Promoted = append(next.Promoted, t.Name)
		}
	}
	if len(change.Mirrors) == 0 {
		return nil
	}
	if err := r.advanceGroups(ctx, gaps); err != nil {
		return fmt.Errorf("moving groups past the skipped offsets: %w", err)
	}
	if err := r.raiseSchemaFloor(ctx, &change); err != nil {
		return fmt.Errorf("reading the ids of the schemas: %w", err)
	}
	slices.Sort(next.Promoted)
	next.Promoted = slices.Compact(next.Promoted)
	if err := controller.ChangeLink(ctx, r.Controller, change); err != nil {
		return err
	}
	r.Logger.Info("mirrors were promoted", "link", r.name, "topics", len(change.Mirrors))
	return nil
}

// endPromotion returns a topic's Mirror in the stage Promoted, or nil while one of its partitions may still be a
// mirror. gaps are the offsets that were skipped by the partitions before the first unfinished partition.
func endPromotion(t *metadata.Topic, here reports, now time.Time, o *outcome) (m *metadata.Mirror, gaps []group.Gap) {
	m = t.Mirror.Next(metadata.Promoted, t.Mirror.Note)
	m.Ends = nil
	m.PromotedAt = now.UnixMilli()
	for _, p := range t.Partitions {
		r, known := here.of(t, p.Index)
		if !known {
			o.obstacle(t.Name, fmt.Errorf("partition %d has no leader", p.Index))
			return nil, gaps
		}
		if r.Active {
			return nil, gaps
		}
		m.Ends = append(m.Ends, r.Copied)
		m.Failed = m.Failed || r.Failed
		// A partition with another end may have records in the gap, from a promotion that a recovery has lost.
		if m.Skip > 0 && r.End == r.Copied+m.Skip {
			gaps = append(gaps, group.Gap{Topic: t.ID, Partition: p.Index, From: r.Copied, To: r.Copied + m.Skip})
		}
	}
	return m, gaps
}

// advanceGroups has all group coordinators move their offsets past some gaps.
func (r *runningLink) advanceGroups(ctx context.Context, gaps []group.Gap) error {
	coordinators := r.Image().Topics.At(group.Topic)
	if coordinators == nil || len(gaps) == 0 {
		return nil
	}
	for _, p := range coordinators.Partitions {
		node, _ := r.Leader(p.Group)
		if _, err := r.call(ctx, node, Request{Gaps: gaps, Shard: p.Index}); err != nil {
			return err
		}
	}
	return nil
}
