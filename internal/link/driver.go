package link

import (
	"context"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/metadata"
)

// driver does a link's work for the whole cluster, while this node is the controller.
type driver struct {
	*running
	source *source
	// version is that of the link at the last pass. Any change makes all duties due.
	version             int64
	topicsAt, offsetsAt time.Time // of the next passes
	failures            int       // of the last passes over offsets, in a row
	// groups are the source's that had offsets, or were listed since they were last asked. A group
	// whose coordinator is moving is in no broker's list. The value says that it has members.
	groups map[string]bool
	drains map[uuid.UUID]*drain
}

func (r *running) drive(ctx context.Context) {
	d := &driver{running: r, source: r.source(r.name, r.cluster), groups: map[string]bool{}}
	defer d.source.close()
	for pause := r.Tick; r.rest(ctx, r.wakeDriver, pause); {
		if pause = r.Tick; r.Controller.Leads() && !r.link().Paused {
			if d.step(ctx); len(d.drains) > 0 {
				pause /= 4
			}
			continue
		}
		d.source.close()
		d.version, d.drains = 0, nil
		for each := range dutyPromoting {
			r.findings.set(each, outcome{})
		}
	}
}

func (d *driver) step(ctx context.Context) {
	changed := d.version != d.link().Version
	if d.version = d.link().Version; changed || !d.Clock.Now().Before(d.topicsAt) {
		var o outcome
		d.source.close() // A broker that is cut off from its cluster goes on answering.
		if d.topicsAt = d.Clock.Now().Add(d.TopicsEvery); o.problem("asking the source", d.copyTopics(ctx, &o)) {
			d.topicsAt = d.Clock.Now().Add(d.OffsetsEvery)
		}
		d.findings.set(dutyTopics, o)
	}
	if changed || !d.Clock.Now().Before(d.offsetsAt) {
		var o outcome
		if topics := topicsOf(d.Image(), d.name, metadata.Copying); len(topics) > 0 {
			groups, err := d.copyOffsets(ctx, topics, false)
			for _, t := range topics {
				if kept := groups.kept.of(t.Name); len(kept) > 0 {
					o.note("the groups %q have read %s here, so their offsets are not copied: if that was a test, stop it, and run chronik group delete here before you promote", kept, t.Name)
				}
			}
			o.problem("copying groups' offsets", err)
		}
		o.problem("watching the promoted topics at the source", d.watchPromoted(ctx, &o))
		d.offsetsAt = d.Clock.Now().Add(d.OffsetsEvery)
		if d.failures++; o.problems == nil {
			d.failures = 0
		} else if d.failures < 3 { // An election on either side is no problem yet.
			o.problems, d.offsetsAt = nil, d.Clock.Now().Add(d.Tick)
		}
		d.findings.set(dutyOffsets, o)
	}
	d.findings.set(dutyDraining, d.drain(ctx))
}

// saveCommand returns the command that prints a partition's committed records from an offset on,
// with their keys, headers and times.
func saveCommand(topic string, index int32, from int64) string {
	return fmt.Sprintf("chronik consume %s --partition %d --from %d --until-end --isolation committed -o json", topic, index, from)
}

// watchPromoted reports the promoted topics of which the source has more.
func (d *driver) watchPromoted(ctx context.Context, o *outcome) error {
	topics := topicsOf(d.Image(), d.name, metadata.Promoted)
	if len(topics) == 0 {
		return nil
	}
	l, err := d.source.layout(ctx, namesOf(topics))
	if err != nil {
		return err
	}
	ends, missing := d.source.offsets(ctx, highWatermark, l.leaders(topics)...)
	theirs, err := d.source.mirrors(ctx)
	if err != nil {
		return err
	}
	for _, t := range topics {
		more, first := int64(0), int32(0)
		for _, p := range l.leaders([]*metadata.Topic{t}) {
			if more == 0 {
				first = p.Partition
			}
			more += max(ends[p.TopicPartition]-endAt(t.Mirror.Ends, p.Partition), 0)
		}
		if back := theirs[t.Name]; more > 0 && (back == nil || back.Topic != t.ID || back.PromotedAt < t.Mirror.PromotedAt) {
			o.problem(t.Name, fmt.Errorf("the source has %d offsets beyond the promotion, which this cluster lacks: stop its producers, and save those records there, beginning with %s",
				more, saveCommand(t.Name, first, endAt(t.Mirror.Ends, first))))
		}
	}
	return missing
}
