// Package share tracks the delivery state of one partition's records for share groups (KIP-932). It
// does no I/O, reads no clock and takes no mutex.
//
// State is replicated, and changes only through the operations of committed Raft commands. A Queue
// is the leader's view of one group. It adds acquisition locks, redelivery delays, and the delivery
// schedule of the jobs (records) that wait for their due time or key.
//
// A record is dead if it was rejected or has reached the delivery limit, and is not in the
// dead-letter topic yet. Each line below has a state, an event, and the next state:
//
//	available  fetched                           locked
//	locked     accepted, or a gap                done
//	locked     released, expired, session ended  available with count + 1, or dead at the limit
//	locked     rejected                          dead
//	dead       dead letter written               done
//
// In a group without a dead-letter topic, records are done instead of dead. Chronik's own workers may keep them
// available instead (Acquisition.Keeps).
//
// The package also uses these terms:
//   - A mark gives a range of offsets a status and a delivery count. To settle records is to commit their marks.
//   - A stamp is the fencing token of a group coordinator's operation.
//   - A hold is the leader's unreplicated reason not to deliver an available record, such as a member's lock.
//   - A run, or range, is a sequence of adjacent offsets with the same state.
//   - A via identifies a member's share session and the node that the member is connected to.
//   - A handover is the message in which a former leader passes its locks and delays to the next leader. Without it,
//     the next leader withholds records that may still be locked or delayed, for a time called the failover wait.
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
	// ErrNotDue: the leader has taken the record back after a CheckDue (THROTTLING_QUOTA_EXCEEDED).
	ErrNotDue = errors.New("the record's last attempt is not due yet, because the partition has a new leader")
	// ErrMalformed: acknowledgements break the protocol's rules (INVALID_REQUEST).
	ErrMalformed = errors.New("the acknowledgements are not valid")
	// ErrFull: the partition takes no further group (POLICY_VIOLATION).
	ErrFull = errors.New("the partition has too many share groups: delete those that are not used")
	// ErrSuperseded: a later operation of the coordinator was applied first
	// (COORDINATOR_NOT_AVAILABLE).
	ErrSuperseded = errors.New("a later change of the share group has superseded this one")
)

const (
	// MaxGroups bounds the groups of a partition. New ones are also refused at twice maxBytes.
	MaxGroups = 10_000
	// MaxID bounds the bytes of a group's id, which each of its operations carries.
	MaxID = 255
	// A group with maxRanges ranges receives only its oldest records. Only leaders enforce this.
	// Replicas accept any number of ranges within maxBytes.
	maxRanges = 200_000
	// maxBytes bounds the state of a partition, see Queue.recordBudget. State.Check compares it
	// with groupBytes and rangeBytes, so replicas of all releases must agree on these three.
	maxBytes = 16 << 20
	// maxDeleted is how many deleted groups are remembered, so that late calls do not revive them.
	maxDeleted = 64
	// groupBytes and rangeBytes estimate the memory of a group and of a range. They are upper
	// bounds for the encoded sizes.
	groupBytes, rangeBytes = 160, 24
)

// Status is the delivery status of a record. It only ever changes to a higher value.
type Status uint8

// A record that is Exhausted (it has reached the delivery limit) or Rejected is dead: it waits to
// be dead-lettered.
const (
	Available Status = iota
	Exhausted
	Rejected
	Done
)

// Dead reports whether a record waits to be written to the dead-letter topic.
func (s Status) Dead() bool { return s == Exhausted || s == Rejected }

// RecordState is the replicated state of a record.
type RecordState struct {
	Status Status
	Count  int16 // deliveries that have ended; 0 once the record is done
}

// Mark assigns a RecordState to the offsets in [First, End).
type Mark struct {
	First, End int64
	RecordState
}

// Stamp is a fencing token. It orders the operations of a group's coordinators, which may arrive
// late or twice.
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

// These are the kinds of operations. The partition's leader issues Settle, and the group
// coordinator issues the others.
const (
	Settle Kind = iota + 1 // changes the states of records
	Create                 // initializes a group at the offset Start, unless it exists
	Reset                  // reinitializes a group at the offset Start
	Delete                 // removes a group
)

// Op is an operation on a group. Applying it twice is the same as applying it once.
type Op struct {
	Kind  Kind
	Group string
	// Stamp is assigned by the coordinator. A Settle carries the stamp of the operation that
	// initialized the group, so that marks from before a Reset have no effect after it. A Settle
	// without a stamp updates State.orphanedDead.
	Stamp Stamp
	Start int64
	Marks []Mark
}

// Size returns an upper bound for the encoded size in bytes.
func (op *Op) Size() int { return groupBytes + len(op.Group) + rangeBytes*len(op.Marks) }

type group struct {
	begun, last Stamp // the stamps of the initializing operation, and of the coordinator's latest one
	start       int64 // the first offset that is not done
	states      ranges[RecordState]
	dead        ranges[RecordState] // an index of the dead records in states
}

// State has all share groups of a partition. The zero State has none.
type State struct {
	groups  map[string]*group
	deleted []Op // the last operations of the kind Delete, oldest first
	// orphanedDead has, by group, the records that were dead when the group was reset or deleted.
	// They stay until they are dead-lettered.
	orphanedDead map[string]ranges[RecordState]
	bytes        int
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

// Check returns the reason why an operation of the coordinator is rejected. It returns nil if the
// operation can be applied, or has been already.
func (s *State) Check(op *Op) error {
	g := s.groups[op.Group]
	later := func(o Stamp) bool { return o != op.Stamp && !op.Stamp.follows(o) }
	switch {
	case g != nil && later(g.last), slices.ContainsFunc(s.deleted, func(d Op) bool { return d.Group == op.Group && later(d.Stamp) }):
		return ErrSuperseded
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
		s.updateOrphanedDead(op.Group, op.Marks)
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

// merge combines two record states, and keeps the higher status and delivery count.
func (f RecordState) merge(o RecordState) RecordState {
	if f.Status == Done || o.Status == Done {
		return RecordState{Status: Done}
	}
	return RecordState{max(f.Status, o.Status), max(f.Count, o.Count)}
}

func groupSize(id string, states ranges[RecordState]) int {
	return groupBytes + len(id) + rangeBytes*states.runs
}

// put replaces a group, or removes it if g is nil.
func (s *State) put(id string, g *group) {
	if old := s.groups[id]; old != nil {
		s.bytes -= groupSize(id, old.states)
		delete(s.groups, id)
		s.updateOrphanedDead(id, deadMarks(old.dead, math.MaxInt64))
	}
	if g == nil {
		return
	}
	if s.groups == nil {
		s.groups = map[string]*group{}
	}
	s.groups[id] = g
	s.bytes += groupSize(id, g.states)
}

func (s *State) remember(deletion Op) {
	s.deleted = append(s.deleted, deletion)
	if s.bytes += deletion.Size(); len(s.deleted) > maxDeleted {
		s.bytes -= s.deleted[0].Size()
		s.deleted = slices.Delete(s.deleted, 0, 1)
	}
}

// update applies f to the record states in [first, end), and advances the start offset past the
// records that are done.
func (s *State) update(g *group, first, end int64, f func(RecordState) RecordState) {
	before := g.states.runs
	for r := range g.states.pieces(max(first, g.start), end) {
		recordState := f(r.v)
		if recordState == r.v {
			continue
		}
		g.states.set(r.first, r.end, recordState)
		if recordState.Status.Dead() {
			g.dead.set(r.first, r.end, recordState)
		} else if r.v.Status.Dead() {
			g.dead.set(r.first, r.end, RecordState{})
		}
	}
	if recordState, next := g.states.at(g.start); recordState.Status == Done {
		g.states.set(g.start, next, RecordState{})
		g.start = next
	}
	s.bytes += rangeBytes * (g.states.runs - before)
}

// Trim marks the records below a new log start offset as done. Dead records are still
// dead-lettered.
func (s *State) Trim(logStart int64) {
	for _, g := range s.groups {
		s.update(g, 0, logStart, func(f RecordState) RecordState {
			if f.Status.Dead() {
				return f
			}
			return RecordState{Status: Done}
		})
	}
}

// Cut discards the state at and above a new log end offset, because other records will get these
// offsets.
func (s *State) Cut(end int64) {
	for _, g := range s.groups {
		s.update(g, end, math.MaxInt64, func(RecordState) RecordState { return RecordState{} })
		g.start = min(g.start, end)
	}
	for id := range s.orphanedDead {
		s.updateOrphanedDead(id, []Mark{{end, math.MaxInt64, RecordState{Status: Done}}})
	}
}

// Skip is Cut for a log that ends at end, and continues at next. The offsets between them count as done.
func (s *State) Skip(end, next int64) {
	s.Cut(end)
	for _, g := range s.groups {
		s.update(g, end, next, func(RecordState) RecordState { return RecordState{Status: Done} })
	}
}

// Progress is a group's start offset and lag in a partition.
type Progress struct {
	Start int64 // the first offset in the log that is not done
	Lag   int64 // offsets that are neither done nor dead (KIP-1226)
}

// Progress returns a group's progress in a log with the given start and end offsets, or ErrNoState.
func (s *State) Progress(id string, logStart, end int64) (Progress, error) {
	g := s.groups[id]
	if g == nil {
		return Progress{}, ErrNoState
	}
	p := Progress{Start: max(g.start, logStart)}
	p.Lag = max(end-p.Start, 0)
	for r := range g.states.all() {
		if r.v.Status != Available {
			p.Lag -= max(r.end-max(r.first, p.Start), 0)
		}
	}
	return p, nil
}
