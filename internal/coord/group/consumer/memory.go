package consumer

import (
	"maps"
	"slices"
)

// EntryBytes is about how much memory a protocol takes besides its bytes, in the lists and maps
// that contain it. topicBytes is the same for a topic.
const (
	EntryBytes = 64
	topicBytes = 16
)

// About how much memory a partition takes in a target, and in a current assignment with its entry
// in Group.owners.
const (
	targetBytes = 20
	ownedBytes  = 80
)

// Bytes returns about how much memory the members' subscriptions, names and assignments take. A
// target counts as reached, so that the later steps of a rebalance need no further memory.
func (g *Group) Bytes() int {
	return g.subscriptionBytes + g.nameBytes + max(g.assignmentBytes, g.planned)
}

// plannedBytes returns the memory of the members' targets and assignments once these are equal.
func plannedBytes(rows []row) (n int) {
	for i := range rows {
		n += (targetBytes + ownedBytes) * len(rows[i].target)
	}
	return n
}

// nameBytes returns the size of the names that the member's client has chosen.
func (m *Member) nameBytes() int {
	n := len(m.ID) + len(m.ClientID)
	for _, name := range []*string{m.Instance, m.Rack} {
		if name != nil {
			n += len(*name)
		}
	}
	return n
}

// size returns about how much memory the member's subscription takes.
func (m *Member) size() (n int) {
	n = len(m.Regex)
	for _, t := range m.Topics {
		n += len(t) + topicBytes
	}
	if m.Classic != nil {
		for _, p := range m.Classic.Protocols {
			n += len(p.Name) + len(p.Metadata) + EntryBytes
		}
	}
	return n
}

// Usage is the size of a group before a change.
type Usage struct{ bytes, planned, members int }

// UsageOf returns a group's present size.
func UsageOf(g *Group) Usage { return Usage{g.Bytes(), g.planned, g.Size()} }

// Exceeded reports whether the group has grown by more than budget bytes. It is false for a removal
// of members without a larger target, because a group must always be able to become empty.
func (u Usage) Exceeded(g *Group, budget int) bool {
	onlyRemoves := g.Size() < u.members && g.planned <= u.planned
	return g.Bytes()-u.bytes > budget && !onlyRemoves
}

// checkGrowth returns an error if the group has grown beyond Env.MaxSize, or if the node has no
// memory for its growth. bytes and members are the earlier results of Bytes and Size.
func (g *Group) checkGrowth(env *Env, bytes, members int) error {
	free := env.ReserveBytes
	if g.Size() > members {
		if members >= env.MaxSize {
			return GroupFull("consumer", env.MaxSize)
		}
		free = env.FreeBytes
	}

	if g.Bytes()-bytes > free {
		return ErrNoMemory
	}
	return nil
}

// Shrink releases the memory that the group's maps and lists keep for deleted entries.
func (g *Group) Shrink() {
	g.members = Shrunk(g.members)
	g.target = Shrunk(g.target)
	g.current = Shrunk(g.current)
	g.resolved = Shrunk(g.resolved)
	g.matched = Shrunk(g.matched)
	g.statics = Shrunk(g.statics)
	g.owners = Shrunk(g.owners)
	g.ids = slices.Clone(g.ids)
	g.rows = slices.Clone(g.rows)
}

// Shrunk copies a map without the capacity left by deleted entries, which maps.Clone would keep. The
// copy of nil is nil.
func Shrunk[K comparable, V any](m map[K]V) map[K]V {
	if m == nil {
		return nil
	}
	out := make(map[K]V, len(m))
	maps.Copy(out, m)
	return out
}
