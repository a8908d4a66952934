package wal

import "slices"

// If the queue holds more than one group commit should write, its groups take turns:
//
//   - Topics with a small backlog pass, and so do votes and other writes without entries that ask for a sync.
//   - The other topics are served in rotation. Within a topic, the group that has waited longest writes its backlog.
//   - While IOPS are short, small pieces for extents skip their turns (pieces.go).
//
// So a backlog grows into large pieces, which are worth an extent, while a quiet topic waits for one commit. Writes of
// different groups overtake each other, but those of one group never do.

// flow names the groups that share one turn.
type flow struct {
	topic   string
	catchUp bool // all groups that write committed entries, of any topic
}

// commitLimit bounds what the groups that take turns write in one group commit. The last turn may exceed it.
type commitLimit struct {
	bytes   int64
	extents int
	stretch int // multiplies bytes if a single topic is writing
	// stretchedExtents replaces extents then, if it is larger.
	stretchedExtents int
	// smallFirst gives the writes that pass a commit of their own, because a sync costs little beside a full commit.
	smallFirst bool
	growth     growth
}

// smallShare is the part of commitLimit.bytes up to which a topic's backlog is small.
const smallShare = 16

// turns chooses the writes of each group commit. Only the writer uses it.
type turns struct {
	rotation  []flow // the flows with a backlog, in the order of their next turns
	served    int    // how many of its last flows had a turn in the last commit that gave any
	passed    bool   // small writes passed others in the last commit
	smallOnly bool   // no group had a turn in the last commit
}

// groupQueue has the queued writes of one group.
type groupQueue struct {
	items  []*item
	urgent bool
	taken  int // how many of the first items the commit takes
}

// flowQueue has the groups of one flow, the one that has waited longest first.
type flowQueue struct {
	groups  []*groupQueue
	bytes   int64
	extents int
}

// usesExtent reports whether the item is likely to be written to an extent.
func (it *item) usesExtent() bool {
	return it.kind == KindEntry && len(it.entries) > 0 && it.group != nil && it.group.extent != nil
}

// urgent reports whether an election, a snapshot or a change of the set of groups may wait for the item.
func (it *item) urgent() bool {
	hasData := false
	for i := range it.entries {
		hasData = hasData || len(it.entries[i].Data) > 0
	}
	return it.sync && !hasData && it.kind != KindCheckpoint
}

// split divides the queued items between the next group commit and later ones, and keeps their order. The commit takes
// all items of the groups that it carries forward. now shares the array of items. It is empty only if all
// pieces wait to grow.
func (t *turns) split(items []*item, limit commitLimit, carry []carried) (now, later []*item) {
	if limit.holds(items) {
		*t = turns{}
		return items, nil
	}

	groups, order := groupItems(items)
	for _, c := range carry {
		if g := groups[c.g.id]; g != nil {
			g.urgent = true
		}
	}

	flows := t.enqueue(order)
	t.passed = t.passSmall(flows, limit)
	if !t.passed && len(t.rotation) == 1 && !t.rotation[0].catchUp {
		limit.bytes *= int64(limit.stretch)
		limit.extents = max(limit.extents, limit.stretchedExtents)
	}
	t.skipGrowing(flows, limit.growth)

	t.smallOnly = t.passed && limit.smallFirst && !t.smallOnly
	if !t.smallOnly {
		t.serve(flows, limit)
	}

	now = items[:0]
	for _, it := range items {
		if g := groups[it.groupID]; g.taken > 0 {
			g.taken--
			now = append(now, it)
		} else {
			later = append(later, it)
		}
	}
	clear(items[len(now):])
	return now, later
}

// holds reports whether one commit may certainly take all items.
func (c commitLimit) holds(items []*item) bool {
	for _, it := range items {
		c.bytes -= it.bytes
		if it.usesExtent() {
			c.extents--
		}
	}
	return c.bytes >= 0 && c.extents >= 0
}

// groupItems sorts items by group. order has the groups by the age of their first items.
func groupItems(items []*item) (groups map[uint64]*groupQueue, order []*groupQueue) {
	groups = map[uint64]*groupQueue{}
	for _, it := range items {
		g := groups[it.groupID]
		if g == nil {
			g = &groupQueue{}
			groups[it.groupID] = g
			order = append(order, g)
		}

		g.items = append(g.items, it)
		g.urgent = g.urgent || it.urgent()
	}
	return groups, order
}

// enqueue sorts the groups that need a turn by flow, and takes the items of all other groups. A new flow joins
// the rotation ahead of those that have just had a turn.
func (t *turns) enqueue(groups []*groupQueue) map[flow]*flowQueue {
	flows := map[flow]*flowQueue{}
	for _, name := range t.rotation {
		flows[name] = &flowQueue{}
	}

	for _, g := range groups {
		first := slices.IndexFunc(g.items, func(it *item) bool { return len(it.entries) > 0 })
		if g.urgent || first < 0 {
			g.taken = len(g.items)
			continue
		}

		name := g.items[first].flow
		for _, it := range g.items[first:] {
			if name.catchUp {
				it.flow = name // It waits behind the catch-up.
			}
		}
		if flows[name] == nil {
			flows[name] = &flowQueue{}
			t.rotation = slices.Insert(t.rotation, max(len(t.rotation)-t.served, 0), name)
		}

		f := flows[name]
		f.groups = append(f.groups, g)
		f.bytes += bytesOf(g.items)
		if g.items[first].usesExtent() {
			f.extents++
		}
	}
	return flows
}

// passSmall takes the items of the flows with a small backlog, and reports whether there were any. An extent needs a
// sync of its own, so its writes never count as small.
func (t *turns) passSmall(flows map[flow]*flowQueue, limit commitLimit) (passed bool) {
	t.rotation = slices.DeleteFunc(t.rotation, func(name flow) bool {
		f := flows[name]
		if f.bytes > limit.bytes/smallShare || f.extents > 0 {
			return false
		}

		for _, g := range f.groups {
			g.taken = len(g.items)
			passed = true
		}
		return true
	})
	return passed
}

// skipGrowing leaves out the groups whose pieces wait to grow. A catch-up sets the size of its own writes.
func (t *turns) skipGrowing(flows map[flow]*flowQueue, rule growth) {
	t.rotation = slices.DeleteFunc(t.rotation, func(name flow) bool {
		if !name.catchUp {
			rule.removeGrowing(flows[name])
		}
		return len(flows[name].groups) == 0
	})
}

// serve gives turns until the commit is full.
func (t *turns) serve(flows map[flow]*flowQueue, limit commitLimit) {
	t.served = 0

	left := limit
	for len(t.rotation) > 0 && left.bytes > 0 && left.extents > 0 {
		name := t.rotation[0]
		t.rotation = t.rotation[1:]

		f := flows[name]
		g := f.groups[0]
		f.groups[0] = nil
		f.groups = f.groups[1:]
		if len(f.groups) > 0 {
			t.rotation = append(t.rotation, name)
			t.served++
		}

		left.bytes -= g.take(limit.bytes)
		if slices.ContainsFunc(g.items, (*item).usesExtent) {
			left.extents--
		}
	}
}

// take takes the group's first items until they reach most bytes, and returns their size.
func (g *groupQueue) take(most int64) (bytes int64) {
	for g.taken < len(g.items) && bytes < most {
		bytes += g.items[g.taken].bytes
		g.taken++
	}
	return bytes
}
