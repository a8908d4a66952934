package group

import (
	"slices"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// These constants estimate the memory in bytes that groups use in addition to the data that clients send.
const (
	groupBytes         = 1 << 10 // for each group
	memberBytes        = 512     // for each member, with its session
	offsetBytes        = 192     // for each offset
	pendingOffsetBytes = 256     // in addition, for each offset of an open transaction
	pendingAtBytes     = 48      // for such an offset's entry in its transaction
	pendingIDBytes     = 256     // for each member id that was assigned and is not used yet
	subscribedBytes    = 16      // for each topic to which a classic group subscribes
)

// memory returns about how many bytes the group takes. It is cheap, because the parts keep their
// sizes up to date.
func (g *group) memory() int {
	c := g.classic
	offsets := g.offsetBytes + g.pending.bytes + g.writingBytes
	classic := len(c.protocolType) + c.bytes + c.otherBytes + memberBytes*len(c.members) + pendingIDBytes*len(c.pendingIDs)
	records := len(g.offsets) + g.pending.count + memberRecords*len(c.members)

	return groupBytes + len(g.id) + offsets + classic + records*g.keyBytes() + g.kind().memory()
}

// memberRecords is the largest number of records for a member. A classic member gets them in an
// upgrade.
const memberRecords = 4

// keyBytes is the memory that a long group id adds to each offset and to each record of a member.
// Every record's key has the id, and one request can write all of them. The other constants cover
// an id of ordinary length.
func (g *group) keyBytes() int { return max(len(g.id)-consumer.MaxName, 0) }

// recount updates a member's part of otherBytes, after its names or assignments have changed.
func (c *classicGroup) recount(m *member) {
	n := len(m.id) + len(m.clientID) + len(m.assignment) + len(m.previousAssignment)
	if m.instance != nil {
		n += len(*m.instance)
	}
	c.otherBytes += n - m.countedBytes
	m.countedBytes = n
}

// assignmentsFit reports whether the node has memory for a leader's assignments. A group can't
// work without them. So they may use the reserve, and small ones are never rejected.
func (c *classicGroup) assignmentsFit(s *shard, assignments []Assignment) bool {
	size := 0
	before := 0
	for _, a := range assignments {
		size += len(a.Data)
	}
	for _, m := range c.order {
		before += len(m.previousAssignment)
	}

	isSmall := size <= memberBytes*len(c.order)
	return isSmall || size-before <= s.coordinator.headroom().reserve()
}

// fits reports whether the node has memory for a commit. A commit that only replaces offsets may use the reserve. In a
// transaction, even such a commit needs extra memory until the transaction ends, and the application can't continue
// without the commit.
func (w *commitWrite) fits(c *Coordinator, g *group) bool {
	r := c.headroom()
	if w.bytes <= r.forOffsets(g) {
		return true
	}

	isNew := func(tp record.TopicPartition) bool { return g.offsets[tp] == nil }
	return w.bytes <= r.forReplacements(g) && !slices.ContainsFunc(w.partitions, isNew)
}

func subscribedSize(topics []string) (n int) {
	for _, name := range topics {
		n += subscribedBytes + len(name)
	}
	return n
}

func offsetSize(tp record.TopicPartition, o *offset) int {
	return offsetBytes + len(tp.Topic) + len(o.metadata)
}

// updateMemory updates the group's part of Coordinator.usedBytes. It is called after everything
// that may have changed the group's size. A change that is missed is included the next time.
func (s *shard) updateMemory(g *group) {
	if s.groups[g.id] != g {
		return
	}

	bytes := g.memory()
	s.addMemory(bytes - g.countedBytes)
	g.countedBytes = bytes
	g.peakBytes = max(g.peakBytes, bytes)

	if g.isIdle() {
		s.setIdleBytes(g, bytes)
	} else {
		s.setIdleBytes(g, 0)
	}

	if bytes < g.peakBytes/2 {
		g.shrink()
	}
}

// setIdleBytes sets the group's part of Coordinator.idleBytes.
func (s *shard) setIdleBytes(g *group, bytes int) {
	s.coordinator.idleBytes.Add(int64(bytes - g.idleBytes))
	g.idleBytes = bytes
}

// shrink releases the memory that the group's maps and lists keep for deleted entries, which is
// not counted.
func (g *group) shrink() {
	g.peakBytes = g.countedBytes
	g.offsets = consumer.Shrunk(g.offsets)
	g.pending.byPartition = consumer.Shrunk(g.pending.byPartition)

	c := g.classic
	c.members = consumer.Shrunk(c.members)
	c.instances = consumer.Shrunk(c.instances)
	c.order = slices.Clone(c.order)
	c.supported = consumer.Shrunk(c.supported)
	c.pendingIDs = consumer.Shrunk(c.pendingIDs)

	if c := g.consumer; c != nil {
		c.sessions = consumer.Shrunk(c.sessions)
		c.state.Shrink()
	}
	if sg := g.streams; sg != nil {
		sg.sessions = consumer.Shrunk(sg.sessions)
		sg.state.Shrink()
	}
}

// discard removes a group from memory.
func (s *shard) discard(g *group) {
	if s.groups[g.id] != g {
		return
	}

	delete(s.groups, g.id)
	s.addMemory(-g.countedBytes)
	s.setIdleBytes(g, 0)
	g.countedBytes = 0
}

// addMemory changes the memory that the shard and the node count for groups.
func (s *shard) addMemory(by int) {
	s.countedBytes += by
	s.coordinator.usedBytes.Add(int64(by))
}

// Memory returns about how many bytes the groups that this node coordinates take.
func (c *Coordinator) Memory() int64 { return c.usedBytes.Load() }
