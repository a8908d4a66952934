package group

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// offset is a committed offset. Times are ms since 1970.
type offset struct {
	offset      int64
	committed   int64
	expires     int64 // when it expires if no member needs it then; -1: according to Settings.OffsetsRetention
	at          int64 // the offset of its record in __consumer_offsets
	metadata    string
	leaderEpoch int32     // -1: none
	round       int32     // the mirror's round in which a client committed the offset (mirrors.go), or 0
	topic       uuid.UUID // zero: no topic had the name at the commit, or identifyTopics has not ended
	nameOnly    bool      // the offset's record has the topic's name but no topic id
}

// put sets a committed offset, unless a later commit is already known.
func (g *group) put(tp record.TopicPartition, o *offset) {
	old := g.offsets[tp]
	if old != nil && old.at > o.at {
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
	g.pending.remove(tp, func(o pendingOffset) bool { return o.at <= at })
	if old := g.offsets[tp]; old != nil && old.at <= at {
		g.offsetBytes -= offsetSize(tp, old)
		delete(g.offsets, tp)
	}
}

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

// commit handles a commit. It returns an error, or answers with done.
func (s *shard) commit(req *CommitRequest, done func([]error, error)) error {
	g, err := s.find(req.Group)
	switch {
	case errors.Is(err, ErrGroupNotFound) && req.Generation < 0:
		g, err = s.findOrCreate(req.Group)
	case errors.Is(err, ErrGroupNotFound) && req.Version < 9:
		err = ErrIllegalGeneration
	}
	if err == nil && g.kind().changing() {
		return s.afterDowngrade(g, func(err error) {
			if err != nil {
				done(nil, err)
				return
			}
			s.coordinator.Commit(*req, done)
		})
	}
	if err == nil {
		err = g.kind().checkCommit(s, req)
	}
	if err != nil {
		return err
	}
	return s.writeOffsets(g, req, done)
}

// writeOffsets writes the offsets of a commit that is allowed. It returns an error, or answers with
// done.
func (s *shard) writeOffsets(g *group, req *CommitRequest, done func([]error, error)) error {
	w := s.newCommitWrite(req.Partitions, req.RetentionMs, done)
	for i, tp := range w.partitions {
		if w.bytes += offsetSize(tp, w.offsets[i]) + g.keyBytes(); g.offsets[tp] != nil {
			w.bytes -= offsetSize(tp, g.offsets[tp]) + g.keyBytes()
		}
	}
	w.append, w.put = s.Append, g.put
	w.replaced = req.Replaced
	return s.writeCommit(g, w)
}

// commitWrite has the offsets of a commit that are written.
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

// newCommitWrite returns a commit without those offsets whose metadata is too large. If a partition is repeated, its
// last offset is used. retentionMs is as in CommitRequest.
func (s *shard) newCommitWrite(partitions []CommitPartition, retentionMs int64, done func([]error, error)) *commitWrite {
	w := &commitWrite{each: make([]error, len(partitions)), done: done}
	now, topics, expires := s.coordinator.WallTime(), s.coordinator.topics(), int64(-1)
	if retentionMs >= 0 {
		expires = now + min(retentionMs, math.MaxInt64-now)
	}
	places := make(map[record.TopicPartition]int, len(partitions)) // indexes into w.partitions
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
		o := &offset{offset: p.Offset, leaderEpoch: p.LeaderEpoch, metadata: p.Metadata, committed: now, expires: expires, topic: p.TopicID}
		if m := s.coordinator.cfg.mirror(p.Topic); m != nil && !p.copied {
			if o.round = m.Round; m.ReadOnly() {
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
		if at, repeated := places[tp]; repeated {
			w.offsets[at] = o
			continue
		}
		places[tp] = len(w.partitions)
		w.partitions, w.offsets = append(w.partitions, tp), append(w.offsets, o)
	}
	return w
}

// writeCommit writes a commit. It returns an error, or answers the commit.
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
	more := max(w.bytes, 0)
	g.writingBytes += more
	under := g.beginWrite(w.partitions)
	w.append(records, func(base int64, err error) {
		g.endWrite(under)
		g.writingBytes -= more
		if err == nil {
			for i, o := range w.offsets {
				o.at = base + int64(i)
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

// answer answers a commit whose offsets are committed, or are not because of err.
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

// discardUnused removes a group from memory if it has neither offsets nor members, and none is
// being written or pending. Otherwise it updates the memory that is counted for the group.
func (s *shard) discardUnused(g *group) {
	if len(g.writes) == 0 && !g.deleting && !g.hasOffsets() && g.hasOnlyOffsets() && s.groups[g.id] == g {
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
		if slices.ContainsFunc(out, func(o FetchedOffset) bool { return o.Offset > 0 && c.cfg.recovering(o.Topic, o.Partition) }) {
			out, err = nil, ErrLoading
		}
		s.Reply(func() { done(out, err) })
	})
}

func (s *shard) fetch(req *FetchRequest) []FetchedOffset {
	g, topics, partitions := s.groups[req.Group], s.coordinator.topics(), req.Partitions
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
			out[i].Offset, out[i].LeaderEpoch, out[i].Metadata = o.offset, o.leaderEpoch, o.metadata
		}
	}
	return out
}

// ofDeletedTopic reports whether an offset belongs to a topic that was deleted and whose name
// another topic has now. dropTopics deletes such an offset shortly after the topic. Until then it
// must not be returned for the new topic.
func (o *offset) ofDeletedTopic(topics *consumer.Topics, name string) bool {
	t := topics.Named(name)
	return t != nil && o.topic != (uuid.UUID{}) && o.topic != uuid.UUID(t.ID)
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

// onlyOf reports whether all offsets that the group has for a partition, pending ones included,
// belong to topics for which match is true. The topic's name can have belonged to several topics.
func (g *group) onlyOf(tp record.TopicPartition, match func(topic uuid.UUID) bool) bool {
	o := g.offsets[tp]
	return (o == nil || match(o.topic)) && !slices.ContainsFunc(g.pending.byPartition[tp], func(p pendingOffset) bool { return !match(p.topic) })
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
	under := g.beginWrite(gone)
	s.AppendAll(coord.Split(records), func(first, count int, base int64) {
		for i, tp := range gone[first : first+count] {
			g.remove(tp, base+int64(i))
		}
		s.updateMemory(g)
	}, func(err error) {
		g.endWrite(under)
		if err != nil {
			err = coord.ClientError(err, ErrNotAvailable)
		}
		s.Reply(func() { done(err) })
		s.writeEnded(g)
	}, func(err error) { s.Reply(func() { done(err) }) })
}

// topicID returns the id of the topic with a name, zero if there is none.
func topicID(topics *consumer.Topics, name string) uuid.UUID {
	if t := topics.Named(name); t != nil {
		return t.ID
	}
	return uuid.UUID{}
}

// dropTopics deletes the offsets of deleted topics. It must keep those of a new topic with the same
// name.
func (s *shard) dropTopics(deleted map[uuid.UUID]string) {
	if l := s.loading; l != nil {
		if l.dropped == nil {
			l.dropped = map[uuid.UUID]string{}
		}
		maps.Copy(l.dropped, deleted)
		return
	}
	// An offset without a topic id is deleted if no topic has its name any more.
	nameUnused, topics := map[string]bool{}, s.coordinator.topics()
	for _, name := range deleted {
		nameUnused[name] = topics.Named(name) == nil
	}
	for _, g := range s.sorted() {
		s.afterWrites(g, func() {
			if s.unloaded || s.groups[g.id] != g || g.deleting {
				return
			}
			var gone []record.TopicPartition
			written := g.beingWritten() // If the new offset is not written after all, expire deletes the old one.
			for _, tp := range g.partitions() {
				if !written[tp] && g.onlyOf(tp, func(id uuid.UUID) bool {
					_, ok := deleted[id]
					return ok || id == (uuid.UUID{}) && s.identified && nameUnused[tp.Topic]
				}) {
					gone = append(gone, tp)
				}
			}
			if len(gone) > 0 {
				s.removeOffsets(g, gone, nil)
			}
		})
	}
}

// unknownTopics returns the topics that have committed offsets but are not in this node's metadata:
// their ids, with their names.
func (s *shard) unknownTopics() map[uuid.UUID]string {
	unknown, topics := map[uuid.UUID]string{}, s.coordinator.topics()
	add := func(id uuid.UUID, name string) {
		if id != (uuid.UUID{}) && topics.WithID(id) == nil {
			unknown[id] = name
		}
	}
	for _, g := range s.groups {
		for tp, o := range g.offsets {
			add(o.topic, tp.Topic)
		}
		for tp, all := range g.pending.byPartition {
			for _, o := range all {
				add(o.topic, tp.Topic)
			}
		}
	}
	return unknown
}

// dropUnknownTopics deletes the offsets of deleted topics that dropTopics could not delete, because another node
// coordinated the group then. A topic that this node does not know may also be a new one. So the metadata is brought up
// to date first.
func (s *shard) dropUnknownTopics() {
	if len(s.unknownTopics()) == 0 {
		return
	}
	s.afterRead(func() { s.dropTopics(s.unknownTopics()) })
}

// afterRead calls f, with the shard's lock held, once this node's metadata include every change
// committed before the call. It does not call f if reading the metadata fails, or if the partition
// is unloaded meanwhile.
func (s *shard) afterRead(f func()) {
	f = s.Callback(f)
	if s.coordinator.cfg.Read == nil {
		f()
		return
	}
	s.Reply(func() {
		s.coordinator.cfg.Read(func(err error) {
			if err == nil {
				f()
			}
		})
	})
}

// goneTopic is the id for an offset of an earlier release whose topic has been deleted. No topic
// has this id.
var goneTopic = uuid.Max

// identifyTopics adds topic ids to the offsets that earlier releases wrote with only the topic's
// name, and writes these offsets again. It reads the metadata first: this node's image may be older
// than the topic, and have a deleted topic with the same name. If no topic has the name then, the
// offset is deleted, so that a later topic does not get it.
func (s *shard) identifyTopics() {
	s.identified = true
	for _, g := range s.groups {
		g.eachOffset(func(_ record.TopicPartition, o *offset) { s.identified = s.identified && !o.nameOnly })
	}
	if s.identified {
		return
	}
	s.afterRead(func() {
		if s.identified {
			return // Another attempt has done the work.
		}
		s.identified = true
		topics, groups := s.coordinator.topics(), s.sorted()
		for _, g := range groups {
			g.eachOffset(func(tp record.TopicPartition, o *offset) {
				if o.nameOnly && s.coordinator.cfg.Image != nil {
					o.topic = cmp.Or(topicID(topics, tp.Topic), goneTopic)
				}
			})
		}
		s.dropTopics(map[uuid.UUID]string{goneTopic: ""})
		for _, g := range groups {
			s.writeTopicIDs(g)
		}
	})
}

// identifyPause is the time between two attempts of identifyTopics. It is short: a topic that is
// deleted and created again before an attempt succeeds gets the offsets of the deleted one.
const identifyPause = 5 * time.Second

// expirePause returns the time until the next call of expire, which also repeats identifyTopics.
func (s *Settings) expirePause(identified bool) time.Duration {
	if identified {
		return s.RetentionInterval
	}
	return min(s.RetentionInterval, identifyPause)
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

// writeTopicIDs rewrites, with topic ids, the offsets whose records have only the topic's name. It skips an offset that
// an in-flight write or an open transaction may replace, because the rewritten record would supersede the newer commit.
// Skipped offsets are retried at the end of the transaction, and by expire.
func (s *shard) writeTopicIDs(g *group) {
	s.afterWrites(g, func() {
		if s.unloaded || s.groups[g.id] != g || g.deleting {
			return
		}
		var partitions []record.TopicPartition
		var again []*offset
		var records []coord.Record
		written := g.beingWritten()
		for _, tp := range sortedPartitions(g.offsets) {
			if o := g.offsets[tp]; o.nameOnly && o.topic != (uuid.UUID{}) && !g.pending.has(tp) && !written[tp] {
				partitions, again, records = append(partitions, tp), append(again, o), append(records, offsetRecord(g.id, tp, o))
			}
		}
		if len(records) == 0 {
			return
		}
		under := g.beginWrite(partitions)
		s.AppendAll(coord.Split(records), func(first, count int, base int64) {
			for i, o := range again[first : first+count] {
				o.at, o.nameOnly = base+int64(i), false
			}
		}, func(err error) {
			if g.endWrite(under); err != nil {
				s.log.Warn("offsets could not be written with the ids of their topics", "group", g.id, "error", err)
			}
			s.writeEnded(g)
		}, func(error) {})
	})
}

// expire deletes offsets that no member has needed for the retention time (KIP-211), and groups
// without members and offsets. Offsets and groups do not expire while an open transaction may still
// commit an offset for them.
func (s *shard) expire() {
	if !s.identified {
		s.identifyTopics()
	}
	s.dropUnknownTopics()
	now, retention := s.coordinator.ExpiryTime(), s.coordinator.cfg.Settings.OffsetsRetention.Milliseconds()
	cameBack := s.recoveredAt(now)
	var expired []*group
	for _, g := range s.sorted() {
		if g.deleting {
			continue
		}
		unusedSince := g.kind().retention(s)
		if unusedSince == nil {
			continue // until the next call of expire
		}
		s.writeTopicIDs(g)
		var gone []record.TopicPartition
		partitions, written := g.partitions(), g.beingWritten()
		for _, tp := range partitions {
			if g.pending.has(tp) || written[tp] {
				continue
			}
			o := g.offsets[tp]
			since, unused := unusedSince(tp.Topic, o)
			if m := s.coordinator.cfg.mirror(tp.Topic); m != nil { // The group's members may be at the source cluster.
				since, unused = max(since, m.PromotedAt), unused && !m.ReadOnly()
			}
			until := since + retention
			if o.expires >= 0 {
				until = o.expires
			}
			if cameBack > o.committed { // The recovery or restore may have lost later commits of this offset.
				until = max(until, cameBack+retention)
			}
			if unused && now >= until {
				gone = append(gone, tp)
			}
		}
		switch {
		case len(gone) == len(partitions) && len(g.writes) == 0 && g.kind().deletable():
			expired = append(expired, g)
		case len(gone) > 0:
			s.removeOffsets(g, gone, nil)
		}
	}
	s.deleteExpired(expired, now)
}
