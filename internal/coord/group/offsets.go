package group

import (
	"cmp"
	"maps"
	"slices"
	"uuid"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// offset is a committed offset. Times are ms since 1970.
type offset struct {
	offset      int64
	committed   int64 // when it was committed
	expires     int64 // when it expires if no member needs it then; -1: according to Settings.OffsetsRetention
	logOffset   int64 // the offset of its record in __consumer_offsets
	metadata    string
	leaderEpoch int32     // -1: none
	round       int32     // the mirror's round in which a client committed the offset (mirrors.go), or 0
	topic       uuid.UUID // zero: no topic had the name at the commit, or identifyTopics has not ended
	nameOnly    bool      // the offset's record has the topic's name but no topic id
}

// put sets a committed offset, unless a later commit is already known.
func (g *group) put(tp record.TopicPartition, o *offset) {
	old := g.offsets[tp]
	if old != nil && old.logOffset > o.logOffset {
		return
	}

	if old != nil {
		g.offsetBytes -= offsetSize(tp, old)
	}
	g.offsetBytes += offsetSize(tp, o)

	if g.offsets == nil {
		g.offsets = map[record.TopicPartition]*offset{}
	}
	g.offsets[tp] = o
}

// remove applies a tombstone, whose log offset is at, to a committed offset. It also drops the pending offsets that
// were written before the tombstone, so that they do not take effect when their transactions commit.
func (g *group) remove(tp record.TopicPartition, at int64) {
	g.pending.remove(tp, func(o pendingOffset) bool { return o.logOffset <= at })
	if old := g.offsets[tp]; old != nil && old.logOffset <= at {
		g.offsetBytes -= offsetSize(tp, old)
		delete(g.offsets, tp)
	}
}

// discardUnused removes a group from memory if it has no members, no committed or pending offsets, and no write in
// flight. Otherwise it updates the memory that is counted for the group.
func (s *shard) discardUnused(g *group) {
	unused := len(g.writes) == 0 && !g.deleting && !g.hasOffsets() && g.hasOnlyOffsets()
	if unused && s.groups[g.id] == g {
		s.discard(g)
		return
	}
	s.updateMemory(g)
}

// FetchedOffset is a committed offset in the answer to Fetch.
type FetchedOffset struct {
	Topic       string
	Partition   int32
	Offset      int64 // -1: none
	LeaderEpoch int32 // -1: none
	Metadata    string
	Err         error // ErrUnstable, or nil
}

// FetchRequest is the request for committed offsets.
type FetchRequest struct {
	Group string
	// Member and Epoch identify a member of a consumer group. They are nil and -1 if the sender
	// does not say that it is a member.
	Member *string
	Epoch  int32
	// Partitions has the partitions whose offsets are requested, in the order of the answer. With
	// All set, all partitions with an offset are returned instead, in order of topic and partition.
	Partitions []record.TopicPartition
	All        bool
	// RequireStable makes Fetch return ErrUnstable instead of the offset for a partition that has a pending offset in
	// an open transaction. The offset of such a partition may change without another commit (KIP-447).
	RequireStable bool
}

// Fetch returns committed offsets. A group that does not exist has none.
func (c *Coordinator) Fetch(req FetchRequest, done func([]FetchedOffset, error)) {
	ask(c, req.Group, done, func(s *shard, done func([]FetchedOffset, error)) {
		var out []FetchedOffset
		var err error
		if g := s.groups[req.Group]; g != nil {
			err = g.kind().checkFetch(&req)
		}
		if err == nil {
			out = s.fetch(&req)
		}

		// The offset of a partition that is being recovered may be beyond the end of its log.
		mayBeBeyondEnd := func(o FetchedOffset) bool { return o.Offset > 0 && c.cfg.recovering(o.Topic, o.Partition) }
		if slices.ContainsFunc(out, mayBeBeyondEnd) {
			out = nil
			err = ErrLoading
		}
		s.Reply(func() { done(out, err) })
	})
}

// fetch returns the offsets that a request asks for.
func (s *shard) fetch(req *FetchRequest) []FetchedOffset {
	g := s.groups[req.Group]
	topics := s.coordinator.topics()

	partitions := req.Partitions
	if req.All {
		partitions = nil
		if g != nil {
			for _, tp := range sortedPartitions(g.offsets) {
				if !g.offsets[tp].ofDeletedTopic(topics, tp.Topic) {
					partitions = append(partitions, tp)
				}
			}
		}
	}

	out := make([]FetchedOffset, len(partitions))
	for i, p := range partitions {
		out[i] = FetchedOffset{Topic: p.Topic, Partition: p.Partition, Offset: -1, LeaderEpoch: -1}
		if g == nil || len(p.Topic) > consumer.MaxName {
			continue
		}

		if req.RequireStable && g.pending.has(p) {
			out[i].Err = ErrUnstable
		} else if o := g.offsets[p]; o != nil && !o.ofDeletedTopic(topics, p.Topic) {
			out[i].Offset = o.offset
			out[i].LeaderEpoch = o.leaderEpoch
			out[i].Metadata = o.metadata
		}
	}
	return out
}

// sortedPartitions returns the keys of offsets by topic and partition.
func sortedPartitions[O any](offsets map[record.TopicPartition]O) []record.TopicPartition {
	return slices.SortedFunc(maps.Keys(offsets), func(a, b record.TopicPartition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}

// partitions returns the partitions for which the group has an offset, or may get one at the end of
// a transaction.
func (g *group) partitions() []record.TopicPartition {
	out := sortedPartitions(g.offsets)
	for _, tp := range sortedPartitions(g.pending.byPartition) {
		if g.offsets[tp] == nil {
			out = append(out, tp)
		}
	}
	return out
}

// DeleteOffsets deletes offsets of topics to which no member subscribes (KIP-496). done gets an
// error for the request, or one for each partition.
func (c *Coordinator) DeleteOffsets(id string, partitions []record.TopicPartition, done func(each []error, err error)) {
	if id == "" {
		done(nil, ErrInvalidGroupID)
		return
	}

	ask(c, id, done, func(s *shard, done func([]error, error)) {
		fail := func(err error) { done(nil, err) }
		g, err := s.find(id)
		if err == nil {
			err = g.kind().checkDeleteOffsets()
		}
		if err != nil {
			s.Reply(func() { fail(err) })
			return
		}

		s.afterWrites(g, func() {
			if s.unloaded {
				s.Reply(func() { fail(ErrNotCoordinator) })
				return
			}
			s.deleteOffsets(g, partitions, done)
		})
	})
}

// deleteOffsets deletes the offsets of those partitions whose topics no member subscribes to. done is called without
// the lock.
func (s *shard) deleteOffsets(g *group, partitions []record.TopicPartition, done func([]error, error)) {
	each := make([]error, len(partitions))
	gone := map[record.TopicPartition]bool{} // The request may repeat a partition.
	subscribes := g.kind().subscriptions()
	for i, tp := range partitions {
		if subscribes(tp.Topic) {
			each[i] = ErrSubscribed
		} else if g.offsets[tp] != nil || g.pending.has(tp) {
			gone[tp] = true
		}
	}

	s.removeOffsets(g, sortedPartitions(gone), func(err error) {
		if err != nil {
			done(nil, err)
			return
		}
		done(each, nil)
	})
}

// removeOffsets writes tombstones for offsets, and removes the offsets from memory once these are
// committed. done is called without the lock, and may be nil.
func (s *shard) removeOffsets(g *group, gone []record.TopicPartition, done func(error)) {
	if done == nil {
		done = func(error) {}
	}

	records := make([]coord.Record, len(gone))
	for i, tp := range gone {
		records[i] = coord.Record{Key: offsetKey(g.id, tp)}
	}

	inFlight := g.beginWrite(gone)
	s.AppendAll(coord.Split(records), func(first, count int, base int64) {
		for i, tp := range gone[first : first+count] {
			g.remove(tp, base+int64(i))
		}
		s.updateMemory(g)
	}, func(err error) {
		g.endWrite(inFlight)
		if err != nil {
			err = coord.ClientError(err, ErrNotAvailable)
		}
		s.Reply(func() { done(err) })
		s.writeEnded(g)
	}, func(err error) { s.Reply(func() { done(err) }) })
}

// eachOffset calls f with each offset of the group, those of open transactions included, in no
// order.
func (g *group) eachOffset(f func(record.TopicPartition, *offset)) {
	for tp, o := range g.offsets {
		f(tp, o)
	}
	for tp, all := range g.pending.byPartition {
		for _, o := range all {
			f(tp, o.offset)
		}
	}
}
