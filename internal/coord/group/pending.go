package group

import (
	"slices"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// pendingOffsets are a group's offset commits in open transactions. They take effect with the
// transaction's commit marker. Commits are ordered by the log offset of their records, not of their
// markers, so compaction, which keeps the last record for each partition, does not change the result.
type pendingOffsets struct {
	byPartition map[record.TopicPartition][]pendingOffset
	count       int
	bytes       int // about how much memory they take
}

type pendingOffset struct {
	producer int64
	*offset
}

// put sets the offset that a producer's transaction commits for a partition. added is false if it
// replaces another one of the same transaction.
func (p *pendingOffsets) put(tp record.TopicPartition, producer int64, o *offset) (added bool) {
	added = p.take(tp, producer) == nil

	if p.byPartition == nil {
		p.byPartition = map[record.TopicPartition][]pendingOffset{}
	}
	p.byPartition[tp] = append(p.byPartition[tp], pendingOffset{producer, o})
	p.count++
	p.bytes += pendingSize(tp, o)
	return added
}

// take removes the offset that a producer's transaction commits for a partition. It returns nil if
// there is none.
func (p *pendingOffsets) take(tp record.TopicPartition, producer int64) (taken *offset) {
	p.remove(tp, func(o pendingOffset) bool {
		if o.producer != producer {
			return false
		}
		taken = o.offset
		return true
	})
	return taken
}

// remove removes the offsets of a partition for which gone is true.
func (p *pendingOffsets) remove(tp record.TopicPartition, gone func(pendingOffset) bool) {
	left := slices.DeleteFunc(p.byPartition[tp], func(o pendingOffset) bool {
		if !gone(o) {
			return false
		}
		p.count--
		p.bytes -= pendingSize(tp, o.offset)
		return true
	})

	if len(left) > 0 {
		p.byPartition[tp] = left
	} else {
		delete(p.byPartition, tp)
	}
}

// has reports whether a transaction that has not ended commits an offset of the partition.
func (p *pendingOffsets) has(tp record.TopicPartition) bool { return len(p.byPartition[tp]) > 0 }

func pendingSize(tp record.TopicPartition, o *offset) int {
	return offsetSize(tp, o) + pendingOffsetBytes
}

// transaction holds the offsets that a producer commits in its open transaction in the groups of a
// shard.
type transaction struct {
	// number is the transaction's number, or 0 if its records were written before the shard was loaded.
	number     int64
	unanswered int // commits that wait for the transaction's coordinator or for the log

	// The producer's commits get sequence numbers in order of arrival.
	lastReceived     int64 // the latest sequence number
	lastWritten      int64 // that of the last commit that was passed to the log
	lastBeforeMarker int64 // that of the last commit that arrived before the producer's latest transaction marker

	// epoch is the producer epoch of the last transaction marker, or 0 if no commit was waiting when a marker was
	// written.
	epoch int16

	// offsets says which pending offsets the transaction has had. Tombstones may have removed some
	// of them since.
	offsets []pendingAt
	bytes   int // the part of Coordinator.usedBytes that offsets accounts for
}

// pendingAt identifies a pending offset by its group and partition.
type pendingAt struct {
	group string // the group's id; the group may have been deleted since
	tp    record.TopicPartition
}

// transaction returns the open transaction of a producer, and creates its entry if needed. The caller must add
// something to the entry.
func (s *shard) transaction(producer int64) *transaction {
	t := s.transactions[producer]
	if t == nil {
		t = &transaction{}
		s.transactions[producer] = t
	}
	return t
}

// beginCommit returns the sequence number of a newly received commit. When the commit completes, the
// caller calls answered with the shard's lock held. answered calls idle if no other commit is in
// flight.
func (t *transaction) beginCommit(idle func()) (sequence int64, answered func()) {
	t.lastReceived++
	t.unanswered++
	return t.lastReceived, func() {
		t.unanswered--
		if t.unanswered == 0 {
			idle()
		}
	}
}

// forgetUnused removes a producer's transaction if it has neither pending offsets nor unanswered commits.
func (s *shard) forgetUnused(producer int64) {
	if t := s.transactions[producer]; t != nil && t.unanswered == 0 && len(t.offsets) == 0 {
		delete(s.transactions, producer)
	}
}

// putPending adds an offset to a producer's open transaction.
func (s *shard) putPending(producer int64, g *group, tp record.TopicPartition, o *offset) {
	if added := g.pending.put(tp, producer, o); !added {
		return
	}

	t := s.transaction(producer)
	id := g.id
	size := pendingAtBytes + len(tp.Topic)
	if last := len(t.offsets) - 1; last >= 0 && t.offsets[last].group == id {
		id = t.offsets[last].group // Share the string: a recreated group has another copy of its id.
	} else {
		size += len(id)
	}

	t.offsets = append(t.offsets, pendingAt{id, tp})
	t.bytes += size
	s.addMemory(size)
}

// endTransaction turns the pending offsets of a producer's transaction into committed offsets, or drops them if the
// transaction was aborted.
func (s *shard) endTransaction(producer int64, commit bool) {
	t := s.transactions[producer]
	if t == nil {
		return
	}

	ended := t.offsets
	s.addMemory(-t.bytes)
	t.offsets = nil
	t.bytes = 0
	t.lastBeforeMarker = t.lastReceived
	s.forgetUnused(producer)

	// writeTopicIDs skips an offset while a transaction may replace it, so it is called again now.
	needsTopicIDs := false
	for i, p := range ended {
		g := s.groups[p.group]
		if g == nil {
			continue
		}

		if o := g.pending.take(p.tp, producer); o != nil && commit {
			g.put(p.tp, o)
		}
		if o := g.offsets[p.tp]; o != nil && o.nameOnly {
			needsTopicIDs = s.identified
		}

		lastOfGroup := i == len(ended)-1 || ended[i+1].group != p.group
		if lastOfGroup {
			if needsTopicIDs {
				s.writeTopicIDs(g)
				needsTopicIDs = false
			}
			s.discardUnused(g)
		}
	}
}

var _ coord.Transactional = (*shard)(nil)
