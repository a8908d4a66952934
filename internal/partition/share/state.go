// Package share keeps track of which records of one partition the share groups have dealt with
// (KIP-932). It does no I/O, reads no clock and takes no lock.
//
// State is replicated, and changes only by the operations of committed commands. A Queue is the
// leader's view of one group: it adds the locks, the delays of retries, and the agenda of jobs that
// wait for their time or key.
//
//	available  fetched                           locked
//	locked     accepted, or a gap                done
//	locked     released, expired, session ended  available with count + 1, or dead at the limit
//	locked     rejected                          dead
//	dead       dead letter written               done
//
// In a group without dead letters, records are done instead of dead.
package share

import (
	"errors"
	"maps"
	"math"
	"slices"
)

// Errors of requests. Kafka's error codes are in parentheses.
var (
	// ErrNoState: the coordinator has not created the group here (UNKNOWN_TOPIC_OR_PARTITION).
	ErrNoState = errors.New("the share group has no state in this partition")
	// ErrNotLocked: the member may not acknowledge the record (INVALID_RECORD_STATE).
	ErrNotLocked = errors.New("the member does not hold the record: it was acknowledged already, or its lock has ended")
	// ErrMalformed: acknowledgements break the protocol's rules (INVALID_REQUEST).
	ErrMalformed = errors.New("the acknowledgements are not valid")
	// ErrFull: the partition takes no further group (POLICY_VIOLATION).
	ErrFull = errors.New("the partition has too many share groups: delete those that are not used")
	// ErrOvertaken: a later operation of the coordinator came first (COORDINATOR_NOT_AVAILABLE).
	ErrOvertaken = errors.New("a later change of the share group has overtaken this one")
)

const (
	// MaxGroups bounds the groups of a partition. New ones are also refused at twice maxBytes.
	MaxGroups = 10_000
	// MaxID bounds the bytes of a group's id, which each of its operations carries.
	MaxID = 255
	// At maxRanges a group gets only its oldest records. Only leaders look at it, and replicas take
	// any number of ranges within maxBytes.
	maxRanges = 200_000
	// maxBytes bounds the state of a partition, see Queue.ration. State.Check compares it with
	// groupBytes and rangeBytes, so replicas of all releases must agree on these three.
	maxBytes = 16 << 20
	// maxDeleted is how many deleted groups are remembered, so that late calls do not revive them.
	maxDeleted = 64
	// groupBytes and rangeBytes are about the sizes in memory, and above those when encoded.
	groupBytes, rangeBytes = 160, 24
)

// Status says what has become of a record. It only rises.
type Status uint8

// A record that is Exhausted or Rejected is dead, and waits for its dead letter.
const (
	Available Status = iota
	Exhausted
	Rejected
	Done
)

// Dead reports whether a record waits for its dead letter.
func (s Status) Dead() bool { return s == Exhausted || s == Rejected }

// Fate is the replicated state of a record.
type Fate struct {
	Status Status
	Count  int16 // deliveries that have ended; 0 once the record is done
}

// Mark gives a fate to the offsets from First to below End.
type Mark struct {
	First, End int64
	Fate
}

// Stamp orders the operations of a group's coordinators, which may arrive late or twice.
type Stamp struct {
	Log      uint64 // the Raft group of the coordinator's partition
	Term     uint64 // in that Raft group
	Sequence uint64 // within the term
}

// follows reports whether s is later than o. Stamps of different logs have no order.
func (s Stamp) follows(o Stamp) bool {
	return s.Log != o.Log || s.Term > o.Term || s.Term == o.Term && s.Sequence > o.Sequence
}

// Kind is a kind of operation.
type Kind uint8

// The kinds of operations. Settle is the leader's, and the others are the coordinator's.
const (
	Settle Kind = iota + 1 // changes the fates of records
	Create                 // begins a group at Start, unless it exists
	Reset                  // begins a group anew at Start
	Delete                 // removes a group
)

// Op is an operation on a group. Applying it twice is the same as applying it once.
type Op struct {
	Kind  Kind
	Group string
	// Stamp is the coordinator's. With Settle it is that of the group's beginning, so that marks
	// from before a Reset have no effect after it. A Settle without a stamp is about State.owed.
	Stamp Stamp
	Start int64
	Marks []Mark
}

// Size returns an upper bound for the encoded size in bytes.
func (op *Op) Size() int { return groupBytes + len(op.Group) + rangeBytes*len(op.Marks) }

type group struct {
	begun, last Stamp // of the operation that set start, and of the coordinator's last one
	start       int64 // the first offset that is not done
	fates       ranges[Fate]
	dead        ranges[Fate] // those of fates that are dead, so that nobody has to search for them
}

// State has all share groups of a partition. The zero State has none.
type State struct {
	groups  map[string]*group
	deleted []Op // the last operations of the kind Delete, oldest first
	// owed has, by group, the records that were dead when it was reset or deleted, until their dead
	// letters are written.
	owed  map[string]ranges[Fate]
	bytes int
	// held is the total of the bytes that the queues need for their locks and delays. It is not
	// replicated, and nil until there is a queue.
	held *int64
}

// Bytes returns about how much memory the state takes, 0 if there has never been a group.
func (s *State) Bytes() int { return s.bytes }

// Groups returns the ids of the groups, sorted.
func (s *State) Groups() []string { return slices.Sorted(maps.Keys(s.groups)) }

// Empty reports whether the partition has no group.
func (s *State) Empty() bool { return len(s.groups) == 0 }

// Full reports whether the partition takes no further group.
func (s *State) Full() bool { return len(s.groups) >= MaxGroups || s.bytes >= 2*maxBytes }

// Check returns why an operation of the coordinator has no effect, or nil if it has or has had one.
func (s *State) Check(op *Op) error {
	g := s.groups[op.Group]
	later := func(o Stamp) bool { return o != op.Stamp && !op.Stamp.follows(o) }
	switch {
	case g != nil && later(g.last), slices.ContainsFunc(s.deleted, func(d Op) bool { return d.Group == op.Group && later(d.Stamp) }):
		return ErrOvertaken
	case g == nil && op.Kind != Delete && s.Full():
		return ErrFull
	}
	return nil
}

// Apply carries out an operation.
func (s *State) Apply(op *Op) {
	g := s.groups[op.Group]
	switch {
	case op.Kind == Settle && op.Stamp == Stamp{}:
		s.owe(op.Group, op.Marks)
	case op.Kind == Settle:
		if g != nil && g.begun == op.Stamp {
			for _, m := range op.Marks {
				s.update(g, m.First, m.End, m.merge)
			}
		}
	case s.Check(op) != nil, g != nil && g.last == op.Stamp:
	case op.Kind == Create && g != nil:
		g.last = op.Stamp
	case op.Kind == Delete:
		s.put(op.Group, nil)
		s.remember(Op{Kind: Delete, Group: op.Group, Stamp: op.Stamp})
	default:
		s.put(op.Group, &group{begun: op.Stamp, last: op.Stamp, start: op.Start})
	}
}

// merge returns the later of two fates.
func (f Fate) merge(o Fate) Fate {
	if f.Status == Done || o.Status == Done {
		return Fate{Status: Done}
	}
	return Fate{max(f.Status, o.Status), max(f.Count, o.Count)}
}

func groupSize(id string, fates ranges[Fate]) int {
	return groupBytes + len(id) + rangeBytes*fates.runs
}

// put replaces a group, or removes it if g is nil.
func (s *State) put(id string, g *group) {
	if old := s.groups[id]; old != nil {
		s.bytes -= groupSize(id, old.fates)
		delete(s.groups, id)
		s.owe(id, deadMarks(old.dead, math.MaxInt64))
	}
	if g == nil {
		return
	}
	if s.groups == nil {
		s.groups = map[string]*group{}
	}
	s.groups[id] = g
	s.bytes += groupSize(id, g.fates)
}

func (s *State) remember(deletion Op) {
	s.deleted = append(s.deleted, deletion)
	if s.bytes += deletion.Size(); len(s.deleted) > maxDeleted {
		s.bytes -= s.deleted[0].Size()
		s.deleted = slices.Delete(s.deleted, 0, 1)
	}
}

// update changes fates, and moves the start past the records that are done.
func (s *State) update(g *group, first, end int64, f func(Fate) Fate) {
	before := g.fates.runs
	for r := range g.fates.pieces(max(first, g.start), end) {
		fate := f(r.v)
		if fate == r.v {
			continue
		}
		g.fates.set(r.first, r.end, fate)
		if fate.Status.Dead() {
			g.dead.set(r.first, r.end, fate)
		} else if r.v.Status.Dead() {
			g.dead.set(r.first, r.end, Fate{})
		}
	}
	if fate, next := g.fates.at(g.start); fate.Status == Done {
		g.fates.set(g.start, next, Fate{})
		g.start = next
	}
	s.bytes += rangeBytes * (g.fates.runs - before)
}

// Trim gives up the records below a new log start. Dead ones still get their dead letters.
func (s *State) Trim(logStart int64) {
	for _, g := range s.groups {
		s.update(g, 0, logStart, func(f Fate) Fate {
			if f.Status.Dead() {
				return f
			}
			return Fate{Status: Done}
		})
	}
}

// Cut forgets the offsets from a new end of the log on, which other records will get.
func (s *State) Cut(end int64) {
	for _, g := range s.groups {
		s.update(g, end, math.MaxInt64, func(Fate) Fate { return Fate{} })
		g.start = min(g.start, end)
	}
	for id := range s.owed {
		s.owe(id, []Mark{{end, math.MaxInt64, Fate{Status: Done}}})
	}
}

// Progress says how far a group has come in a partition.
type Progress struct {
	Start int64 // the first offset in the log that is not done
	Lag   int64 // offsets that are neither done nor dead (KIP-1226)
}

// Progress returns that of a group in a log with the given offsets, or ErrNoState.
func (s *State) Progress(id string, logStart, end int64) (Progress, error) {
	g := s.groups[id]
	if g == nil {
		return Progress{}, ErrNoState
	}
	p := Progress{Start: max(g.start, logStart)}
	p.Lag = max(end-p.Start, 0)
	for r := range g.fates.all() {
		if r.v.Status != Available {
			p.Lag -= max(r.end-max(r.first, p.Start), 0)
		}
	}
	return p, nil
}
