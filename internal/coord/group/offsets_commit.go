package group

import (
	"errors"
	"math"
	"uuid"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// commitWithEpochsVersion is the first version of OffsetCommit whose clients have member epochs, and know the error
// ErrGroupNotFound (KIP-848).
const commitWithEpochsVersion = 9

// CommitPartition is one partition of a commit.
type CommitPartition struct {
	Topic       string
	TopicID     uuid.UUID // zero: the topic that has the name now
	Partition   int32
	Offset      int64
	LeaderEpoch int32 // -1: none
	Metadata    string
	copied      bool // the commit comes from a cluster link, not from a client
}

// CommitRequest is the request to commit offsets.
type CommitRequest struct {
	Group      string
	Generation int32 // -1 if the sender is not a member
	Member     string
	Instance   *string
	// RetentionMs is how long after the commit the offsets expire if no member needs them then
	// (OffsetCommit v2 to v4). -1: according to Settings.OffsetsRetention.
	RetentionMs int64
	// Version is the version of OffsetCommit. The error for an unknown group depends on it.
	Version    int16
	Partitions []CommitPartition
	// Replaced may be nil.
	Replaced ReplacedFunc
}

// ReplacedFunc learns which committed offset a written one replaces, or -1 if there is none. It is called before the
// commit is answered, under the shard's lock, and must not block.
type ReplacedFunc func(tp record.TopicPartition, old int64)

// Commit commits offsets. done gets an error for the request, or one for each partition, which is
// nil if its offset is committed.
func (c *Coordinator) Commit(req CommitRequest, done func(each []error, err error)) {
	ask(c, req.Group, done, func(s *shard, done func([]error, error)) {
		if err := s.commit(&req, done); err != nil {
			s.Reply(func() { done(nil, err) })
		}
	})
}

// commit checks a commit and writes it. It returns an error, or answers with done.
func (s *shard) commit(req *CommitRequest, done func([]error, error)) error {
	g, err := s.find(req.Group)
	switch {
	case errors.Is(err, ErrGroupNotFound) && req.Generation < 0: // A sender that is not a member creates the group.
		g, err = s.findOrCreate(req.Group)
	case errors.Is(err, ErrGroupNotFound) && req.Version < commitWithEpochsVersion:
		err = ErrIllegalGeneration
	}
	if err != nil {
		return err
	}

	if g.kind().changing() {
		return s.afterDowngrade(g, func(err error) {
			if err != nil {
				done(nil, err)
				return
			}
			s.coordinator.Commit(*req, done)
		})
	}

	if err := g.kind().checkCommit(s, req); err != nil {
		return err
	}
	return s.writeOffsets(g, req, done)
}

// writeOffsets writes the offsets of a commit that is allowed. It returns an error, or answers with
// done.
func (s *shard) writeOffsets(g *group, req *CommitRequest, done func([]error, error)) error {
	w := s.newCommitWrite(req.Partitions, req.RetentionMs, done)
	for i, tp := range w.partitions {
		w.bytes += offsetSize(tp, w.offsets[i]) + g.keyBytes()
		if old := g.offsets[tp]; old != nil {
			w.bytes -= offsetSize(tp, old) + g.keyBytes()
		}
	}

	w.append = s.Append
	w.put = g.put
	w.replaced = req.Replaced
	return s.writeCommit(g, w)
}

// commitWrite is an offset commit on its way to the log. The functions append and put differ between an ordinary commit
// and one in a transaction.
type commitWrite struct {
	each []error // by partition of the request: why its offset is not committed
	done func([]error, error)

	partitions []record.TopicPartition
	offsets    []*offset // of these partitions

	bytes  int // by how much the commit changes the memory of the group
	append func(records []coord.Record, then func(int64, error), dropped func(error))
	put    func(record.TopicPartition, *offset) // adds a committed offset to the group

	replaced ReplacedFunc // may be nil
}

// newCommitWrite returns a commit with the offsets that may be written, and with an error for each of the others. If a
// partition is repeated, its last offset is used. retentionMs is as in CommitRequest.
func (s *shard) newCommitWrite(partitions []CommitPartition, retentionMs int64, done func([]error, error)) *commitWrite {
	w := &commitWrite{each: make([]error, len(partitions)), done: done}
	now := s.coordinator.WallTime()
	topics := s.coordinator.topics()

	expires := int64(-1)
	if retentionMs >= 0 {
		expires = now + min(retentionMs, math.MaxInt64-now)
	}

	indexes := make(map[record.TopicPartition]int, len(partitions)) // into w.partitions
	for i := range partitions {
		p := &partitions[i]
		if len(p.Metadata) > s.coordinator.cfg.Settings.MaxOffsetMetadata {
			w.each[i] = ErrMetadataTooLarge
			continue
		}
		if s.coordinator.cfg.recovering(p.Topic, p.Partition) {
			w.each[i] = ErrLoading
			continue
		}

		tp := record.TopicPartition{Topic: p.Topic, Partition: p.Partition}
		o := &offset{
			offset:      p.Offset,
			leaderEpoch: p.LeaderEpoch,
			metadata:    p.Metadata,
			committed:   now,
			expires:     expires,
			topic:       p.TopicID,
		}
		if m := s.coordinator.cfg.mirror(p.Topic); m != nil && !p.copied {
			o.round = m.Round
			if m.ReadOnly() {
				o.expires = -1 // The record version with an expiry time has no field for the round.
			}
		}

		if o.topic == (uuid.UUID{}) {
			o.topic = topicID(topics, p.Topic)
		}
		if o.ofDeletedTopic(topics, p.Topic) { // It would replace the offset of the topic that has the name now.
			w.each[i] = partition.ErrUnknownPartition
			continue
		}

		if index, repeated := indexes[tp]; repeated {
			w.offsets[index] = o
			continue
		}
		indexes[tp] = len(w.partitions)
		w.partitions = append(w.partitions, tp)
		w.offsets = append(w.offsets, o)
	}
	return w
}

// writeCommit writes a commit. It returns an error, or answers the commit once the outcome of the write is known.
func (s *shard) writeCommit(g *group, w *commitWrite) error {
	if len(w.partitions) == 0 {
		s.Reply(func() { w.done(w.each, nil) })
		s.discardUnused(g)
		return nil
	}
	if !w.fits(s.coordinator, g) {
		s.discardUnused(g)
		return s.noMemory(g.id, "no memory for a group's offsets")
	}

	records := make([]coord.Record, len(w.partitions))
	for i, tp := range w.partitions {
		records[i] = offsetRecord(g.id, tp, w.offsets[i])
	}

	growth := max(w.bytes, 0)
	g.writingBytes += growth
	inFlight := g.beginWrite(w.partitions)
	w.append(records, func(base int64, err error) {
		g.endWrite(inFlight)
		g.writingBytes -= growth
		if err == nil {
			for i, o := range w.offsets {
				o.logOffset = base + int64(i)
				w.reportReplaced(g, w.partitions[i])
				w.put(w.partitions[i], o)
			}
			s.updateMemory(g)
		} else {
			err = commitError(err)
			s.discardUnused(g)
		}

		s.Reply(func() { w.answer(err) })
		s.writeEnded(g)
	}, func(err error) { s.Reply(func() { w.answer(err) }) })
	return nil
}

// reportReplaced calls w.replaced for an offset that is about to be added to the group.
func (w *commitWrite) reportReplaced(g *group, tp record.TopicPartition) {
	if w.replaced == nil {
		return
	}

	old := int64(-1)
	if o := g.offsets[tp]; o != nil {
		old = o.offset
	}
	w.replaced(tp, old)
}

// answer answers a commit. err is the outcome of the write, and applies to each partition that has no error yet.
func (w *commitWrite) answer(err error) {
	for i := range w.each {
		if w.each[i] == nil {
			w.each[i] = err
		}
	}
	w.done(w.each, nil)
}

// commitError returns the error that a client gets when its offsets could not be written.
func commitError(err error) error {
	if errors.Is(err, partition.ErrTransaction) || errors.Is(err, partition.ErrInvalidProducerEpoch) {
		return err // The producer must get these errors unchanged.
	}
	return coord.ClientError(err, ErrCommitTooLarge)
}
