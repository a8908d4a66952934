package checks

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// consumerState is the state of a group that uses the consumer protocol (KIP-848), according to its records in
// __consumer_offsets. The checks decode these records by Kafka's schema, independently of the code that wrote them.
type consumerState struct {
	g       *Group
	epoch   int32 // the group epoch, 0 if this is not a consumer group
	members map[string]*groupMemberRecord
	current map[string]*currentAssignment
	owners  map[*Partition]string // members that have a partition assigned, or have not given it back yet
	// told has, for each member and epoch, the assignments that are in the log, formatted by PartitionNames. A
	// coordinator may send a member only these assignments.
	told map[toldEpoch]map[string]bool
	// lastRequest is the last request of each member that was accepted. leaving are the members
	// that have left.
	lastRequest map[string]memberRequest
	leaving     map[string]bool
}

// memberRequest is an accepted request of a member: when it was sent, and which process accepted
// it.
type memberRequest struct {
	at time.Time
	by *engine.Process
}

type toldEpoch struct {
	member string
	epoch  int32
}

// groupMemberRecord is a member of a consumer group, by its last record.
type groupMemberRecord struct {
	instance string
	classic  bool
	since    time.Time // when it joined, in simulated time
	revoking time.Time // since when it has partitions to give back; zero if it has none
}

// currentAssignment is the present assignment of a member.
type currentAssignment struct {
	epoch    int32
	state    int8
	assigned []*Partition
	revoking []*Partition
	since    map[*Partition]int32 // the epochs in which it got each partition
}

// consumerRecord is a record of a consumer group, as far as the checks need it.
type consumerRecord struct {
	epoch   int32
	member  *groupMemberRecord
	current *currentAssignment
}

func newConsumerState(g *Group) *consumerState {
	n := &consumerState{g: g, told: map[toldEpoch]map[string]bool{}, lastRequest: map[string]memberRequest{}, leaving: map[string]bool{}}
	n.end()
	return n
}

// end removes the group.
func (n *consumerState) end() {
	n.epoch, n.members, n.current, n.owners = 0, map[string]*groupMemberRecord{}, map[string]*currentAssignment{}, map[*Partition]string{}
}

// consumerEntry decodes a record of a consumer group.
func (s *GroupLogs) consumerEntry(e *groupEntry, r record.Record) error {
	k := kbin.Reader{Src: r.Key[2:]}
	e.g = s.Group(k.String())
	if e.g == nil {
		return nil
	}
	e.what = fmt.Sprintf("a record of kind %d of a consumer group", e.kind)
	if e.kind == kindMember || e.kind == kindCurrent {
		e.member = k.String()
	}
	if r.Value == nil {
		return nil
	}
	v := kbin.Reader{Src: r.Value}
	if version := v.Int16(); version != 0 {
		return fmt.Errorf("%s: version %d", e.what, version)
	}
	e.consumer = &consumerRecord{}
	switch e.kind {
	case kindEpoch:
		e.consumer.epoch = v.Int32()
	case kindMember:
		m := &groupMemberRecord{}
		if instance := v.CompactNullableString(); instance != nil {
			m.instance = *instance
		}
		v.CompactNullableString()                  // rack
		v.CompactString()                          // client id
		v.CompactString()                          // host
		for n := v.CompactArrayLen(); n > 0; n-- { // topics
			v.CompactString()
		}
		v.CompactNullableString() // regular expression
		v.Int32()                 // rebalance timeout
		v.CompactNullableString() // assignor
		m.classic = v.Uvarint() > 0
		e.consumer.member = m
	case kindCurrent:
		c := &currentAssignment{epoch: v.Int32()}
		v.Int32() // the previous epoch
		c.state = v.Int8()
		c.assigned = e.g.readParts(&v)
		c.revoking = e.g.readParts(&v)
		e.consumer.epoch, e.consumer.current = c.epoch, c
	default:
		return nil
	}
	if !v.Ok() {
		return fmt.Errorf("%s: it is too short", e.what)
	}
	return nil
}

// readParts reads partitions that are grouped by topic id.
func (g *Group) readParts(v *kbin.Reader) []*Partition {
	var out []*Partition
	for n := v.CompactArrayLen(); n > 0 && v.Ok(); n-- {
		topic := g.w.TopicOf(v.Uuid())
		for k := v.CompactArrayLen(); k > 0 && v.Ok(); k-- {
			out = g.AppendPartition(out, topic, v.Int32())
		}
		for t := v.Uvarint(); t > 0 && v.Ok(); t-- {
			v.Uvarint()
			v.Span(int(v.Uvarint()))
		}
	}
	return out
}

// AppendPartition appends a partition, by its name, to a list. It fails the run if the group does
// not consume the partition.
func (g *Group) AppendPartition(to []*Partition, topic string, index int32) []*Partition {
	for _, p := range g.Partitions {
		if p.Topic == topic && p.Index == index {
			return append(to, p)
		}
	}
	g.w.Fail("%s: %s-%d is assigned, to which nobody subscribes", g.Name, topic, index)
	return to
}

// TopicOf finds the name of a topic by its id.
func (w *Model) TopicOf(id [16]byte) string {
	if name := w.TopicNames[id]; name != "" {
		return name
	}
	for _, n := range w.Nodes {
		if n.Up() && n.Process.Core != nil {
			if t := n.Image().TopicsByID.At(id); t != nil {
				w.TopicNames[id] = t.Name
				return t.Name
			}
		}
	}
	return fmt.Sprintf("a topic with id %x", id)
}

// PartitionsOf returns the partitions of an assignment by the classic protocol.
func (g *Group) PartitionsOf(assignment []byte) (out []*Partition) {
	var a kmsg.ConsumerMemberAssignment
	if len(assignment) == 0 || a.ReadFrom(assignment) != nil {
		return nil
	}
	for _, t := range a.Topics {
		for _, p := range t.Partitions {
			out = g.AppendPartition(out, t.Topic, p)
		}
	}
	return out
}

// PartitionNames returns the sorted names of partitions, to compare sets of them.
func PartitionNames(parts []*Partition) string {
	names := make([]string, len(parts))
	for i, p := range parts {
		names[i] = p.String()
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

// written notes that the log has an assignment of a member, which the member may be told.
func (n *consumerState) written(member string, r *consumerRecord) {
	k := toldEpoch{member, r.epoch}
	if n.told[k] == nil {
		n.told[k] = map[string]bool{}
	}
	n.told[k][PartitionNames(r.current.assigned)] = true
}

// toldClassic reports whether the log has this assignment for a classic-protocol member of a consumer group.
func (n *consumerState) toldClassic(member string, generation int32, assignment []byte) bool {
	return n.told[toldEpoch{member, generation}][PartitionNames(n.g.PartitionsOf(assignment))]
}

// has reports whether the batch contains a record of the given group and kind that is not a tombstone.
func (b *groupBatch) has(g *Group, kind uint8) bool {
	return slices.ContainsFunc(b.entries, func(e groupEntry) bool { return e.g == g && e.kind == kind && !e.tombstone() })
}

// applyConsumer checks a record of a consumer group against those before it.
func (g *Group) applyConsumer(at int64, b *groupBatch, e *groupEntry, hasGaps bool) {
	n, w := g.consumer, g.w
	switch {
	case e.kind == kindEpoch && e.consumer == nil:
		if len(n.members) > 0 && !hasGaps {
			w.Fail("%s: the group ends at offset %d, and has members", g.Name, at)
		}
		n.end()
		// A classic record of generation 0 only says when the last consumer left.
		continues := func(o groupEntry) bool { return o.g == g && o.group != nil && o.group.Generation > 0 }
		if slices.ContainsFunc(b.entries, continues) {
			w.Counts["groups downgraded"]++
		} else {
			g.Generation, g.generations = 0, map[int32]*generation{}
		}
	case e.kind == kindEpoch:
		if before := max(n.epoch, g.Generation); e.consumer.epoch < before && !hasGaps {
			w.Fail("%s: epoch %d is written at offset %d, after %d", g.Name, e.consumer.epoch, at, before)
		}
		n.epoch = e.consumer.epoch
		w.Counts["epochs of consumer groups"]++
	case e.kind == kindMember && e.consumer == nil:
		if why := n.mayRemove(e.member, b); why != "" && !hasGaps {
			w.Fail("%s: the member %s is removed at offset %d: %s", g.Name, e.member, at, why)
		}
		delete(n.members, e.member)
		n.unassign(e.member)
	case e.kind == kindMember:
		if e.consumer.member.since = b.at; b.by == nil {
			e.consumer.member.since = w.Clock.Now()
		}
		if old := n.members[e.member]; old != nil {
			e.consumer.member.since, e.consumer.member.revoking = old.since, old.revoking
		}
		n.members[e.member] = e.consumer.member
	case e.kind == kindCurrent && e.consumer == nil:
		n.unassign(e.member)
	case e.kind == kindCurrent:
		n.assign(at, e.member, e.consumer.current, hasGaps)
	}
}

// unassign removes the assignment of a member.
func (n *consumerState) unassign(member string) {
	delete(n.current, member)
	for p, owner := range n.owners {
		if owner == member {
			delete(n.owners, p)
		}
	}
}

// assign checks a new assignment of a member: its epoch does not go back and is not above that of
// the group, and no other member has its partitions.
func (n *consumerState) assign(at int64, member string, c *currentAssignment, hasGaps bool) {
	w, g, old := n.g.w, n.g, n.current[member]
	switch {
	case hasGaps:
	case n.epoch > 0 && c.epoch > n.epoch:
		w.Fail("%s: %s is in epoch %d at offset %d, and the group in %d", g.Name, member, c.epoch, at, n.epoch)
	case old != nil && c.epoch < old.epoch && c.epoch != -2 && old.epoch != -2:
		w.Fail("%s: the epoch of %s goes back from %d to %d at offset %d", g.Name, member, old.epoch, c.epoch, at)
	}
	c.since = map[*Partition]int32{}
	if m := n.members[member]; m != nil {
		if m.revoking = (time.Time{}); len(c.revoking) > 0 {
			m.revoking = w.Clock.Now()
		}
	}
	n.unassign(member)
	for _, p := range slices.Concat(c.assigned, c.revoking) {
		if owner := n.owners[p]; owner != "" && !hasGaps {
			w.Fail("%s: %s is given to %s at offset %d, and %s has it", g.Name, p, member, at, owner)
		}
		n.owners[p] = member
	}
	for _, p := range slices.Concat(c.assigned, c.revoking) {
		if c.since[p] = c.epoch; old != nil {
			if since, ok := old.since[p]; ok {
				c.since[p] = since
			}
		}
	}
	n.current[member] = c
	w.Log("%s: %s is in epoch %d state %d with %s, gives back %s", g.Name, member, c.epoch, c.state, PartitionNames(c.assigned), PartitionNames(c.revoking))
	w.Counts["steps of members of consumer groups"]++
}

// mayRemove returns why a member must not be removed by a batch, or "". A member may be removed if it has left, was
// replaced, or its session has ended.
func (n *consumerState) mayRemove(member string, b *groupBatch) (why string) {
	w, m := n.g.w, n.members[member]
	if m != nil && m.instance != "" {
		for _, e := range b.entries {
			if e.g == n.g && e.kind == kindMember && e.consumer != nil && e.consumer.member.instance == m.instance {
				w.Counts["static members replaced"]++
				n.g.replace(member, e.member, b)
				return ""
			}
		}
	}
	if m == nil || n.leaving[member] || m.classic || b.has(n.g, kindClassic) {
		return ""
	}
	silent := w.Clock.Now().Sub(m.since)
	if t, ok := n.lastRequest[member]; ok {
		// If another coordinator accepted the last request, that coordinator may already have lost its leadership. The
		// coordinator that removes the member does not know of the request.
		if silent = w.Clock.Now().Sub(t.at); t.by != b.by {
			w.Counts["members expired that another coordinator had heard of"]++
			return ""
		}
	}
	if silent >= w.certainPart(w.Rules.Session) || !m.revoking.IsZero() && w.Clock.Now().Sub(m.revoking) >= w.certainPart(w.Rules.Rebalance/2) {
		w.Counts["members of consumer groups expired"]++
		return ""
	}
	return fmt.Sprintf("it has been silent for %v, and its session is %v", silent, w.Rules.Session)
}

// mayCommit returns why a member's commit is invalid at its position in the log, or "".
func (n *consumerState) mayCommit(o *OffsetOp) (why string) {
	m, c := n.members[o.Member], n.current[o.Member]
	switch {
	case m == nil:
		return "it is no member"
	case c == nil || o.generation == c.epoch:
		return ""
	case o.generation > c.epoch:
		return fmt.Sprintf("it is in epoch %d", c.epoch)
	}
	if since, ok := c.since[o.part]; !ok || o.generation < since {
		return fmt.Sprintf("it is in epoch %d and has the partition since %d (%v)", c.epoch, since, ok)
	}
	n.g.w.Counts["commits of an earlier epoch accepted"]++
	return ""
}

// checkOwners checks that no partition has two owners. It is called when the log is known
// completely again.
func (n *consumerState) checkOwners() {
	owners := map[*Partition]string{}
	for _, p := range n.g.Partitions {
		for _, id := range sortedKeys(n.current) {
			c := n.current[id]
			if !slices.Contains(c.assigned, p) && !slices.Contains(c.revoking, p) {
				continue
			}
			if other := owners[p]; other != "" {
				n.g.w.Fail("%s: both %s and %s own %s", n.g.Name, other, id, p)
			}
			owners[p] = id
		}
	}
}

// settled returns whether every member has its final assignment and knows it, and every partition
// has one owner. If not it says why.
func (n *consumerState) settled() (why string, ok bool) {
	g, owners := n.g, 0
	if len(n.members) != len(g.Members) {
		return fmt.Sprintf("the group has %d members, of %d", len(n.members), len(g.Members)), false
	}
	for _, m := range g.Members {
		s := m.State()
		c := n.current[s.ID]
		if c == nil || !s.Positioned || s.Generation != c.epoch || c.epoch != n.epoch || c.state != 0 {
			return fmt.Sprintf("%s is not in epoch %d, or has not all that it is to have (%v)", s.Name, n.epoch, c), false
		}
		if PartitionNames(s.Owned) != PartitionNames(c.assigned) {
			return fmt.Sprintf("%s owns %s, and has been given %s", s.Name, PartitionNames(s.Owned), PartitionNames(c.assigned)), false
		}
		owners += len(s.Owned)
	}
	if owners != len(g.Partitions) {
		return fmt.Sprintf("%d partitions have owners, of %d", owners, len(g.Partitions)), false
	}
	return "", true
}

// ConsumerMembers is like ClassicMembers for a group that uses the consumer protocol. Its members must
// have reached their target assignments.
func (g *Group) ConsumerMembers(count int) (states []MemberState, ok bool) {
	owners := 0
	for _, m := range g.Members {
		s := m.State()
		c := g.consumer.current[s.ID]
		if c == nil || !s.Positioned || s.Generation != c.epoch || c.epoch != g.consumer.epoch ||
			c.state != 0 || PartitionNames(s.Owned) != PartitionNames(c.assigned) {
			continue
		}
		owners += len(s.Owned)
		states = append(states, s)
	}
	return states, len(states) == count && len(g.consumer.members) == count && owners == len(g.Partitions)
}

// isMember returns whether the log says that id is a member.
func (g *Group) isMember(id string) bool {
	if g.consumer.members[id] != nil {
		return true
	}
	gen := g.generations[g.Generation]
	return g.consumer.epoch == 0 && gen != nil && slices.Contains(gen.members, id)
}

// NoteOwned notes that a member was told to use partitions, and checks that no other member still
// uses them.
func (g *Group) NoteOwned(member string, parts []*Partition) {
	for _, p := range parts {
		if g.consumer.epoch > 0 {
			if c := g.consumer.current[member]; c == nil || !slices.Contains(c.assigned, p) {
				g.w.Counts["assignments told by a former coordinator"]++
				continue
			}
		}
		if other := g.holders[p]; other != "" && other != member && g.isMember(other) && !g.hasNotRejoined(other) {
			g.w.Fail("%s: %s is told to use %s, which %s uses and has not given back", g.Name, member, p, other)
		}
		g.holders[p] = member
	}
}

// NoteReleased notes that a member says, or is about to say, that it has these partitions and no
// others.
func (g *Group) NoteReleased(member string, keeps []*Partition) {
	for _, p := range g.Partitions {
		if g.holders[p] == member && !slices.Contains(keeps, p) {
			delete(g.holders, p)
		}
	}
}

// NoteLeaving notes that a member is about to leave.
func (g *Group) NoteLeaving(member string) {
	g.consumer.leaving[member] = true
	g.NoteReleased(member, nil)
}

// CheckHeartbeat checks that the log has the answer that a member gets.
func (g *Group) CheckHeartbeat(member string, r *kmsg.ConsumerGroupHeartbeatResponse, assigned []*Partition) {
	n, w := g.consumer, g.w
	writ := n.told[toldEpoch{member, r.MemberEpoch}]
	switch {
	case r.MemberEpoch == -1:
		if n.members[member] != nil {
			w.Fail("%s: %s is told that it has left, and is a member in the log", g.Name, member)
		}
		return
	case writ == nil:
		w.Fail("%s: %s is told of epoch %d, which is not in the log", g.Name, member, r.MemberEpoch)
	case r.Assignment != nil && !writ[PartitionNames(assigned)]:
		w.Fail("%s: %s is told in epoch %d that it has %s, which is not in the log", g.Name, member, r.MemberEpoch, PartitionNames(assigned))
	}
	w.Counts["consumer heartbeats answered"]++
}
