package checks

import (
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/chronik-go/chronik/internal/coord/group"
)

// Group is the model of a group, from its members and from its records in __consumer_offsets.
type Group struct {
	w          *Model
	Name       string
	Partitions []*Partition // of the topics that its members subscribe to
	Members    []Member
	// The group's state in the log.
	Generation  int32
	generations map[int32]*generation
	statics     map[string]string        // member ids by instance id, in the last record of the classic group
	replaced    map[string]*replacement  // static members that were replaced, by member id
	toldOf      map[string]int32         // the last generation that each member was told
	syncedIn    map[string]int32         // the last generation in which each member was told its assignment
	formedAt    time.Time                // when Generation was first seen in the log
	state       map[*Partition]*OffsetOp // the last commit of each partition, or its removal
	consumer    *consumerState           // the group's state under the consumer protocol
	removals    []*Removal               // requests to remove offsets, oldest first
	removed     map[*Partition]int       // version of the last removal of each partition's offset
	// holders are the members that may use each partition, according to their assignments and their
	// answers since.
	holders map[*Partition]string
	// Memberless is true for a group that never has members.
	Memberless bool
	// ops are all commits and fetches of offsets, oldest first. tick is a logical clock, which
	// orders their beginnings and ends.
	ops  []*OffsetOp
	tick int64
}

// Member is a member of a group, as it sees itself.
type Member interface {
	State() MemberState
	// CommitAgain has the member commit a partition's offset again even if it has consumed nothing
	// since.
	CommitAgain(p *Partition)
}

// MemberState is a member's own view of its group membership.
type MemberState struct {
	Name, ID   string
	Generation int32
	Positioned bool // it has its assignment in that generation, and has fetched its committed offsets
	Owned      []*Partition
}

// OffsetOp is a commit, a fetch or a removal of the offset of one partition, as its client knows
// it.
type OffsetOp struct {
	ID         int
	part       *Partition
	read       bool
	Offset     int64
	generation int32  // of the member that commits
	Member     string // the committing member; empty if the client is not a member
	removal    bool
	stamp      int64     // timestamp of a commit, by the clock of its coordinator
	begun      time.Time // in simulated time
	call, back int64     // the logical times (Group.tick) of the request and the response
	unknown    bool      // there is no answer, or the answer leaves the outcome open
	Refused    bool
	// Late is true if the member does not wait for the answer any more. The commit may be written
	// after later ones, or after the member has fetched offsets again.
	Late bool
	seen int // for a fetch, the id of the commit that it returned, or 0
	// The following fields locate a commit in the log.
	at      int64 // offset, -1 if it is not there
	applied bool
	version int // number of the commits of the partition up to this one
}

// NewGroup adds a group whose members subscribe to the topics of these partitions.
func (w *Model) NewGroup(name string, parts []*Partition) *Group {
	g := &Group{w: w, Name: name, Partitions: parts, generations: map[int32]*generation{}, state: map[*Partition]*OffsetOp{},
		removed: map[*Partition]int{}, holders: map[*Partition]string{}, replaced: map[string]*replacement{}, toldOf: map[string]int32{},
		syncedIn: map[string]int32{}}
	g.consumer = newConsumerState(g)
	w.GroupLogs.Groups = append(w.GroupLogs.Groups, g)
	return g
}

// BeginOp adds an operation, whose outcome is unknown until EndOp is called.
func (g *Group) BeginOp(part *Partition, offset int64, generation int32, read bool) *OffsetOp {
	g.tick++
	o := &OffsetOp{
		ID: len(g.ops) + 1, part: part, Offset: offset, generation: generation, read: read, call: g.tick, back: math.MaxInt64, unknown: true, at: -1,
		begun: g.w.Clock.Now(),
	}
	if read {
		o.version = g.versions(part)
	}
	g.ops = append(g.ops, o)
	return o
}

// EndOp notes that there is an answer to an operation, whose outcome is known.
func (g *Group) EndOp(o *OffsetOp) {
	g.tick++
	o.back, o.unknown = g.tick, false
}

// versions returns how many commits of a partition are in the known part of the log.
func (g *Group) versions(part *Partition) int {
	if o := g.state[part]; o != nil {
		return o.version
	}
	return 0
}

// opNamed finds a commit by its metadata, which is its id.
func (g *Group) opNamed(metadata string) *OffsetOp {
	n, err := strconv.Atoi(metadata)
	if err != nil || n < 1 || n > len(g.ops) || g.ops[n-1].read || g.ops[n-1].removal {
		return nil
	}
	return g.ops[n-1]
}

// CheckCommitted checks that a commit which a coordinator has acknowledged is in the log.
func (g *Group) CheckCommitted(o *OffsetOp) {
	if o.at < 0 {
		g.w.Fail("%s: commit %d of %s is acknowledged and not in the log", g.Name, o.ID, o.part)
	}
	g.w.Counts["offsets committed"]++
}

// CheckRefused checks that a commit which was certainly refused is not in the log.
func (g *Group) CheckRefused(o *OffsetOp) {
	o.Refused = true
	if o.at >= 0 {
		g.w.Fail("%s: commit %d of %s was refused and is in the log at %d", g.Name, o.ID, o.part, o.at)
	}
}

// CheckFetched checks an offset that was fetched. Its commit must be in the log, and not be older
// than the last one that was in the log when the request was sent.
func (g *Group) CheckFetched(o *OffsetOp, offset int64, metadata string) {
	if offset < 0 {
		if o.version > 0 && g.removed[o.part] < o.version {
			g.w.Fail("%s: no offset of %s is found, after %d commits", g.Name, o.part, o.version)
		}
		return
	}
	c := g.opNamed(metadata)
	switch {
	case c == nil || c.part != o.part || c.Offset != offset:
		g.w.Fail("%s: a member is told that the offset of %s is %d (%q), which no member has committed", g.Name, o.part, offset, metadata)
		return
	case c.at < 0:
		g.w.Fail("%s: commit %d of %s is found before it is in the log", g.Name, c.ID, o.part)
	case c.applied && c.version < o.version:
		g.w.Fail("%s: commit %d of %s is found, the %dth, after there were %d", g.Name, c.ID, o.part, c.version, o.version)
	}
	o.seen, o.Offset = c.ID, offset
	g.w.Counts["offsets fetched"]++
}

// historyTime bounds the search for an order of the operations on one partition's offset.
const historyTime = 5 * time.Second

// checkHistory checks that the operations on each partition's offset are linearizable, each as a
// register, from the answers to clients alone. The contents of the log are not used.
func (g *Group) checkHistory() {
	w := g.w
	m := porcupine.Model{
		Init: func() any { return 0 },
		Step: func(state, input, _ any) (bool, any) {
			o := input.(*OffsetOp)
			if o.read {
				return o.seen == state.(int), state
			}
			if o.removal {
				return true, 0
			}
			return true, o.ID
		},
	}
	for _, p := range g.Partitions {
		var ops []porcupine.Operation
		for _, o := range g.ops {
			// A fetch without an answer says nothing, and a commit that was refused had no effect.
			if o.part == p && !o.Refused && !(o.read && o.unknown) {
				ops = append(ops, porcupine.Operation{Input: o, Call: o.call, Output: o, Return: o.back})
			}
		}
		w.Counts["operations on group offsets"] += len(ops)
		switch porcupine.CheckOperationsTimeout(m, ops, historyTime) {
		case porcupine.Illegal:
			w.Fail("%s: the commits of %s have no order that explains what was fetched", g.Name, p)
			return
		case porcupine.Unknown:
			w.Counts["histories too long to check"]++
		}
	}
}

// Settled returns whether the group is stable, and why not: all members are in one generation,
// every partition has one owner, and everything that was acknowledged is consumed and committed.
func (g *Group) Settled() (why string, ok bool) {
	if g.Memberless {
		return "", true
	}
	if g.consumer.epoch > 0 {
		if why, ok := g.consumer.settled(); !ok {
			return why, false
		}
		return g.consumed()
	}
	gen := g.generations[g.Generation]
	if gen == nil {
		return "there is no generation", false
	}
	owners := 0
	for _, m := range g.Members {
		s := m.State()
		if !s.Positioned || s.Generation != g.Generation {
			return "a member is not in generation " + strconv.Itoa(int(g.Generation)), false
		}
		owners += len(s.Owned)
	}
	if owners != len(g.Partitions) || len(gen.members) != len(g.Members) {
		return strconv.Itoa(owners) + " partitions have owners, of " + strconv.Itoa(len(g.Partitions)), false
	}
	return g.consumed()
}

// ClassicMembers returns the members of a classic group that know the current generation. It also
// reports whether they make up the whole generation and have the expected number.
func (g *Group) ClassicMembers(count int) (states []MemberState, ok bool) {
	gen := g.generations[g.Generation]
	if gen == nil || len(gen.members) != count {
		return nil, false
	}
	for _, m := range g.Members {
		if s := m.State(); s.Positioned && s.Generation == g.Generation && slices.Contains(gen.members, s.ID) {
			states = append(states, s)
		}
	}
	return states, len(states) == count
}

// Forgotten returns whether the group has no committed offsets.
func (g *Group) Forgotten() bool {
	return !slices.ContainsFunc(g.Partitions, func(p *Partition) bool { o := g.state[p]; return o != nil && !o.removal })
}

// consumed returns whether everything that was acknowledged is consumed and committed.
func (g *Group) consumed() (why string, ok bool) {
	for _, p := range g.Partitions {
		if o := g.state[p]; p.AckedEnd > 0 && (o == nil || o.Offset < p.AckedEnd) {
			at := int64(-1)
			if o != nil {
				at = o.Offset
			}
			return p.String() + " is committed up to " + strconv.FormatInt(at, 10) + " of " + strconv.FormatInt(p.AckedEnd, 10), false
		}
	}
	return "", true
}

// SumCommitted returns the sum of all committed offsets, as a measure of progress.
func (l *GroupLogs) SumCommitted() (sum int64) {
	for _, g := range l.Groups {
		for _, p := range g.Partitions {
			if o := g.state[p]; o != nil && !g.Memberless {
				sum += o.Offset
			}
		}
	}
	return sum
}

// CheckGroups checks the answers that members have seen, and the final contents of every replica of
// __consumer_offsets.
func (w *Model) CheckGroups() {
	for _, g := range w.GroupLogs.Groups {
		if w.Failed == nil {
			g.checkHistory()
		}
	}
	t := w.IntactNode().Image().Topics.At(group.Topic)
	if t == nil {
		return
	}
	for _, p := range t.Partitions {
		for _, r := range p.Replicas {
			if n := w.Nodes[r.Node-1]; w.Failed == nil && !n.Unrecoverable && !w.wasRemoved(p, r) {
				if v, _ := n.Process.Core.Partitions().Lookup(t.Name, p.Index); len(v.Damage()) == 0 {
					w.GroupLogs.partition(p.Index).checkReplica(v)
				}
			}
		}
	}
}
