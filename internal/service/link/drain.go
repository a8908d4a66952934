package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// drain is the in-memory state of a topic's planned promotion. After a controller change, the new driver starts over.
type drain struct {
	version int64 // the topic's Mirror.Version when the drain began
	began   time.Time
	// ends are the source's end offsets, which have not changed since quietSince. They are nil until the source has
	// been observed without an open transaction.
	ends       []int64
	quietSince time.Time
	// obstacle says why the topic can't be promoted yet. A permanent error ends the promotion.
	obstacle error
}

var (
	errNotQuietYet    = errors.New("the source has not been quiet for long enough")
	errPartitionCount = errors.New("the source has another number of partitions")
)

// drain takes the next step of the planned promotions:
//
//  1. The source's end offsets stay unchanged with no transaction open, and the mirror reaches them.
//  2. Configs, ACLs and committed offsets are copied once more.
//  3. If the end offsets are still the same, the topic enters the stage Promoting.
func (d *driver) drain(ctx context.Context) outcome {
	topics := topicsOf(d.Image(), d.name, metadata.Draining)
	if d.updateDrains(topics) {
		// ListGroups may miss a group whose coordinator is moving, so the groups are listed here as well as in the
		// final sync. An error here shows again in that sync.
		_ = d.listGroups(ctx)
	}
	caughtUp := d.observeDrains(ctx, topics)
	groups, err := d.copyLastChanges(ctx, caughtUp)
	if err != nil {
		d.obstructDrains(caughtUp, err)
	} else {
		d.observeDrains(ctx, caughtUp)
	}
	return d.concludeDrains(ctx, topics, groups)
}

// updateDrains makes d.drains track exactly the given topics, and reports whether any of them is new.
func (d *driver) updateDrains(topics []*metadata.Topic) (anyNew bool) {
	old := d.drains
	d.drains = map[uuid.UUID]*drain{}
	for _, t := range topics {
		st := old[t.ID]
		if st == nil || st.version != t.Mirror.Version {
			st = &drain{version: t.Mirror.Version, began: d.Clock.Now()}
			anyNew = true
		}
		d.drains[t.ID] = st
	}
	return anyNew
}

// obstructDrains records that obstacle blocks the promotion of all the given topics.
func (d *driver) obstructDrains(topics []*metadata.Topic, obstacle error) {
	for _, t := range topics {
		d.drains[t.ID].obstacle = obstacle
	}
}

// observeDrains records what blocks the promotion of each topic. It returns copies of the topics that have caught up
// with an idle source, with the source's end offsets as their Mirror.Ends.
func (d *driver) observeDrains(ctx context.Context, topics []*metadata.Topic) (caughtUp []*metadata.Topic) {
	if len(topics) == 0 {
		return nil
	}
	md, err := d.source.describe(ctx, namesOf(topics))
	if err != nil {
		d.obstructDrains(topics, err)
		return nil
	}
	here := d.survey(ctx, "", topics).Reports
	asked := d.Clock.Now()
	stable, stableErr := d.source.offsets(ctx, lastStable, md.leaders(topics...)...)
	ends, endsErr := d.source.offsets(ctx, highWatermark, md.leaders(topics...)...)
	for _, t := range topics {
		st := d.drains[t.ID]
		from, err := md.topic(t.Name, t.Mirror)
		if err != nil {
			st.obstacle = permanentError{err}
			continue
		}
		o := drainObservation{
			ends:     ends.of(from),
			stable:   stable.of(from),
			missing:  cmp.Or(stableErr, endsErr),
			here:     here,
			asked:    asked,
			answered: d.Clock.Now(),
		}
		st.obstacle = st.observe(t, o, d.Tick)
		if errors.Is(st.obstacle, errPartitionCount) {
			d.topicsAt = asked // The next step adds the partitions.
		}
		if st.obstacle == nil {
			caughtUp = append(caughtUp, withEnds(t, o.ends))
		}
	}
	return caughtUp
}

func withEnds(t *metadata.Topic, ends []int64) *metadata.Topic {
	with := *t
	with.Mirror = new(*t.Mirror)
	with.Mirror.Ends = ends
	return &with
}

// drainObservation is what the driver has seen of a topic and its source.
type drainObservation struct {
	// ends and stable are the source's high watermarks and last stable offsets. Each slice is nil if the offset of any
	// partition is unknown, and then missing may say why.
	ends, stable []int64
	missing      error
	// here are the reports of this cluster's leaders, from before the source was asked.
	here            reports
	asked, answered time.Time
}

// observe decides whether a topic has all records of a source that has been quiet for minQuiet. It
// returns nil if so, and the obstacle otherwise.
func (st *drain) observe(t *metadata.Topic, o drainObservation, minQuiet time.Duration) error {
	switch {
	case o.ends == nil || o.stable == nil:
		return cmp.Or(o.missing, errNoLeader)
	case st.ends != nil && !slices.Equal(st.ends, o.ends):
		return permanentf("a producer goes on writing to the source: stop it, and promote again")
	case !slices.Equal(o.stable, o.ends):
		return errors.New("a transaction is open at the source, or a producer goes on writing there")
	case len(o.ends) != len(t.Partitions):
		return errPartitionCount
	case st.ends == nil:
		st.ends = o.ends
		st.quietSince = o.answered
		return errNotQuietYet
	case o.asked.Sub(st.quietSince) < minQuiet:
		return errNotQuietYet
	}
	return checkCaughtUp(t, o.here, o.ends, o.answered.Sub(st.quietSince))
}

// checkCaughtUp returns nil if a mirror has the records of a source whose end offsets have been unchanged for the
// duration quiet. Equal offsets alone could hide a truncation, so a fetch must have confirmed them within that time.
func checkCaughtUp(t *metadata.Topic, here reports, ends []int64, quiet time.Duration) error {
	// All partitions are checked, because a failed partition ends the promotion at once.
	var obstacle error
	for i, end := range ends {
		r, known := here.of(t, int32(i))
		switch {
		case !known:
			obstacle = fmt.Errorf("partition %d has no leader in this cluster", i)
		case r.Failed:
			return permanentf("partition %d has failed: %s", i, r.Failure)
		case r.Waits != "":
			obstacle = fmt.Errorf("partition %d: %s", i, r.Waits)
		case r.End != end || r.Open > 0:
			obstacle = fmt.Errorf("partition %d is not level with the source", i)
		case r.LagMs > quiet.Milliseconds():
			obstacle = cmp.Or(obstacle, errNotQuietYet)
		}
	}
	return obstacle
}

// copyLastChanges copies the configs, ACLs and groups' offsets of some topics. It tries all of them, and
// returns the first problem.
func (d *driver) copyLastChanges(ctx context.Context, topics []*metadata.Topic) (uncopied, error) {
	if len(topics) == 0 {
		return uncopied{}, nil
	}
	var o outcome
	o.problem("copying configs", d.updateTopics(ctx, topics, &o))
	o.problem("copying ACLs", d.copyACLs(ctx, nil, &o))
	o.problem("copying groups' configs", d.copyGroupConfigs(ctx, &o))
	o.problem("copying the schema id floor", d.copySchemaFloor(ctx))
	groups, err := d.copyFinalOffsets(ctx, topics)
	o.problem("copying groups' offsets", err)
	if len(o.problems) > 0 {
		return uncopied{}, errors.New(o.problems[0])
	}
	return groups, nil
}

// concludeDrains commits the promotions that are ready or have been given up, and notes what the remaining topics wait
// for.
func (d *driver) concludeDrains(ctx context.Context, topics []*metadata.Topic, groups uncopied) outcome {
	var o outcome
	change := controller.LinkChange{Name: d.name, Mirrors: map[uuid.UUID]*metadata.Mirror{}}
	for _, t := range topics {
		st := d.drains[t.ID]
		next := st.decide(t.Mirror, groups.warning(t.Name), d.Clock.Now(), d.PromotionTimeout)
		switch {
		case next != nil:
			change.Mirrors[t.ID] = next
		case !errors.Is(st.obstacle, errNotQuietYet):
			o.obstacle(t.Name, st.obstacle)
		}
	}
	if len(change.Mirrors) > 0 {
		o.problem("promoting", controller.ChangeLink(ctx, d.Controller, change))
	}
	return o
}

// decide returns the next version of a draining mirror, which is promoted with a warning or goes back
// to copying. It returns nil if the promotion goes on waiting.
func (st *drain) decide(m *metadata.Mirror, warning string, now time.Time, timeout time.Duration) *metadata.Mirror {
	switch {
	case st.obstacle == nil:
		next := m.Next(metadata.Promoting, warning)
		next.Skip = 0 // Until now, an adopted topic has had the Skip of its source.
		return next
	case isPermanent(st.obstacle) || now.Sub(st.began) > timeout:
		return m.Next(metadata.Copying, "its promotion was given up: "+st.obstacle.Error())
	}
	return nil
}
