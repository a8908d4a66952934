package share

import "math"

const (
	// takenBytes is what a record may cost between its lock and its commit: a hold and a range.
	takenBytes = 56 + rangeBytes
	// delayBytes is what a delay costs: its place in the heap, and a run of Queue.barred.
	delayBytes = 32 + rangeBytes
)

// Limit is a bound that keeps records from a group's members. Nodes send its number to each other.
type Limit uint8

// The limits.
const (
	NoLimit       Limit = iota
	LockLimit           // the members hold Settings.MaxLocks records
	RangeLimit          // the group has maxRanges, and gets only its oldest records
	MemoryLimit         // the partition has maxBytes, and the group has used up its ration
	LettersLimit        // RangeLimit or MemoryLimit, and the oldest record waits for its dead letter
	GroupLimit          // the group has no state in the partition, and State.Full keeps it out
	SessionLimit        // the node has refused a session to a member
	AgendaLimit         // the agenda is full, and jobs behind it may be late
	DecodingLimit       // the agenda ends at a batch that can't be decoded
	FailoverLimit       // an ordered group waits out the locks of a leader that has failed
)

var limitNames = [...]string{
	LockLimit: "locks", RangeLimit: "retries", MemoryLimit: "memory", LettersLimit: "letters",
	GroupLimit: "groups", SessionLimit: "sessions", AgendaLimit: "waiting", DecodingLimit: "decoding",
	FailoverLimit: "failover",
}

// String returns the name that users see. It is empty for NoLimit, and for limits of later releases.
func (l Limit) String() string {
	if int(l) >= len(limitNames) {
		return ""
	}
	return limitNames[l]
}

// Limit returns GroupLimit if the partition has no room for the group. The other limits apply only
// to members that fetch, so a Queue reports them.
func (s *State) Limit(id string) Limit {
	if s.groups[id] == nil && s.Full() {
		return GroupLimit
	}
	return NoLimit
}

// Limit returns the bound that keeps available records below end from being delivered.
func (q *Queue) Limit(end int64) Limit {
	_, available := q.next(0, end)
	_, beyond := q.next(q.window(end), end)
	oldest, _ := q.group.fates.at(q.group.start)
	_, inDoubt := q.available(0, min(q.doubt.Below, end))
	switch {
	case inDoubt && q.Settings.Ordered:
		return FailoverLimit
	case q.agenda != nil && q.agendaLimit(end) != NoLimit:
		return q.agendaLimit(end)
	case !available:
		return NoLimit
	case beyond && oldest.Status.Dead():
		return LettersLimit
	case beyond && q.size() >= maxRanges:
		return RangeLimit
	case beyond, q.taken >= q.ration():
		return MemoryLimit
	case q.locks >= q.Settings.MaxLocks:
		return LockLimit
	}
	return NoLimit
}

// Risk names the cause for which retention will soon remove unfinished records of a group.
type Risk string

// The risks.
const (
	NoRisk    Risk = ""
	SizeRisk  Risk = "size"  // retention.bytes
	AgeRisk   Risk = "age"   // retention.ms, or the longer time for which the group keeps records
	DelayRisk Risk = "delay" // the group's delivery delay is longer than that
)

// ration returns how many records the group may have taken, and how many ranges it may have before
// it gets only its oldest records. Acks can give each record a range of its own, and are never
// refused. So a partition is full once that would make its state exceed maxBytes.
func (q *Queue) ration() int64 {
	if int64(q.state.bytes)+*q.total < maxBytes {
		return math.MaxInt32
	}
	return max(16, maxBytes/2/takenBytes/int64(max(len(q.state.groups), 1)))
}

// room returns how many more records may be locked.
func (q *Queue) room() int64 { return min(q.Settings.MaxLocks-q.locks, q.ration()-q.taken) }

// size returns how many ranges the group has, in the state or in the leader's memory.
func (q *Queue) size() int64 { return int64(max(q.group.fates.runs, q.holds.runs+len(q.delays))) }

// window returns end, or a lower offset if the state must not grow.
func (q *Queue) window(end int64) int64 {
	if q.agenda != nil {
		return end // See agendaRoom.
	}
	start := q.group.start
	if q.size() > q.ration() {
		end = start + min(end-start, q.ration())
	}
	if q.size() >= maxRanges {
		end = start + min(end-start, q.Settings.MaxLocks)
	}
	return end
}
