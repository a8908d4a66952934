package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// syncOffsets takes a new offset snapshot, and installs the pending one if the mirrors have caught up with it. A newer
// snapshot never replaces a pending one, or the groups of a busy source would never advance.
func (d *driver) syncOffsets(ctx context.Context) error {
	topics := topicsOf(d.Image(), d.name, metadata.Copying, metadata.Draining)
	if len(topics) == 0 || d.link().Groups == "" {
		d.offsetSync = offsetSync{}
		return nil
	}
	fresh, err := d.read(ctx, topics, false)
	if err != nil {
		return err
	}
	if err := d.readEnds(ctx, fresh); err != nil {
		return err
	}
	passed := min(d.Clock.Now().Sub(d.readAt), d.OffsetsEvery+d.Timeout)
	d.readAt = d.Clock.Now()
	d.newest = fresh
	d.startsHeld += passed
	d.exemptUntil.update(fresh.ends)
	if d.waiting != nil && !d.waiting.obsolete(d.Image()) {
		d.waiting.ends.update(fresh.ends)
		d.waiting.waited += passed
	} else {
		d.waiting = fresh
	}
	d.installIfReady(ctx)
	return cmp.Or(fresh.incomplete, d.installErr, d.storeUnsynced(ctx))
}

// installIfReady installs the pending snapshot if it waits for no mirror any more. It does not contact the source.
func (d *driver) installIfReady(ctx context.Context) {
	r := d.waiting
	here := d.surveyQueues(ctx, topicsOf(d.Image(), d.name, metadata.Copying, metadata.Draining))
	img := d.Image()
	if r.obsolete(img) {
		d.waiting = nil
		return
	}
	v := r.evaluate(img, here.Reports, d.exemptUntil, d.Limits)
	if len(r.groups)+len(r.queues) == 0 && len(d.link().PassedOver) == 0 {
		v = snapshotDecision{} // Without groups nothing can be skipped.
	}
	d.awaited = slices.Sorted(maps.Keys(v.awaited))
	if len(d.awaited) > 0 {
		return
	}
	// The skipped topics are stored first, so that a promotion reports them whichever node carries it out.
	d.installErr = d.storeSkipped(ctx, v.skipped)
	if d.installErr != nil {
		return
	}
	d.waiting = nil
	d.exemptUntil = v.exemptUntil
	r.topics = slices.DeleteFunc(r.topics, func(t *metadata.Topic) bool {
		return t.Mirror.Stage != metadata.Copying || img.TopicsByID.At(t.ID).Mirror.Version != t.Mirror.Version
	})
	groups, err := d.installOffsets(ctx, r, here, false)
	d.kept = groups.kept
	if err == nil {
		d.startsHeld = 0
	}
	// A group whose offset was not synced may need the older records, but holding them must not fill the disks.
	if err == nil || d.startsHeld >= d.Patience {
		d.releaseStarts(ctx, r, here.Reports)
	}
	d.installErr = cmp.Or(err, d.storeTried(ctx, err == nil))
}

var errStartsBehind = errors.New("the mirrors have yet to delete records that the source has deleted")

// copyFinalOffsets syncs committed offsets and log start offsets without waiting, for mirrors that have all records.
func (d *driver) copyFinalOffsets(ctx context.Context, topics []*metadata.Topic) (uncopied, error) {
	if d.link().Groups == "" {
		return uncopied{}, nil
	}
	r, err := d.read(ctx, topics, true)
	if err != nil {
		return uncopied{}, err
	}
	here := d.surveyQueues(ctx, topics)
	groups, err := d.installOffsets(ctx, r, here, true)
	if err == nil && d.releaseStarts(ctx, r, here.Reports) {
		err = errStartsBehind
	}
	return groups, err
}

// noteOffsetSync reports what the offset sync waits for, and the groups that keep their own offsets.
func (d *driver) noteOffsetSync(o *outcome) {
	if d.waiting != nil && d.waiting.waited >= d.TopicsEvery {
		o.note("consumer offset sync is waiting for the records or open transactions of %v", shorten(d.awaited))
	}
	for _, topic := range slices.Sorted(maps.Keys(d.kept)) {
		o.note("the groups %q have read %s here, so their offsets are not copied: "+
			"if that was a test, stop it, and run chronik group delete here before you promote", d.kept.of(topic), topic)
	}
}

// storeSkipped stores the topics that a snapshot skips in metadata.Link.PassedOver. The entries of topics that were
// promoted by force are kept.
func (d *driver) storeSkipped(ctx context.Context, topics map[string]string) error {
	img := d.Image()
	next := *d.link()
	for name, why := range next.PassedOver {
		if wasForced(img.Topics.At(name), d.name) {
			topics[name] = why
		}
	}
	if maps.Equal(topics, next.PassedOver) {
		return nil
	}
	next.Version++
	next.PassedOver = topics
	return controller.ChangeLink(ctx, d.Controller, controller.LinkChange{Name: d.name, Link: &next})
}

// storeTried stores d.kept, the groups that have consumed from a mirror, in metadata.Link.Tried. complete says that the
// result of every group is known.
func (d *driver) storeTried(ctx context.Context, complete bool) error {
	next := *d.link()
	tried := map[string][]string{}
	for topic, groups := range next.Tried {
		if !complete || wasForced(d.Image().Topics.At(topic), d.name) {
			tried[topic] = groups
		}
	}
	for topic := range d.kept {
		tried[topic] = d.kept.of(topic)
	}
	if maps.EqualFunc(tried, next.Tried, slices.Equal) {
		return nil
	}
	next.Tried = tried
	return d.storeNames(ctx, next)
}

// storeNames commits a version of the link in which only the lists of groups have changed.
func (d *driver) storeNames(ctx context.Context, next metadata.Link) error {
	next.Version++
	err := controller.ChangeLink(ctx, d.Controller, controller.LinkChange{Name: d.name, Link: &next})
	if err == nil && d.version == next.Version-1 {
		d.version = next.Version // Groups that come and go must not make all tasks due each time.
	}
	return err
}

// failoverNotes lists every reason why groups may skip records after a forced promotion of a link's topics.
func failoverNotes(img *metadata.Image, name string, l *metadata.Link, topics []*metadata.Topic) []string {
	if !slices.ContainsFunc(topics, func(t *metadata.Topic) bool { return !wasDrained(t) }) {
		return nil
	}
	notes := append(skippedNotes(img, l), unsyncedNotes(img, l)...)
	for _, topic := range slices.Sorted(maps.Keys(l.Tried)) {
		if wasForced(img.Topics.At(topic), name) { // Before the promotion, noteOffsetSync reports these groups.
			notes = append(notes, fmt.Sprintf("the groups %q had read %s before its promotion, and lack the source's offsets: "+
				"if that was a test, set them back with chronik group seek, or they skip work", l.Tried[topic], topic))
		}
	}
	return notes
}

// wasForced reports whether a link has promoted a topic by force. t may be nil.
func wasForced(t *metadata.Topic, link string) bool { return belongsTo(t, link) && t.Mirror.Forced }

// wasDrained reports whether a topic had a planned promotion, with all records and offsets synced. t may be nil.
func wasDrained(t *metadata.Topic) bool {
	return t != nil && t.Mirror != nil && !t.Mirror.Follows() && !t.Mirror.Forced
}

// skippedNotes lists the topics that an offset snapshot skipped. They may lack the output for input records that groups
// have already committed.
func skippedNotes(img *metadata.Image, l *metadata.Link) []string {
	byReason := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(l.PassedOver)) {
		if !wasDrained(img.Topics.At(name)) {
			byReason[l.PassedOver[name]] = append(byReason[l.PassedOver[name]], name)
		}
	}
	var notes []string
	for _, why := range slices.Sorted(maps.Keys(byReason)) {
		notes = append(notes, fmt.Sprintf("after a forced promotion, groups may skip work whose results belong in %v: "+
			"their offsets were copied while such a mirror %s", byReason[why], why))
	}
	return notes
}
