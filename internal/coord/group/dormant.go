package group

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord"
)

// As in Kafka, the next expiry check deletes a group that has neither members nor offsets, such as that of stopped
// Connect workers. Its application is established all the same, so a full budget must not reject it as a new group. The
// shard therefore remembers its id for the offset retention time. Clients see nothing of such a dormant group.
//
// The log has a dormant group as a classic group of generation 0, with the time of its last use. The duration of its
// use follows the value, where Kafka reads no further.

// dormantBytes estimates the memory of a dormant group without its id. Dormant groups do not count against the groups'
// budget, which their ids would otherwise fill within the retention time.
const dormantBytes = 64

// dormantGroup is what a shard remembers of a group.
type dormantGroup struct {
	lastUsed int64 // in ms since 1970
	usedFor  int64 // how long it has been in use, in ms; the evidence that it is established
}

// dormantGroups has the dormant groups by id. An id stays when its group returns.
type dormantGroups map[string]dormantGroup

// surplus returns the ids to forget: those that were last used at or before the time expired, and those that do not fit
// into maxBytes. The groups that were in use for longest stay. Among equal groups the earlier ones stay, so that a
// flood of new groups does not evict them.
func (d dormantGroups) surplus(expired, maxBytes int64) (ids []string) {
	bestFirst := slices.SortedFunc(maps.Keys(d), func(a, b string) int {
		return cmp.Or(cmp.Compare(d[b].usedFor, d[a].usedFor), cmp.Compare(d[a].lastUsed, d[b].lastUsed), cmp.Compare(a, b))
	})

	for _, id := range bestFirst {
		size := int64(dormantBytes + len(id))
		if d[id].lastUsed <= expired || size > maxBytes {
			ids = append(ids, id)
			continue
		}
		maxBytes -= size
	}
	return ids
}

// creditEarlierUse notes that a group is older than g.created, because it was loaded or has returned. The log does not say
// when a group began, so it gets the time between two expiry checks. That ranks it above the groups of short tasks.
func (s *shard) creditEarlierUse(g *group) {
	g.usedBefore = s.dormant[g.id].usedFor + s.coordinator.cfg.Settings.RetentionInterval.Milliseconds()
}

// deleteExpired deletes the groups that an expiry check has found unused. Those without offsets become dormant.
func (s *shard) deleteExpired(unused []*group, now int64) {
	for _, g := range unused {
		if len(g.offsets) == 0 {
			last := g.lastUsed()
			s.dormant[g.id] = dormantGroup{lastUsed: last, usedFor: g.usedBefore + max(last-g.created, 0)}
		}
	}
	s.pruneDormant(now)

	for _, g := range unused {
		s.deleteGroup(g, nil)
	}
}

// pruneDormant forgets the dormant groups that have expired or do not fit. Each shard has an equal part of the memory,
// so that a node which takes over shards forgets nothing.
func (s *shard) pruneDormant(now int64) {
	cfg := &s.coordinator.cfg
	maxBytes := cfg.Limits.Bytes / config.DormantGroupDivisor / int64(max(cfg.Partitions(), 1))

	var tombstones []coord.Record
	for _, id := range s.dormant.surplus(now-cfg.Settings.OffsetsRetention.Milliseconds(), maxBytes) {
		delete(s.dormant, id)
		if s.groups[id] == nil { // Otherwise the key may have the record of the group that has returned.
			tombstones = append(tombstones, coord.Record{Key: groupKey(id)})
		}
	}
	if len(tombstones) == 0 {
		return
	}

	s.AppendAll(coord.Split(tombstones), func(int, int, int64) {}, func(err error) {
		if err != nil {
			s.log.Warn("the records of expired groups could not be deleted; the next coordinator tries again", "error", err)
		}
	}, func(error) {})
}

// dormantRecord returns the record that stores a dormant group.
func dormantRecord(id string, d dormantGroup) coord.Record {
	r := (&classicGroup{since: d.lastUsed}).record(id)
	r.Value = binary.BigEndian.AppendUint64(r.Value, uint64(d.usedFor))
	return r
}

// parseUsedFor returns dormantGroup.usedFor from the bytes that follow a record's value, or 0 if they do not have it.
func parseUsedFor(rest []byte) int64 {
	if len(rest) != 8 {
		return 0
	}
	return int64(binary.BigEndian.Uint64(rest))
}
