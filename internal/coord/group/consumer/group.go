package consumer

import (
	"maps"
	"slices"
)

// Group is a consumer group. It is not safe for concurrent use.
type Group struct {
	ID string

	// The state that is in the log.
	epoch       int32
	hash        int64 // of the topics to which members subscribe, as they were when the epoch began
	written     bool  // the log has a record of the epoch
	targetEpoch int32
	targetTime  int64 // when the target was computed, ms since 1970
	members     map[string]*Member
	target      map[string]Assignment // by member id
	current     map[string]*Current   // by member id
	resolved    map[string]*Resolved  // by regular expression

	// The rest is derived from the state above.
	ids     []string             // of the members, sorted
	rows    []row                // in the order of ids
	statics map[string]string    // member ids by group.instance.id
	owners  map[Partition]string // the members that have a partition, or have not given it up yet
	bytes   int                  // size of the members' subscriptions
	names   int                  // size of the members' ids, racks and client ids, and of matched topics
	shares  int                  // memory of targets and current assignments
	planned int                  // the value of shares once the members have reached the last complete target
	classic int                  // number of classic members

	matched map[string]match // by regular expression

	topicsVersion uint64 // the Topics.Version with which subscriptions were last compared
	needsEpoch    bool   // members or subscriptions have changed, or records may be missing in the log: there must be a new epoch
}

// row has a member's entries of the group's maps. Each join reads the entries of all members, and lookups by id would
// take most of its time.
type row struct {
	member    *Member
	target    Assignment
	hasTarget bool
	assigned  Assignment // the member's Current.Assigned
}

// updateRow copies a member's entries into its row. It does nothing for an id without a member.
func (g *Group) updateRow(id string) {
	if at, ok := slices.BinarySearch(g.ids, id); ok {
		target, hasTarget := g.target[id]
		g.rows[at] = row{g.members[id], target, hasTarget, g.Current(id).Assigned}
	}
}

// Member is a member's description of itself. It is immutable.
type Member struct {
	ID                   string
	Instance, Rack       *string
	ClientID, ClientHost string
	Topics               []string // sorted
	Regex                string   // a regular expression for further topics, or empty
	RebalanceTimeout     int32    // ms; -1: not known
	Assignor             *string  // nil: no preference
	// Classic is set for a member that uses the classic protocol, and nil for a member that uses the consumer protocol.
	Classic *Classic
}

// Classic has the fields that only a member of the classic protocol sends.
type Classic struct {
	SessionTimeout int32 // ms
	Protocols      []Protocol
}

// Protocol is an assignment protocol that a classic member supports, with the member's metadata for
// it.
type Protocol struct {
	Name     string
	Metadata []byte
}

// MemberState is the progress of a member towards its target.
type MemberState int8

// States of a member. The numbers are those in the log.
const (
	// Stable: the member has its target.
	Stable MemberState = iota
	// Unrevoked: the member must give up partitions.
	Unrevoked
	// Unreleased: other members must give up partitions that this one will get.
	Unreleased
)

// Current is a member's current assignment. It is immutable.
type Current struct {
	// Epoch is the member epoch. Previous is the one before, which the member still sends if it did
	// not get the answer with Epoch.
	Epoch, Previous int32
	State           MemberState
	// Assigned has the partitions that the member may use. Since has the epoch in which it got each
	// of them, and is nil if the epochs are not known.
	Assigned Assignment
	Since    []int32
	// Revoking has the partitions that the member must give up. RevokingSince is like Since for them.
	Revoking      Assignment
	RevokingSince []int32
}

// Resolved has the topics that a regular expression matches. It is immutable.
type Resolved struct {
	Topics  []string // sorted
	Version int64    // the Topics.Version for which they were determined
	Time    int64    // when they were determined, ms since 1970
}

// Epochs in the heartbeats of members that leave.
const (
	leaves            = -1
	leavesTemporarily = -2 // a static member that will return
)

// justJoined is the current assignment of a new member.
var justJoined = &Current{Epoch: 0, Previous: -1}

// New returns an empty group.
func New(id string) *Group {
	return &Group{ID: id, epoch: 1, members: map[string]*Member{}, target: map[string]Assignment{}, current: map[string]*Current{},
		resolved: map[string]*Resolved{}, statics: map[string]string{}, owners: map[Partition]string{},
		matched: map[string]match{}}
}

// Size returns the number of members.
func (g *Group) Size() int { return len(g.members) }

// Written reports whether the log has anything of the group.
func (g *Group) Written() bool { return g.written || len(g.members) > 0 }

// Bytes returns about how much memory the members' subscriptions, names and assignments take. A
// target counts as reached, so that the later steps of a rebalance need no further memory.
func (g *Group) Bytes() int { return g.bytes + g.names + max(g.shares, g.planned) }

// plannedBytes returns the memory of the members' targets and assignments once these are equal.
func plannedBytes(rows []row) (n int) {
	for i := range rows {
		n += (targetBytes + ownedBytes) * len(rows[i].target)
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
	return g.Bytes()-u.bytes > budget && (g.Size() >= u.members || g.planned > u.planned)
}

// Shrink releases the memory that the group's maps and lists keep for deleted entries.
func (g *Group) Shrink() {
	g.members, g.target, g.current = Shrunk(g.members), Shrunk(g.target), Shrunk(g.current)
	g.resolved, g.matched = Shrunk(g.resolved), Shrunk(g.matched)
	g.statics, g.owners = Shrunk(g.statics), Shrunk(g.owners)
	g.ids, g.rows = slices.Clone(g.ids), slices.Clone(g.rows)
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

// Members returns the ids of the members, sorted. The caller must not change the slice.
func (g *Group) Members() []string { return g.ids }

// Member returns a member, nil if there is none with this id.
func (g *Group) Member(id string) *Member { return g.members[id] }

// Current returns a member's current assignment, nil if there is no member with this id.
func (g *Group) Current(id string) *Current {
	if g.members[id] == nil {
		return nil
	}
	if c := g.current[id]; c != nil {
		return c
	}
	return justJoined
}

// setMember sets a member, or removes it if m is nil.
func (g *Group) setMember(id string, m *Member) {
	if old := g.members[id]; old != nil {
		g.bytes -= old.size()
		g.names -= old.nameBytes()
		if old.Classic != nil {
			g.classic--
		}
		if old.Instance != nil && g.statics[*old.Instance] == id {
			delete(g.statics, *old.Instance)
		}
	}
	at, known := slices.BinarySearch(g.ids, id)
	if m == nil {
		if known {
			g.ids, g.rows = slices.Delete(g.ids, at, at+1), slices.Delete(g.rows, at, at+1)
		}
		delete(g.members, id)
		return
	}
	if !known {
		g.ids, g.rows = slices.Insert(g.ids, at, id), slices.Insert(g.rows, at, row{})
	}
	g.members[id] = m
	g.updateRow(id)
	g.bytes += m.size()
	g.names += m.nameBytes()
	if m.Classic != nil {
		g.classic++
	}
	if m.Instance != nil {
		g.statics[*m.Instance] = id
	}
}

// setTarget sets a member's target, or removes it if known is false.
func (g *Group) setTarget(id string, a Assignment, known bool) {
	g.shares -= targetBytes * len(g.target[id])
	if known {
		g.shares += targetBytes * len(a)
		g.target[id] = a
	} else {
		delete(g.target, id)
	}
	g.updateRow(id)
}

// setCurrent sets a member's current assignment, or removes it if c is nil.
func (g *Group) setCurrent(id string, c *Current) {
	defer g.updateRow(id)
	if old := g.current[id]; old != nil {
		for _, list := range []Assignment{old.Assigned, old.Revoking} {
			g.shares -= ownedBytes * len(list)
			for _, p := range list {
				if g.owners[p] == id {
					delete(g.owners, p)
				}
			}
		}
	}
	if c == nil {
		delete(g.current, id)
		if len(g.owners) == 0 {
			g.owners = map[Partition]string{} // A map keeps the memory of deleted entries.
		}
		return
	}
	g.current[id] = c
	for _, list := range []Assignment{c.Assigned, c.Revoking} {
		g.shares += ownedBytes * len(list)
		for _, p := range list {
			g.owners[p] = id
		}
	}
}

// setResolved sets the topics that a regular expression matches, or removes them if r is nil.
func (g *Group) setResolved(expression string, r *Resolved) {
	if old := g.resolved[expression]; old != nil {
		g.names -= topicBytes * len(old.Topics)
	}
	if r == nil {
		delete(g.resolved, expression)
		delete(g.matched, expression)
		return
	}
	g.resolved[expression] = r
	g.names += topicBytes * len(r.Topics)
}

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

// same reports whether both are equal.
func (m *Member) same(o *Member) bool {
	if (m.Classic == nil) != (o.Classic == nil) {
		return false
	}
	if m.Classic != nil && (m.Classic.SessionTimeout != o.Classic.SessionTimeout || !slices.EqualFunc(m.Classic.Protocols, o.Classic.Protocols,
		func(a, b Protocol) bool { return a.Name == b.Name && string(a.Metadata) == string(b.Metadata) })) {
		return false
	}
	return m.ID == o.ID && equalOptional(m.Instance, o.Instance) && equalOptional(m.Rack, o.Rack) &&
		m.ClientID == o.ClientID && m.ClientHost == o.ClientHost &&
		m.sameSubscription(o) && m.RebalanceTimeout == o.RebalanceTimeout && equalOptional(m.Assignor, o.Assignor)
}

func equalOptional(a, b *string) bool { return a == b || a != nil && b != nil && *a == *b }

func (m *Member) sameSubscription(o *Member) bool {
	return slices.Equal(m.Topics, o.Topics) && m.Regex == o.Regex
}

// held returns the partitions that no other member can get: those that the member may use, and those that it has yet to
// revoke.
func (c *Current) held() Assignment {
	if len(c.Revoking) == 0 {
		return c.Assigned
	}
	return NewAssignment(slices.Concat(c.Assigned, c.Revoking))
}

// reconciled reports whether the member has reached the target of an epoch.
func (c *Current) reconciled(targetEpoch int32) bool {
	return c.State == Stable && c.Epoch == targetEpoch
}

// State returns Kafka's name for the state of the group.
func (g *Group) State() string {
	switch {
	case len(g.members) == 0:
		return "Empty"
	case g.epoch > g.targetEpoch:
		return "Assigning"
	}
	for _, id := range g.ids {
		if !g.Current(id).reconciled(g.targetEpoch) {
			return "Reconciling"
		}
	}
	return "Stable"
}

// topicsOf returns the topics to which a member subscribes by name or by its regular expression,
// sorted.
func (g *Group) topicsOf(m *Member) []string {
	r := g.resolved[m.Regex]
	if m.Regex == "" || r == nil || len(r.Topics) == 0 {
		return m.Topics
	}
	if len(m.Topics) == 0 {
		return r.Topics
	}
	all := slices.Concat(m.Topics, r.Topics)
	slices.Sort(all)
	return slices.Compact(all)
}

// Subscriptions returns a function that reports whether a member subscribes to a topic now.
func (g *Group) Subscriptions() func(topic string) bool {
	all := g.subscribed()
	return func(topic string) bool {
		_, found := slices.BinarySearch(all, topic)
		return found
	}
}

// subscribesAsPrevious reports whether the member of a row has the same subscription as that of the
// row before. In most groups all members have the same.
func subscribesAsPrevious(rows []row, i int) bool {
	return i > 0 && rows[i].member.sameSubscription(rows[i-1].member)
}

// subscribed returns all topics to which members subscribe, sorted.
func (g *Group) subscribed() []string {
	all := map[string]bool{}
	for i := range g.rows {
		if subscribesAsPrevious(g.rows, i) {
			continue
		}
		for _, t := range g.topicsOf(g.rows[i].member) {
			all[t] = true
		}
	}
	return slices.Sorted(maps.Keys(all))
}

// expressionsOf returns the set of the members' regular expressions.
func expressionsOf(rows []row) map[string]bool {
	used := map[string]bool{}
	for i := range rows {
		if expression := rows[i].member.Regex; expression != "" {
			used[expression] = true
		}
	}
	return used
}

// Needed returns a set that has those of the topics whose offsets a member needs. It matches regular expressions
// itself: they may have been resolved with old metadata, or the log may lack the batch with their topics. It compiles
// one expression at a time, because no limit counts that memory.
func (g *Group) Needed(topics []string) map[string]bool {
	needed := map[string]bool{}
	for _, t := range g.subscribed() {
		needed[t] = true
	}
	others := slices.DeleteFunc(slices.Clone(topics), func(t string) bool { return needed[t] })
	if len(others) == 0 {
		return needed
	}
	for expression := range expressionsOf(g.rows) {
		re, err := CompileRegex(expression)
		for _, t := range others {
			needed[t] = needed[t] || err != nil || re.MatchString(t) // An earlier release accepted more expressions.
		}
	}
	return needed
}
