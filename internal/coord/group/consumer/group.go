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
	classic int                  // number of classic members

	subscriptionBytes int // size of the members' subscriptions
	nameBytes         int // size of the members' ids, racks and client ids, and of matched topics
	assignmentBytes   int // memory of targets and current assignments
	planned           int // the value of assignmentBytes once the members have reached the last complete target

	matched map[string]match // by regular expression

	// topicsVersion is the Topics.Version with which subscriptions were last compared.
	topicsVersion uint64
	// needsEpoch says that a new epoch must begin, because members or subscriptions have changed, or because the log
	// may lack records.
	needsEpoch bool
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

// Resolved has the topics that a regular expression matches. It is immutable.
type Resolved struct {
	Topics  []string // sorted
	Version int64    // the Topics.Version for which they were determined
	Time    int64    // when they were determined, ms since 1970
}

// Epochs in the heartbeats of members that leave.
const (
	leaveEpoch       = -1
	staticLeaveEpoch = -2 // a static member that will return
)

// New returns an empty group.
func New(id string) *Group {
	return &Group{
		ID:       id,
		epoch:    1,
		members:  map[string]*Member{},
		target:   map[string]Assignment{},
		current:  map[string]*Current{},
		resolved: map[string]*Resolved{},
		statics:  map[string]string{},
		owners:   map[Partition]string{},
		matched:  map[string]match{},
	}
}

// Size returns the number of members.
func (g *Group) Size() int { return len(g.members) }

// Written reports whether the log has records of the group.
func (g *Group) Written() bool { return g.written || len(g.members) > 0 }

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
		g.subscriptionBytes -= old.size()
		g.nameBytes -= old.nameBytes()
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
			g.ids = slices.Delete(g.ids, at, at+1)
			g.rows = slices.Delete(g.rows, at, at+1)
		}
		delete(g.members, id)
		return
	}

	if !known {
		g.ids = slices.Insert(g.ids, at, id)
		g.rows = slices.Insert(g.rows, at, row{})
	}
	g.members[id] = m
	g.updateRow(id)

	g.subscriptionBytes += m.size()
	g.nameBytes += m.nameBytes()
	if m.Classic != nil {
		g.classic++
	}
	if m.Instance != nil {
		g.statics[*m.Instance] = id
	}
}

// setTarget sets a member's target, or removes it if known is false.
func (g *Group) setTarget(id string, a Assignment, known bool) {
	g.assignmentBytes -= targetBytes * len(g.target[id])
	if known {
		g.assignmentBytes += targetBytes * len(a)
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
			g.assignmentBytes -= ownedBytes * len(list)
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
		g.assignmentBytes += ownedBytes * len(list)
		for _, p := range list {
			g.owners[p] = id
		}
	}
}

// setResolved sets the topics that a regular expression matches, or removes them if r is nil.
func (g *Group) setResolved(expression string, r *Resolved) {
	if old := g.resolved[expression]; old != nil {
		g.nameBytes -= topicBytes * len(old.Topics)
	}
	if r == nil {
		delete(g.resolved, expression)
		delete(g.matched, expression)
		return
	}

	g.resolved[expression] = r
	g.nameBytes += topicBytes * len(r.Topics)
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

// Needed returns a set that says for each of the topics whether a member needs its offsets. It matches regular expressions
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
			// An earlier release accepted more expressions. One that does not compile here counts as matching everything.
			needed[t] = needed[t] || err != nil || re.MatchString(t)
		}
	}
	return needed
}
