package group

import (
	"cmp"
	"slices"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// A cluster link syncs a group's offsets for mirror topics until the group commits its own in this
// cluster. A client's commit is therefore tagged with the mirror's round, which counts how often the
// topic has become a mirror, and the link never overwrites a tagged offset. Tags from earlier rounds
// are ignored.

// tagRound is the tagged field of an offset's record that has offset.round.
const tagRound = 10_000

// mirror returns metadata.Topic.Mirror, or nil.
func (c *Config) mirror(topic string) *metadata.Mirror {
	if c.Image != nil {
		if t := c.Image().Topics.At(topic); t != nil {
			return t.Mirror
		}
	}
	return nil
}

// Copied is a committed offset that a cluster link has read from its source cluster.
type Copied struct {
	CommitPartition
	// Version is the topic's metadata.Mirror.Version from before the offset was read. It keeps a delayed copy from
	// overwriting the offset that a promotion has copied.
	Version int64
}

// Copy commits the source offsets that have changed, except where the group uses its own offsets in this cluster. done
// receives the topic of each skipped offset that differs from the source's. The caller retries after an error.
func Copy(c *Coordinator, id string, offsets []Copied, done func(kept []string, err error)) {
	var kept []string
	answer := func(err error) {
		if err != nil {
			done(nil, err)
			return
		}
		done(kept, nil)
	}

	askError(c, id, 0, answer, func(s *shard, done func(error)) {
		isOutdated := func(o Copied) bool {
			m := c.cfg.mirror(o.Topic)
			return m == nil || m.Version != o.Version
		}
		if slices.ContainsFunc(offsets, isOutdated) {
			s.Reply(func() { done(ErrNotAvailable) })
			return
		}

		// A share group has no committed offsets, so nothing is copied into it.
		g, err := s.findOrCreate(id)
		if err != nil || g.share != nil {
			s.Reply(func() { done(err) })
			return
		}

		var changed []CommitPartition
		changed, kept = s.offsetsToCopy(g, offsets)
		g.commitForLink(s, changed, done)
	})
}

// offsetsToCopy returns the source offsets that must be committed. kept has the topic of each offset that differs from
// the source's and stays, because the group uses it in this cluster.
func (s *shard) offsetsToCopy(g *group, offsets []Copied) (changed []CommitPartition, kept []string) {
	subscribes := g.kind().subscriptions()
	hasMembers := !g.kind().deletable()

	for _, o := range offsets {
		tp := record.TopicPartition{Topic: o.Topic, Partition: o.Partition}
		old := g.offsets[tp]
		known := old != nil && old.topic == o.TopicID

		m := s.coordinator.cfg.mirror(o.Topic)
		committedHere := m != nil && known && old.round == m.Round
		usedHere := m == nil || (hasMembers && subscribes(o.Topic)) || g.pending.has(tp) || committedHere
		if usedHere {
			if !known || old.offset != o.Offset {
				kept = append(kept, o.Topic)
			}
			continue
		}

		// While a write is in flight, the offset in memory may be about to change.
		unchanged := known && old.offset == o.Offset && old.metadata == o.Metadata && len(g.writes) == 0
		if !unchanged {
			changed = append(changed, o.CommitPartition)
		}
	}
	return changed, kept
}

// commitForLink writes offsets without a round tag, unless that would overwrite an in-flight write.
// done is called without the lock.
func (g *group) commitForLink(s *shard, offsets []CommitPartition, done func(error)) {
	written := g.beingWritten()
	busy := slices.ContainsFunc(offsets, func(o CommitPartition) bool {
		return written[record.TopicPartition{Topic: o.Topic, Partition: o.Partition}]
	})

	for i := range offsets {
		offsets[i].LeaderEpoch = -1 // The source's epochs mean nothing here.
		offsets[i].copied = true
	}

	err := ErrNotAvailable
	if !busy && !g.deleting && !g.kind().changing() {
		req := &CommitRequest{RetentionMs: -1, Partitions: offsets}
		err = s.writeOffsets(g, req, func(each []error, err error) { done(cmp.Or(err, cmp.Or(each...))) })
	}
	if err != nil {
		s.Reply(func() { done(err) })
	}
}

// Gap is a range of offsets [From, To) that a forced promotion of a mirror has skipped.
type Gap struct {
	Topic     uuid.UUID
	Partition int32
	From, To  int64
}

// Advance moves each committed offset that lies in a gap to the end of that gap, for the groups in partition index of
// __consumer_offsets. The caller retries after an error.
func Advance(c *Coordinator, index int32, gaps []Gap, done func(error)) {
	byPartition := make(map[Gap]Gap, len(gaps))
	for _, gap := range gaps {
		byPartition[Gap{Topic: gap.Topic, Partition: gap.Partition}] = gap
	}

	answer := func(_ struct{}, err error) { done(err) }
	coord.AskPartition(c.Runtime, index, answer, func(st coord.State, done func(struct{}, error)) {
		s := st.(*shard)
		all := newOutcomes(func(err error) { done(struct{}{}, err) })
		for _, g := range s.sorted() {
			if advanced := g.offsetsPastGaps(byPartition); len(advanced) > 0 {
				g.commitForLink(s, advanced, all.add())
			}
		}
		s.Reply(func() { all.ended(nil) })
	})
}

// offsetsPastGaps returns the commits that move the group's offsets to the ends of the gaps in which they lie. The keys
// of gaps have only Topic and Partition set. Partitions with a pending offset are skipped.
func (g *group) offsetsPastGaps(gaps map[Gap]Gap) (advanced []CommitPartition) {
	for _, tp := range sortedPartitions(g.offsets) {
		o := g.offsets[tp]
		gap := gaps[Gap{Topic: o.topic, Partition: tp.Partition}]

		inGap := gap.From <= o.offset && o.offset < gap.To
		if inGap && !g.pending.has(tp) {
			advanced = append(advanced, CommitPartition{
				Topic:     tp.Topic,
				TopicID:   o.topic,
				Partition: tp.Partition,
				Offset:    gap.To,
				Metadata:  o.metadata,
			})
		}
	}
	return advanced
}
