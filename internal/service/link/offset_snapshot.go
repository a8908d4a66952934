package link

import (
	"cmp"
	"context"
	"maps"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// A consumer writes its output before it commits its offset, and deletes its input only after that. So the link reads
// in the opposite order: log start offsets, committed offsets, and the high watermarks of all topics. Once the mirrors'
// last stable offsets reach those watermarks, the mirrors have the output for all input below the committed offsets.

// unknownEnd stands for an end offset that the source has not reported. No mirror reaches it.
const unknownEnd = math.MaxInt64

// offsetSnapshot has the offsets that the link has read from its source in one pass.
type offsetSnapshot struct {
	// topics are the mirrors as they were before anything was read.
	topics []*metadata.Topic
	starts offsets
	groups []kmsg.OffsetFetchResponseGroup
	queues []kmsg.DescribeShareGroupOffsetsResponseGroup
	// incomplete says why some group's offset may be missing.
	incomplete error
	// md is read after the groups' offsets. The offset responses identify topics only by name, and md proves that the
	// names still referred to the mirrors' sources.
	md *sourceMetadata
	// ends are the high watermarks of all partitions that have a mirror, or are about to get one.
	ends offsets
	// taken are the selected topics that get no mirror, because this cluster has their names already.
	taken []string
	// waited is for how long the snapshot has been pending while the source was reachable. The time after the loss of a
	// source does not count, because the missing records will never arrive.
	waited time.Duration
}

// read reads the log starts of some mirrors, and then the groups' offsets. See source.committed for stable.
func (d *driver) read(ctx context.Context, topics []*metadata.Topic, stable bool) (*offsetSnapshot, error) {
	md, err := d.source.describe(ctx, namesOf(topics))
	if err != nil {
		return nil, err
	}
	r := &offsetSnapshot{topics: topics}
	r.starts, _ = d.source.offsets(ctx, logStart, md.leaders(topics...)...) // Missing start offsets don't advance.
	listErr := d.listGroups(ctx)
	readErr := d.readGroupOffsets(ctx, r, stable)
	r.incomplete = cmp.Or(listErr, readErr)
	r.md, err = d.source.describe(ctx, nil)
	return r, err
}

// readEnds adds the source's high watermarks to a snapshot. If the source has new partitions, it makes the next topic
// sync due at once.
func (d *driver) readEnds(ctx context.Context, r *offsetSnapshot) error {
	theirs, err := d.source.mirrors(ctx)
	if err != nil {
		return err
	}
	img := d.Image()
	mirrors := topicsOf(img, d.name, metadata.Copying, metadata.Draining)
	all := r.md.leaders(mirrors...)
	selected := selection{img: img, name: d.name, link: d.link(), md: r.md, theirs: theirs}
	r.taken = selected.taken()
	for _, name := range selectTopics(selected, &outcome{}) {
		all = append(all, r.md.topics[name].partitions...)
	}
	r.ends = offsets{}
	for _, t := range mirrors {
		for _, p := range t.Partitions {
			r.ends[record.TopicPartition{Topic: t.Name, Partition: p.Index}] = unknownEnd
		}
	}
	for _, p := range all {
		if _, mirrored := r.ends[p.TopicPartition]; !mirrored && d.exemptUntil[p.TopicPartition] == 0 {
			d.topicsAt = d.Clock.Now()
		}
		r.ends[p.TopicPartition] = unknownEnd
	}
	reported, _ := d.source.offsets(ctx, highWatermark, all...) // Unreported ends stay unknownEnd.
	maps.Copy(r.ends, reported)
	return nil
}

// update fills in unknown end offsets from a later snapshot, and forgets the partitions that are no longer copied.
func (o offsets) update(later offsets) {
	for tp, end := range o {
		if now, copied := later[tp]; !copied {
			delete(o, tp)
		} else if end == unknownEnd {
			o[tp] = now
		}
	}
}

// obsolete reports whether one of the snapshot's mirrors was promoted or deleted, and so will never get the records
// that it lacks.
func (r *offsetSnapshot) obsolete(img *metadata.Image) bool {
	for _, before := range r.topics {
		t := img.TopicsByID.At(before.ID)
		if t == nil || !t.Mirror.Follows() || t.Mirror.Round != before.Mirror.Round {
			return true
		}
	}
	return false
}

// snapshotDecision says whether a pending snapshot can be installed.
type snapshotDecision struct {
	// awaited has the topics for which the snapshot goes on waiting.
	awaited map[string]bool
	// skipped has the other lagging topics, each with the reason why the snapshot does not wait for it.
	skipped map[string]string
	// exemptUntil has the missed end offset of each lagging partition of those topics. Later snapshots skip the
	// partition too, until it has reached that offset.
	exemptUntil offsets
}

// evaluate decides whether a snapshot may be installed. exemptUntil comes from the decision on the previous snapshot.
func (r *offsetSnapshot) evaluate(img *metadata.Image, here reports, exemptUntil offsets, limits Limits) snapshotDecision {
	v := snapshotDecision{awaited: map[string]bool{}, skipped: map[string]string{}, exemptUntil: offsets{}}
	for _, name := range r.taken {
		v.skipped[name] = "was missing, because this cluster had a topic of that name"
	}
	for tp, end := range r.ends {
		p := progressOf(img.Topics.At(tp.Topic), tp.Partition, here)
		if p.Stable >= end {
			continue
		}
		why, patience := lagReason(p, limits)
		switch {
		case p.Stable < exemptUntil[tp]:
			v.exemptUntil[tp] = exemptUntil[tp]
		case r.waited >= patience:
			v.exemptUntil[tp] = end
		default:
			v.awaited[tp.Topic] = true
			continue
		}
		v.skipped[tp.Topic] = min(why, cmp.Or(v.skipped[tp.Topic], why)) // The map's order must not matter.
	}
	return v
}

// progressOf returns the leader's report on a partition. Without a usable report it returns that of an empty partition.
// t may be nil.
func progressOf(t *metadata.Topic, index int32, here reports) report {
	if t == nil || t.Mirror == nil || int(index) >= len(t.Partitions) {
		return report{First: true}
	}
	p, known := here.of(t, index)
	if !known || p.Copied < p.End { // A promotion has moved the stable offset by aborting and skipping.
		return report{}
	}
	return p
}

// lagReason says why a partition lacks records, and for how long a snapshot waits for them.
func lagReason(p report, limits Limits) (why string, patience time.Duration) {
	switch {
	case p.Failure != "":
		return "had failed", 0
	case p.First:
		return "was in its first copy", limits.TopicsEvery
	}
	return "was too far behind, or had a transaction open for too long", limits.Patience
}
