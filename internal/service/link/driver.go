package link

import (
	"context"
	"fmt"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// driver does a link's work for the whole cluster, while this node is the controller.
type driver struct {
	*runningLink
	source *source
	// version is the link's version at the last step. Any change makes all periodic tasks due.
	version int64
	// topicsAt and offsetsAt are when topics and offsets are copied next.
	topicsAt, offsetsAt time.Time
	// failures counts the passes over offsets that have failed in a row.
	failures int
	// groups are the source's groups that had offsets, or were listed since their offsets were last
	// read. They are remembered because a group whose coordinator is moving is in no broker's list.
	groups map[string]sourceGroup
	offsetSync
	// drains are the planned promotions, by the ids of their topics.
	drains map[uuid.UUID]*drain
}

// offsetSync is the in-memory state of the consumer offset sync. After a controller change, the new driver starts over.
type offsetSync struct {
	// waiting is the pending offset snapshot, or nil. awaited are the topics that must catch up before it is installed.
	waiting *offsetSnapshot
	awaited []string
	// newest is the latest snapshot. synced has those of its group partitions that already have an offset in this
	// cluster.
	newest *offsetSnapshot
	synced map[groupPartition]bool
	// readAt is when a snapshot was last read from the source.
	readAt time.Time
	// exemptUntil, kept and installErr are the outcome of installing the last snapshot: the partitions that later
	// snapshots do not wait for (see snapshotDecision), the groups that kept their own offsets, and the error.
	exemptUntil offsets
	kept        groupsByTopic
	installErr  error
	// startsHeld is for how long log start offsets have been held back: the time since all groups were last synced. It
	// is counted like offsetSnapshot.waited.
	startsHeld time.Duration
}

// drive runs the link's driver until ctx ends.
func (r *runningLink) drive(ctx context.Context) {
	d := &driver{runningLink: r, source: r.newSource(r.name, r.cluster), groups: map[string]sourceGroup{}}
	defer d.source.close()
	pause := r.Tick
	for r.sleep(ctx, r.wakeDriver, pause) {
		pause = r.Tick
		if !r.Controller.Leads() || r.link().Paused {
			d.standBy()
			continue
		}
		d.step(ctx)
		if len(d.drains) > 0 {
			pause = r.Tick / 4
		}
	}
}

// standBy forgets the driver's work, because the link is paused or another node is the controller.
func (d *driver) standBy() {
	d.source.close()
	d.version = 0
	d.drains = nil
	d.offsetSync = offsetSync{}
	d.findings.set(taskTopics, outcome{})
	d.findings.set(taskOffsets, outcome{})
	d.findings.set(taskDraining, outcome{})
}

// step does the tasks that are due.
func (d *driver) step(ctx context.Context) {
	version := d.link().Version
	changed := d.version != version
	d.version = version
	if changed || !d.Clock.Now().Before(d.topicsAt) {
		d.findings.set(taskTopics, d.topicsPass(ctx))
	}
	if changed || !d.Clock.Now().Before(d.offsetsAt) {
		d.findings.set(taskOffsets, d.offsetsPass(ctx))
	} else if d.waiting != nil {
		d.installIfReady(ctx)
		if d.waiting == nil {
			_ = d.storeUnsynced(ctx) // The next pass tries again, and reports the error.
		}
	}
	d.findings.set(taskDraining, d.drain(ctx))
}

// topicsPass copies topics, configs and ACLs, and sets the time of the next pass.
func (d *driver) topicsPass(ctx context.Context) outcome {
	// Each pass connects again, because a broker that is network-partitioned from its cluster keeps serving stale
	// metadata.
	d.source.close()
	d.topicsAt = d.Clock.Now().Add(d.TopicsEvery)
	var o outcome
	if err := d.copyTopics(ctx, &o); err != nil {
		o.problem("asking the source", err)
		d.topicsAt = d.Clock.Now().Add(d.OffsetsEvery)
	}
	return o
}

// failuresToReport is how many passes over offsets must fail in a row before the driver reports a problem. A leader
// election in either cluster can make one or two passes fail.
const failuresToReport = 3

// offsetsPass copies the groups' offsets, watches the promoted topics, and sets the time of the next pass.
func (d *driver) offsetsPass(ctx context.Context) outcome {
	var o outcome
	o.problem("copying groups' offsets", d.syncOffsets(ctx))
	d.noteOffsetSync(&o)
	o.problem("watching the promoted topics at the source", d.watchPromoted(ctx, &o))
	d.offsetsAt = d.Clock.Now().Add(d.OffsetsEvery)
	if o.problems == nil {
		d.failures = 0
		return o
	}
	d.failures++
	if d.failures < failuresToReport {
		o.problems = nil
		d.offsetsAt = d.Clock.Now().Add(d.Tick)
	}
	return o
}

// watchPromoted reports a problem for each promoted topic whose source has records beyond the promotion.
func (d *driver) watchPromoted(ctx context.Context, o *outcome) error {
	topics := topicsOf(d.Image(), d.name, metadata.Promoted)
	if len(topics) == 0 {
		return nil
	}
	md, err := d.source.describe(ctx, namesOf(topics))
	if err != nil {
		return err
	}
	ends, missing := d.source.offsets(ctx, highWatermark, md.leaders(topics...)...)
	theirs, err := d.source.mirrors(ctx)
	if err != nil {
		return err
	}
	for _, t := range topics {
		o.problem(t.Name, checkLeftBehind(t, md.leaders(t), ends, theirs[t.Name]))
	}
	return missing
}

// checkLeftBehind returns an error if the source of a promoted topic has records that the topic lacks.
// back is the Mirror of the source's topic, or nil.
func checkLeftBehind(t *metadata.Topic, partitions []leader, ends offsets, back *metadata.Mirror) error {
	if back != nil && back.Topic == t.ID && back.PromotedAt >= t.Mirror.PromotedAt {
		// The source has adopted the topic since, so its later records are copies of ours.
		return nil
	}
	var more int64
	var first int32 // the first partition that has more
	for _, p := range partitions {
		if more == 0 {
			first = p.Partition
		}
		more += max(ends[p.TopicPartition]-endAt(t.Mirror.Ends, p.Partition), 0)
	}
	if more == 0 {
		return nil
	}
	return fmt.Errorf("the source has %d offsets beyond the promotion, which this cluster lacks: "+
		"stop its producers, and save those records there, beginning with %s",
		more, saveCommand(t.Name, first, endAt(t.Mirror.Ends, first)))
}

// saveCommand returns the command that prints a partition's committed records from an offset on,
// with their keys, headers and times.
func saveCommand(topic string, index int32, from int64) string {
	return fmt.Sprintf("chronik consume %s --partition %d --from %d --until-end --isolation committed -o json",
		topic, index, from)
}
