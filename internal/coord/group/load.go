package group

import (
	"encoding/binary"
	"fmt"
	"uuid"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/coord/group/share"
	"github.com/chronik-go/chronik/internal/coord/group/streams"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Replay implements coord.State.
func (s *shard) Replay(at int64, key, value []byte) error {
	kind, err := kindOf(key)
	if err != nil {
		return err
	}
	s.loading.records++

	switch {
	case kind == kindOffsetCommitOld, kind == kindOffsetCommit:
		return s.replayOffset(at, key, value, (*group).put)
	case kind == kindGroupMetadata:
		return s.replayGroup(key, value)
	case consumer.IsKind(kind):
		return s.replayConsumer(key, value)
	case share.IsKind(kind):
		return s.replayShare(key, value)
	case streams.IsKind(kind):
		return s.replayStreams(key, value)
	}
	s.loading.unknown++
	return nil
}

// replayOffset replays the record of an offset, which put adds to its group.
func (s *shard) replayOffset(at int64, key, value []byte, put func(*group, record.TopicPartition, *offset)) error {
	var k kmsg.OffsetCommitKey
	if err := k.ReadFrom(key); err != nil {
		return err
	}

	tp := record.TopicPartition{Topic: k.Topic, Partition: k.Partition}
	if value == nil {
		if g := s.groups[k.Group]; g != nil {
			g.remove(tp, at)
		}
		return nil
	}

	o, err := parseOffset(value)
	if err != nil {
		return err
	}
	o.logOffset = at

	g := s.groups[k.Group]
	if g == nil {
		g = s.create(k.Group)
	}
	put(g, tp, o)
	return nil
}

// parseOffset decodes the value that offsetRecord has written.
func parseOffset(value []byte) (*offset, error) {
	var v kmsg.OffsetCommitValue
	if err := v.ReadFrom(value); err != nil {
		return nil, err
	}

	o := &offset{
		offset:      v.Offset,
		leaderEpoch: -1,
		metadata:    v.Metadata,
		committed:   v.CommitTimestamp,
		expires:     -1,
		topic:       v.TopicID,
	}
	if v.Version >= offsetLeaderEpochVersion {
		o.leaderEpoch = v.LeaderEpoch
	}
	if v.Version == offsetExpiresVersion {
		o.expires = v.ExpireTimestamp

		// This version has no field for the topic id, which may follow the value instead.
		if id := value[len(v.AppendTo(nil)):]; len(id) == len(o.topic) {
			o.topic = uuid.UUID(id)
		}
	}
	v.UnknownTags.Each(func(tag uint32, b []byte) {
		if tag == tagRound && len(b) == 4 {
			o.round = int32(binary.BigEndian.Uint32(b))
		}
	})

	o.nameOnly = o.topic == (uuid.UUID{})
	return o, nil
}

// ReplayPending implements coord.Transactional.
func (s *shard) ReplayPending(producer, at int64, key, value []byte) error {
	kind, err := kindOf(key)
	if err == nil && kind != kindOffsetCommitOld && kind != kindOffsetCommit {
		err = fmt.Errorf("a transaction with a record of kind %d, and not of an offset", kind)
	}
	if err != nil {
		return err
	}

	s.loading.records++
	return s.replayOffset(at, key, value, func(g *group, tp record.TopicPartition, o *offset) {
		s.putPending(producer, g, tp, o)
	})
}

// ReplayMarker implements coord.Transactional.
func (s *shard) ReplayMarker(m record.Marker) { s.endTransaction(m.ProducerID, m.Commit) }

// Loaded implements coord.State.
func (s *shard) Loaded(end int64) {
	l := s.loading
	for _, g := range s.sorted() {
		s.groupLoaded(g)
	}

	s.loading = nil
	for _, g := range s.sorted() {
		g.shrink() // The log may have had a much larger group.
		g.kind().resume(s)
	}

	s.log.Info("groups loaded",
		"term", s.Term(), "groups", len(s.groups), "records", l.records, "unknown", l.unknown, "end", end)

	s.identifyTopics()
	s.SetTimer(&s.retention, s.coordinator.NextTick(s.coordinator.cfg.Settings.expirePause(s.identified)))
	if len(l.dropped) > 0 {
		s.dropTopics(l.dropped)
	}
	s.dropUnknownTopics()
}

// groupLoaded decides which type a group has now that all its records have been replayed, and starts its timers. It
// discards a group of which nothing is left.
func (s *shard) groupLoaded(g *group) {
	if g.consumer != nil {
		g.deleteOrphans(s, g.consumer.state.Loaded())
		if !g.consumer.state.Written() {
			g.consumer = nil // The log has neither an epoch nor members of the consumer group.
		}
	}
	if g.consumer != nil && len(g.classic.members) > 0 {
		g.dropConsumerGroup(s)
	}
	if g.consumer != nil {
		// If the log also has a record of the group as a classic group, the next change deletes that record.
		g.consumer.replacesClassic = g.classic.hasRecord()
	}

	// Without offsets, a record of generation 0 is that of a dormant group.
	if g.consumer == nil && g.classic.consumersLeft > 0 && !g.hasOffsets() {
		s.dormant[g.id] = dormantGroup{lastUsed: g.classic.consumersLeft, usedFor: g.usedBefore}
		g.returned = true
		g.classic = s.newClassicGroup(g, -1)
	}
	s.creditEarlierUse(g)

	if !g.hasOffsets() && g.hasOnlyOffsets() {
		s.discard(g)
		return
	}
	g.kind().loaded(s)
	s.updateMemory(g)
}

// deleteOrphans writes the tombstones of records that belong to no member or group. They are sent
// at once, so that they precede any new record with the same key. If the log rejects them, the next
// load writes them again.
func (g *group) deleteOrphans(s *shard, tombstones []consumer.Record) {
	records := logRecords(tombstones)
	s.AppendAll(coord.Split(records), func(int, int, int64) {}, func(err error) {
		if err != nil {
			s.log.Warn("records without a member or group could not be deleted", "group", g.id, "error", err)
		}
	}, func(error) {})
}

// replayGroup replays the record of a classic group.
func (s *shard) replayGroup(key, value []byte) error {
	var k kmsg.GroupMetadataKey
	if err := k.ReadFrom(key); err != nil {
		return err
	}

	g := s.groups[k.Group]
	if value == nil {
		if g != nil {
			g.classic = s.newClassicGroup(g, -1)
		}
		return nil
	}

	var v kmsg.GroupMetadataValue
	v.CurrentStateTimestamp = -1
	if err := v.ReadFrom(value); err != nil {
		return err
	}
	if g == nil {
		g = s.create(k.Group)
	}

	c := s.newClassicGroup(g, v.CurrentStateTimestamp)
	c.generation = v.Generation
	c.protocolType = v.ProtocolType
	if c.generation == 0 {
		c.consumersLeft = max(c.since, 0)
		g.usedBefore = parseUsedFor(value[min(len(v.AppendTo(nil)), len(value)):])
	}
	if v.Protocol != nil {
		c.protocol = *v.Protocol
	}
	if v.Leader != nil {
		c.leader = *v.Leader
	}

	for i := range v.Members {
		m := loadedMember(&v.Members[i], c.protocol)
		m.timer = s.sessionTimer(g, m)
		c.add(m)
	}

	// After a downgrade, four bytes with each member's epoch follow the value (see classicGroup.record).
	if n := len(v.AppendTo(nil)); len(value) == n+4*len(c.order) {
		for i, m := range c.order {
			m.consumerEpoch = int32(binary.BigEndian.Uint32(value[n+4*i:]))
		}
	}

	g.classic = c
	return nil
}

// loadedMember returns the member that an entry of a classic group's record describes. The record has the member's
// metadata only for the group's protocol.
func loadedMember(r *kmsg.GroupMetadataValueMember, protocol string) *member {
	m := &member{
		instance:   r.InstanceID,
		assignment: append([]byte{}, r.Assignment...),
		incarnation: incarnation{
			id:               r.MemberID,
			clientID:         r.ClientID,
			clientHost:       r.ClientHost,
			sessionTimeout:   r.SessionTimeoutMillis,
			rebalanceTimeout: r.RebalanceTimeoutMillis,
			protocols:        []Protocol{{protocol, append([]byte{}, r.Subscription...)}},
		},
	}
	if m.rebalanceTimeout < 0 {
		m.rebalanceTimeout = m.sessionTimeout
	}
	return m
}

// classicLoaded starts a group that was loaded. Its members have a full session to find this
// coordinator. If no member has an assignment, the previous coordinator had not written it yet, and
// the group waits for the leader's sync.
func (s *shard) classicLoaded(g *group) {
	c := g.classic
	if len(c.members) == 0 {
		c.state = Empty
		return
	}

	c.state = CompletingRebalance
	for _, m := range c.order {
		if len(m.assignment) > 0 {
			c.state = Stable
		}
	}

	for _, m := range c.order {
		m.synced = c.state == Stable
		s.renewSession(m)
	}
	if c.state == CompletingRebalance {
		s.SetTimer(&c.syncTimer, s.coordinator.Now()+c.rebalanceTimeout())
	}

	c.readSubscriptions(s.coordinator.headroom().reserve())
	if len(c.members) > s.coordinator.cfg.Settings.MaxGroupSize || c.awaitsDowngraded() {
		s.rebalance(g, forced("the loaded group exceeds group.max.size, or has changed its protocol"))
	}
}

// replayConsumer replays a record of a consumer group.
func (s *shard) replayConsumer(key, value []byte) error {
	k, err := consumer.ParseKey(key)
	if err != nil {
		return err
	}

	g := s.groups[k.Group]
	if value == nil {
		switch {
		case g == nil || g.consumer == nil:
			return nil
		case k.EndsGroup():
			g.consumer = nil
			return nil
		}
	}

	if g == nil {
		g = s.create(k.Group)
	}
	if g.consumer == nil {
		g.consumer = newConsumerGroup(s, g)
	}
	return g.consumer.state.Replay(k, value)
}
