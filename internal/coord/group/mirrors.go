package group

import (
	"cmp"
	"slices"

	"github.com/google/uuid"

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
	askError(c, id, 0, func(err error) {
		if err != nil {
			done(nil, err)
			return
		}
		done(kept, nil)
	}, func(s *shard, done func(error)) {
		if slices.ContainsFunc(offsets, func(o Copied) bool { m := c.cfg.mirror(o.Topic); return m == nil || m.Version != o.Version }) {
			s.Reply(func() { done(ErrNotAvailable) })
			return
		}
		g, err := s.findOrCreate(id)
		if err != nil || g.share != nil {
			s.Reply(func() { done(err) })
			return
		}
		var changed []CommitPartition
		subscribes, empty := g.kind().subscriptions(), g.kind().deletable()
		for _, o := range offsets {
			tp := record.TopicPartition{Topic: o.Topic, Partition: o.Partition}
			old, m := g.offsets[tp], c.cfg.mirror(o.Topic)
			known := old != nil && old.topic == o.TopicID
			moved := m == nil || !empty && subscribes(o.Topic) || g.pending.has(tp) || known && old.round == m.Round
			same := known && old.offset == o.Offset && old.metadata == o.Metadata && len(g.writes) == 0
			if !moved && !same {
				changed = append(changed, o.CommitPartition)
			} else if moved && (!known || old.offset != o.Offset) {
				kept = append(kept, o.Topic)
			}
		}
		g.commitForLink(s, changed, done)
	})
}

// commitForLink writes offsets without a round tag, unless that would overwrite an in-flight write.
// done is called without the lock.
func (g *group) commitForLink(s *shard, offsets []CommitPartition, done func(error)) {
	written, err := g.beingWritten(), error(ErrNotAvailable)
	busy := slices.ContainsFunc(offsets, func(o CommitPartition) bool {
		return written[record.TopicPartition{Topic: o.Topic, Partition: o.Partition}]
	})
	for i := range offsets {
		offsets[i].LeaderEpoch = -1 // The source's epochs mean nothing here.
		offsets[i].copied = true
	}
	if !busy && !g.deleting && !g.kind().changing() {
		err = s.writeOffsets(g, &CommitRequest{RetentionMs: -1, Partitions: offsets}, func(each []error, err error) { done(cmp.Or(err, cmp.Or(each...))) })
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
	coord.AskPartition(c.Runtime, index, func(_ struct{}, err error) { done(err) }, func(st coord.State, done func(struct{}, error)) {
		s, all := st.(*shard), &outcomes{left: 1, done: func(err error) { done(struct{}{}, err) }}
		for _, g := range s.sorted() {
			var moved []CommitPartition
			for _, tp := range sortedPartitions(g.offsets) {
				o := g.offsets[tp]
				if gap := byPartition[Gap{Topic: o.topic, Partition: tp.Partition}]; gap.From <= o.offset && o.offset < gap.To && !g.pending.has(tp) {
					moved = append(moved, CommitPartition{Topic: tp.Topic, TopicID: o.topic, Partition: tp.Partition, Offset: gap.To, Metadata: o.metadata})
				}
			}
			if len(moved) > 0 {
				g.commitForLink(s, moved, all.add())
			}
		}
		s.Reply(func() { all.ended(nil) })
	})
}
