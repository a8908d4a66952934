package group

import (
	"cmp"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/coord"
)

// As in Kafka, the next expiry check deletes a group that has neither members nor offsets, such as that of stopped
// Connect workers. Its application is established all the same, so a full budget must not reject it as a new group. The
// shard therefore remembers its id for the offset retention time. Clients see nothing of such a dormant group.
//
// The log has a dormant group as a classic group of generation 0, with the time of its last use. Releases up to 0.7.0
// delete that record when they load it.

const (
	// dormantBytes estimates the memory of a dormant group without its id.
	dormantBytes = 64
	// dormantShare is how many times the groups' budget is larger than the memory for dormant groups. They do not count
	// against the budget, which their ids would otherwise fill within the retention time.
	dormantShare = 4
)

// dormantGroups has when each dormant group was last used, in ms since 1970. An id stays when its group returns.
type dormantGroups map[string]int64

// surplus returns the ids that were last used at or before a time, and then the least recently used ones that do not
// fit into maxBytes.
func (d dormantGroups) surplus(expired, maxBytes int64) (ids []string) {
	latestFirst := slices.SortedFunc(maps.Keys(d), func(a, b string) int {
		return cmp.Or(cmp.Compare(d[b], d[a]), cmp.Compare(a, b))
	})

	for _, id := range latestFirst {
		size := int64(dormantBytes + len(id))
		if d[id] <= expired || size > maxBytes {
			ids = append(ids, id)
			continue
		}
		maxBytes -= size
	}
	return ids
}

// deleteExpired deletes the groups that an expiry check has found unused. Those without offsets become dormant.
func (s *shard) deleteExpired(unused []*group, now int64) {
	for _, g := range unused {
		if len(g.offsets) == 0 {
			s.dormant[g.id] = g.lastUsed()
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
	maxBytes := cfg.Limits.Bytes / dormantShare / int64(max(cfg.Partitions(), 1))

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
func dormantRecord(id string, lastUsed int64) coord.Record {
	return (&classicGroup{since: lastUsed}).record(id)
}
