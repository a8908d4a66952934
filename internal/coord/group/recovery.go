package group

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// End is the log end offset of a partition that has lost its latest records in a recovery.
type End struct {
	Topic     string
	Partition int32
	Offset    int64
	// Skipped counts the offsets before Offset that a restore has left without records.
	Skipped int64 `json:",omitempty"`
}

// moves reports whether a committed offset must become the end: it is beyond it, or would show the skipped offsets as lag.
func (e End) moves(offset int64) bool { return offset >= e.Offset-e.Skipped && offset != e.Offset }

// Lower clamps the committed offsets in one partition of __consumer_offsets to ends. done receives nil once no offset
// exceeds its end. Otherwise the error says what is still pending, and the caller retries.
//
// A share group's offsets are in the log of the shortened partition, and so are never beyond its end. But the group's
// whole state in that partition may be lost, and Lower then recreates the state.
func Lower(c *Coordinator, index int32, ends []End, done func(error)) {
	answer := func(_ struct{}, err error) { done(err) }
	coord.AskPartition(c.Runtime, index, answer, func(st coord.State, done func(struct{}, error)) {
		s := st.(*shard)
		limits := make(map[record.TopicPartition]End, len(ends))
		for _, e := range ends {
			limits[record.TopicPartition{Topic: e.Topic, Partition: e.Partition}] = e
		}

		all := newOutcomes(func(err error) { done(struct{}{}, err) })
		for _, g := range s.sorted() {
			ended := all.add()
			s.afterWrites(g, func() {
				g.lower(s, limits, func(err error) { s.Reply(func() { ended(err) }) })
			})
			if g.share != nil && !s.unloaded {
				g.share.recreate(limits, all.add())
			}
		}
		s.Reply(func() { all.ended(nil) })
	})
}

// outcomes calls done with the first error of several operations, once all have ended. It is safe for concurrent use.
type outcomes struct {
	mu   sync.Mutex
	left int // the number of operations that have not ended
	err  error
	done func(error)
}

// newOutcomes counts the caller as the first operation, so that done is not called while operations are still being
// added. The caller must call ended after the last add.
func newOutcomes(done func(error)) *outcomes { return &outcomes{left: 1, done: done} }

// add counts another operation, which must call the returned function once.
func (o *outcomes) add() (ended func(error)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.left++
	return o.ended
}

func (o *outcomes) ended(err error) {
	o.mu.Lock()
	o.left--
	o.err = cmp.Or(o.err, err)
	last := o.left == 0
	o.mu.Unlock()

	if last {
		o.done(o.err)
	}
}

// lower rewrites the offsets that exceed their limits. done is called with the lock held.
func (g *group) lower(s *shard, limits map[record.TopicPartition]End, done func(error)) {
	if !s.canWrite(g) {
		done(ErrNotAvailable)
		return
	}

	var partitions []record.TopicPartition
	var lowered []*offset
	var records []coord.Record
	for _, tp := range g.partitions() {
		end, limited := limits[tp]
		if !limited {
			continue
		}

		beyondEnd := func(p pendingOffset) bool { return p.offset.offset > end.Offset }
		if slices.ContainsFunc(g.pending.byPartition[tp], beyondEnd) {
			done(fmt.Errorf("an open transaction commits an offset of the group %q", g.id))
			return
		}

		if old := g.offsets[tp]; old != nil && end.moves(old.offset) {
			o := *old
			o.offset = end.Offset
			o.leaderEpoch = -1
			partitions = append(partitions, tp)
			lowered = append(lowered, &o)
			records = append(records, offsetRecord(g.id, tp, &o))
			if kept := end.Offset - end.Skipped; old.offset > kept {
				s.log.Warn("lowering an offset to the end of a recovered partition", "group", g.id, "of",
					fmt.Sprint(tp.Topic, "-", tp.Partition), "from", old.offset, "to", kept)
			}
		}
	}
	if len(records) == 0 {
		done(nil)
		return
	}

	inFlight := g.beginWrite(partitions)
	s.AppendAll(coord.Split(records), func(first, count int, base int64) {
		for i, o := range lowered[first : first+count] {
			o.logOffset = base + int64(i)
			g.put(partitions[first+i], o)
		}
	}, func(err error) {
		g.endWrite(inFlight)
		done(err)
		s.writeEnded(g)
	}, done)
}

// recreate creates the group's state in each of the given partitions that should have the state but lacks it. done is
// called without the lock.
func (sg *shareGroup) recreate(partitions map[record.TopicPartition]End, done func(error)) {
	var changes []ShareChange
	for _, t := range sg.state.Topics() {
		for p := range t.Ready {
			_, recovered := partitions[record.TopicPartition{Topic: t.Name, Partition: p}]
			if recovered && sg.env().Topics.WithID(t.ID) != nil {
				changes = append(changes, creation(t, p))
			}
		}
	}
	if len(changes) == 0 {
		sg.shard.Reply(func() { done(nil) })
		return
	}

	sg.call(changes, func(each []error) {
		sg.shard.Reply(func() { done(cmp.Or(each...)) })
		sg.runQueue()
	}, done)
}

// recovering reports whether the recovery of a partition is pending. Until the recovery ends, committed offsets may be
// beyond the end of the log, which would make a consumer reset its offset. So the coordinator neither returns nor
// commits offsets of the partition.
func (c *Config) recovering(topic string, index int32) bool {
	return c.Image != nil && c.Image().Recovering(topic, index)
}

// recoveredAt returns when the shard's partition was last restored or recovered, in ms since 1970, or 0.
// While that is under way, it returns now.
func (s *shard) recoveredAt(now int64) int64 {
	if s.coordinator.cfg.Image == nil {
		return 0
	}
	t := s.coordinator.cfg.Image().Topics.At(Topic)
	if t == nil || int(s.Partition()) >= len(t.Partitions) {
		return 0
	}

	r := t.Partitions[s.Partition()].Recovery
	// A restored topic is created before its partitions are marked as Restoring.
	if r.Unsettled() || r.Number == 0 && t.Origin != nil {
		return now
	}
	return r.At
}
