package group

import (
	"math"
	"time"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// expirePause returns the time until the next call of expire, which also repeats identifyTopics.
func (s *Settings) expirePause(identified bool) time.Duration {
	if identified {
		return s.RetentionInterval
	}
	return min(s.RetentionInterval, identifyPause)
}

// expire deletes offsets that no member has needed for the retention time (KIP-211), and groups
// without members and offsets. Offsets and groups do not expire while an open transaction may still
// commit an offset for them.
func (s *shard) expire() {
	if !s.identified {
		s.identifyTopics()
	}
	s.dropUnknownTopics()

	now := s.coordinator.ExpiryTime()
	recoveredAt := s.recoveredAt(now)
	scarcity := s.scarcity()

	var expired []*group
	for _, g := range s.sorted() {
		if g.deleting {
			continue
		}
		unusedSince := g.kind().retention(s)
		if unusedSince == nil {
			continue // A write postpones the group's check until the next call of expire.
		}
		s.writeTopicIDs(g)

		var gone []record.TopicPartition
		partitions := g.partitions()
		written := g.beingWritten()
		for _, tp := range partitions {
			if g.pending.has(tp) || written[tp] {
				continue
			}
			until, unused := s.expiryTime(tp.Topic, g.offsets[tp], unusedSince, recoveredAt, scarcity)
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

// unusedSinceFunc returns since when no member has needed an offset, in ms since 1970. ok is false while a member
// needs the offset.
type unusedSinceFunc func(topic string, o *offset) (since int64, ok bool)

// expiryTime returns until when an offset is retained, in ms since 1970. If unused is false, the offset is needed and
// does not expire. recoveredAt and scarcity are the results of the shard's methods with those names.
func (s *shard) expiryTime(
	topic string, o *offset, unusedSince unusedSinceFunc, recoveredAt int64, scarcity float64,
) (until int64, unused bool) {
	since, unused := unusedSince(topic, o)

	// Until a mirror is promoted, the group's members may be at the source cluster.
	if m := s.coordinator.cfg.mirror(topic); m != nil {
		since = max(since, m.PromotedAt)
		unused = unused && !m.ReadOnly()
	}

	retention := s.coordinator.cfg.Settings.OffsetsRetention.Milliseconds()
	until = since + retention
	if o.expires >= 0 {
		until = o.expires
	}

	// A recovery or restore may have lost later commits of this offset.
	if recoveredAt > o.committed {
		until = max(until, recoveredAt+retention)
	}

	if o.expires < 0 {
		until = max(until, s.recordsKeptUntil(topic, since, scarcity))
	}
	return until, unused
}

// recordsKeptUntil returns until when a topic has the records that were written when a group stopped, in ms since 1970.
// A group that returned by then without its offsets would skip them.
//
// Applications that take a new group id for each run would fill the budget, and new groups would be rejected. So the
// time has a limit once half of a budget is in use. The limit falls as the budget fills, so that the oldest offsets go
// first, and reaches Settings.OffsetsRetention at three quarters.
func (s *shard) recordsKeptUntil(topic string, stopped int64, scarcity float64) int64 {
	cfg := &s.coordinator.cfg
	if cfg.RecordRetention == nil {
		return 0
	}

	kept := math.Inf(1)
	if retention := cfg.RecordRetention(topic); retention >= 0 {
		kept = float64(retention.Milliseconds())
	}
	if scarcity > 0 {
		kept = min(kept, float64(cfg.Settings.OffsetsRetention.Milliseconds())/scarcity)
	}
	return stopped + int64(min(kept, math.MaxInt64/2))
}

// scarcity is 0 when half of the fuller budget is in use, and 1 at three quarters.
func (s *shard) scarcity() float64 {
	room := s.coordinator.headroom()
	bytes := float64(room.used) / float64(room.limit+room.extra)
	groups := float64(len(s.groups)) / float64(s.coordinator.cfg.Limits.GroupsPerShard)
	return 4*max(bytes, groups) - 2
}
