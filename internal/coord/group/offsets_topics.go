package group

import (
	"cmp"
	"maps"
	"slices"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Offsets are keyed by topic name, but a topic can be deleted and created again with the same name. So each offset also
// has its topic's id. This file deletes the offsets of deleted topics, and adds the id to offsets that lack it.

// ofDeletedTopic reports whether an offset belongs to a topic that was deleted and whose name
// another topic has now. dropTopics deletes such an offset shortly after the topic. Until then it
// must not be returned for the new topic.
func (o *offset) ofDeletedTopic(topics *consumer.Topics, name string) bool {
	t := topics.Named(name)
	return t != nil && o.topic != (uuid.UUID{}) && o.topic != uuid.UUID(t.ID)
}

// onlyOf reports whether all offsets that the group has for a partition, pending ones included,
// belong to topics for which match is true. The topic's name can have belonged to several topics.
func (g *group) onlyOf(tp record.TopicPartition, match func(topic uuid.UUID) bool) bool {
	if o := g.offsets[tp]; o != nil && !match(o.topic) {
		return false
	}
	return !slices.ContainsFunc(g.pending.byPartition[tp], func(p pendingOffset) bool { return !match(p.topic) })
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
	nameUnused := map[string]bool{}
	topics := s.coordinator.topics()
	for _, name := range deleted {
		nameUnused[name] = topics.Named(name) == nil
	}

	for _, g := range s.sorted() {
		s.afterWrites(g, func() {
			if !s.canWrite(g) {
				return
			}

			var gone []record.TopicPartition
			written := g.beingWritten() // If a write in flight fails, expire deletes the old offset later.
			for _, tp := range g.partitions() {
				isDeleted := func(id uuid.UUID) bool {
					if _, ok := deleted[id]; ok {
						return true
					}
					return id == (uuid.UUID{}) && s.identified && nameUnused[tp.Topic]
				}
				if !written[tp] && g.onlyOf(tp, isDeleted) {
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
	unknown := map[uuid.UUID]string{}
	topics := s.coordinator.topics()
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
var goneTopic = uuid.Max()

// identifyTopics adds topic ids to the offsets that earlier releases wrote with only the topic's
// name, and writes these offsets again. It reads the metadata first: this node's image may be older
// than the topic, and have a deleted topic with the same name. If no topic has the name then, the
// offset is deleted, so that a later topic does not get it.
func (s *shard) identifyTopics() {
	s.identified = true
	for _, g := range s.groups {
		g.eachOffset(func(_ record.TopicPartition, o *offset) {
			if o.nameOnly {
				s.identified = false
			}
		})
	}
	if s.identified {
		return
	}

	s.afterRead(func() {
		if s.identified {
			return // Another attempt has done the work.
		}
		s.identified = true

		topics := s.coordinator.topics()
		groups := s.sorted()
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

// identifyPause is the time between two attempts of identifyTopics. It is short, because a topic that is deleted and
// recreated before an attempt succeeds inherits the offsets of the deleted topic.
const identifyPause = 5 * time.Second

// writeTopicIDs rewrites, with topic ids, the offsets whose records have only the topic's name. It skips an offset that
// an in-flight write or an open transaction may replace, because the rewritten record would supersede the newer commit.
// Skipped offsets are retried at the end of the transaction, and by expire.
func (s *shard) writeTopicIDs(g *group) {
	s.afterWrites(g, func() {
		if !s.canWrite(g) {
			return
		}

		var partitions []record.TopicPartition
		var rewritten []*offset
		var records []coord.Record
		written := g.beingWritten()
		for _, tp := range sortedPartitions(g.offsets) {
			o := g.offsets[tp]
			needsRewrite := o.nameOnly && o.topic != (uuid.UUID{})
			mayBeReplaced := g.pending.has(tp) || written[tp]
			if needsRewrite && !mayBeReplaced {
				partitions = append(partitions, tp)
				rewritten = append(rewritten, o)
				records = append(records, offsetRecord(g.id, tp, o))
			}
		}
		if len(records) == 0 {
			return
		}

		inFlight := g.beginWrite(partitions)
		s.AppendAll(coord.Split(records), func(first, count int, base int64) {
			for i, o := range rewritten[first : first+count] {
				o.logOffset = base + int64(i)
				o.nameOnly = false
			}
		}, func(err error) {
			g.endWrite(inFlight)
			if err != nil {
				s.log.Warn("offsets could not be written with the ids of their topics", "group", g.id, "error", err)
			}
			s.writeEnded(g)
		}, func(error) {})
	})
}
