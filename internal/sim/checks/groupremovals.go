package checks

import (
	"maps"
	"math"
	"slices"

	"github.com/chronik-go/chronik/internal/coord/group"
)

// Removal is a request to remove the offset of one partition, or a group with all its offsets.
type Removal struct {
	part       *Partition // nil for the whole group
	call, back int64      // the logical times (Group.tick) of the request and the response
	Refused    bool
}

// BeginRemoval adds a removal. It may happen at any time until its answer is there.
func (g *Group) BeginRemoval(part *Partition) *Removal {
	g.tick++
	r := &Removal{part: part, call: g.tick, back: math.MaxInt64}
	g.removals = append(g.removals, r)
	return r
}

// CheckRemoval checks a removal that a coordinator has acknowledged: the offsets are gone, unless
// they were committed again since.
func (g *Group) CheckRemoval(r *Removal) {
	g.tick++
	r.back = g.tick
	for _, p := range g.Partitions {
		if r.part != nil && r.part != p {
			continue
		}
		if o := g.state[p]; o != nil && !o.removal && o.call < r.call && !o.Late && !o.unknown {
			g.w.Fail("%s: a coordinator says that the offset of %s was removed, and its last record in the log is commit %d", g.Name, p, o.ID)
		}
	}
}

// removeOffset checks a tombstone of an offset: a client has asked for the removal, or the offset
// has expired.
func (g *Group) removeOffset(at int64, b *groupBatch, part *Partition, hasGaps bool) {
	if before := g.state[part]; before != nil && !before.removal && !hasGaps && !g.mayExpire(before, b.stamp) {
		asked := slices.ContainsFunc(g.removals, func(r *Removal) bool {
			return (r.part == nil || r.part == part) && !r.Refused && r.back > before.call
		})
		if !asked {
			g.w.Fail("%s: the offset of %s is removed at offset %d of %s, %v after it was committed: no client has asked for that, and it has not expired", g.Name, part,
				at, group.Topic, g.w.Clock.Now().Sub(before.begun))
		}
		g.w.Counts["offsets deleted"]++
	} else if before != nil && !before.removal {
		g.w.Counts["offsets expired"]++
	}
	g.offsetRemoved(part, at)
}

// mayExpire returns whether the group has had no members, and the offset has not been committed,
// for the retention time (KIP-211). This must be true by the clock of the coordinator, which is in
// its records, and by simulated time.
func (g *Group) mayExpire(o *OffsetOp, now int64) bool {
	since := o.stamp
	// A group that never has members has a record only from a time when it was dormant. Its commits count alone.
	if gen := g.generations[g.Generation]; gen != nil && g.consumer.epoch == 0 && !g.Memberless {
		if len(gen.members) > 0 {
			return false
		}
		if gen.since >= 0 {
			since = gen.since
		}
	}
	return len(g.consumer.members) == 0 && now-since >= g.w.Rules.Retention.Milliseconds() && g.w.Clock.Now().Sub(o.begun) >= g.w.certainPart(g.w.Rules.Retention)
}

// offsetRemoved notes that a partition has no committed offset from this position in the log on.
func (g *Group) offsetRemoved(part *Partition, at int64) {
	g.tick++
	o := &OffsetOp{ID: len(g.ops) + 1, part: part, removal: true, Offset: -1, generation: -1, back: g.tick, at: at, applied: true, version: g.versions(part) + 1}
	if before := g.state[part]; before != nil {
		o.call = before.call // The removal follows the previous operation in the log.
	}
	g.ops = append(g.ops, o)
	g.state[part], g.removed[part] = o, o.version
}

// removeClassic checks a tombstone of a classic group: the group has become a consumer group, or
// has no members.
func (g *Group) removeClassic(at int64, b *groupBatch, hasGaps bool) {
	gen := g.generations[g.Generation]
	lives := gen != nil && len(gen.members) > 0
	// An upgraded group's epochs continue from its last generation. A group without members starts over instead.
	if lives && b.has(g, kindEpoch) {
		g.w.Counts["groups upgraded"]++
		g.statics, gen.upgraded = nil, true
		return
	}
	if lives && !hasGaps {
		g.w.Fail("%s: the group is removed at offset %d, and has the members %v", g.Name, at, gen.members)
	}
	g.Generation, g.generations, g.statics = 0, map[int32]*generation{}, nil
	g.w.Counts["classic groups removed"]++
}

// checkLoaded checks the records that a coordinator has read of a partition from its beginning to
// its end: the last record of each key must be there. If records were compacted away before they
// were seen, there may have been tombstones among them, and keys may be missing.
func (l *groupLog) checkLoaded(seen map[string]int64) {
	if seen == nil || l.logs.w.Failed != nil {
		return
	}
	for _, key := range sortedKeys(l.last) {
		last := l.last[key]
		if at, ok := seen[key]; last.tombstone || ok && at >= last.at {
			continue
		}
		if !l.hasGaps {
			l.logs.w.Fail("%s-%d: the last record of a key, %s of %s at offset %d, is gone", group.Topic, l.index, last.e.what, last.e.g.Name, last.at)
			return
		}
		g := last.e.g
		switch {
		case last.e.part != nil:
			g.offsetRemoved(last.e.part, last.at)
		case last.e.kind == kindClassic:
			g.Generation, g.generations, g.statics = 0, map[int32]*generation{}, nil
		case last.e.kind == kindEpoch:
			g.consumer.end()
		case last.e.kind == kindMember:
			delete(g.consumer.members, last.e.member)
			g.consumer.unassign(last.e.member)
		case last.e.kind == kindCurrent:
			g.consumer.unassign(last.e.member)
		}
		last.tombstone = true
		l.last[key] = last
		l.logs.w.Counts["records whose tombstones were compacted away unseen"]++
	}
	if l.hasGaps {
		l.hasGaps = false
		for _, g := range l.logs.Groups {
			g.consumer.checkOwners()
		}
	}
	l.logs.w.Counts["logs of groups read completely"]++
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
