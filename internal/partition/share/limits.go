package share

import "math"

const (
	// takenBytes is the memory that a record may need from its acquisition until its
	// acknowledgement is committed: a hold and a range.
	takenBytes = 56 + rangeBytes
	// delayBytes is the memory of a redelivery delay: its heap entry, and a run of Queue.blocked.
	delayBytes = 32 + rangeBytes
)

// Limit identifies the limit that currently restricts deliveries to a group. Its numeric values are
// part of the protocol between nodes.
type Limit uint8

// The limits.
const (
	NoLimit         Limit = iota
	LockLimit             // the members hold Settings.MaxLocks records
	RangeLimit            // the group has maxRanges, and gets only its oldest records
	MemoryLimit           // the partition or the node has no memory for retries, and the group has used up its budget
	DeadLetterLimit       // RangeLimit or MemoryLimit, and the oldest record waits to be dead-lettered
	GroupLimit            // the group has no state in the partition, and State.Full keeps it out
	SessionLimit          // the node has refused a session to a member
	ScheduleLimit         // the delivery schedule is full, so later jobs may be late
	DecodingLimit         // the delivery schedule ends at a batch that can't be decoded
	FailoverLimit         // an ordered group waits for the locks of a failed leader to expire
)

var limitNames = [...]string{
	LockLimit: "locks", RangeLimit: "retries", MemoryLimit: "memory", DeadLetterLimit: "letters",
	GroupLimit: "groups", SessionLimit: "sessions", ScheduleLimit: "waiting", DecodingLimit: "decoding",
	FailoverLimit: "failover",
}

// String returns the name that users see. It is empty for NoLimit, and for limits of later releases.
func (l Limit) String() string {
	if int(l) >= len(limitNames) {
		return ""
	}
	return limitNames[l]
}

// Limit returns GroupLimit if the group has no state here and the partition accepts no more groups.
// The other limits apply only to members that fetch, so a Queue reports them.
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
	oldest, _ := q.group.states.at(q.group.start)
	_, mayBeLocked := q.available(0, min(q.unknownLocks.Below, end))
	switch {
	case mayBeLocked && q.Settings.Ordered:
		return FailoverLimit
	case q.schedule != nil && q.scheduleLimit(end) != NoLimit:
		return q.scheduleLimit(end)
	case !available:
		return NoLimit
	case beyond && oldest.Status.Dead():
		return DeadLetterLimit
	case beyond && q.size() >= maxRanges:
		return RangeLimit
	case beyond, q.taken >= q.recordBudget():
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
	DelayRisk Risk = "delay" // the group's delivery delay is longer than the retention time
)

// recordBudget returns how many records the group may have in flight, and how many ranges it may
// have before it receives only its oldest records. Acks are never rejected for lack of memory, and
// can give each record its own range. So the budget applies as soon as that worst case would make
// the partition's state exceed maxBytes.
func (q *Queue) recordBudget() int64 {
	budget := int64(math.MaxInt32)
	if q.strainsNode() {
		budget = fewRanges
	}

	if int64(q.state.bytes)+*q.total < maxBytes {
		return budget
	}
	return min(budget, max(16, maxBytes/2/takenBytes/int64(max(len(q.state.groups), 1))))
}

// fewRanges is how many ranges a group may have in a partition, even if the node's memory for retries is full.
const fewRanges = 1000

// strainsNode reports whether the node's memory for retries is full, and this queue has many of them.
func (q *Queue) strainsNode() bool {
	return q.Budget != nil && q.size() > fewRanges && q.Budget.retries.Load() > q.Budget.RetryBytes
}

// chargeRetries sets the number of ranges for which the queue is charged to the node's Budget.
func (q *Queue) chargeRetries(ranges int64) {
	if q.Budget == nil {
		return
	}

	bytes := ranges * (rangeBytes + delayBytes)
	q.Budget.retries.Add(bytes - q.retryBytes)
	q.retryBytes = bytes
}

// lockCapacity returns how many more records may be locked.
func (q *Queue) lockCapacity() int64 {
	return min(q.Settings.MaxLocks-q.locks, q.recordBudget()-q.taken)
}

// size returns how many ranges the group has, in the state or in the leader's memory.
func (q *Queue) size() int64 { return int64(max(q.group.states.runs, q.holds.runs+len(q.delays))) }

// window returns the offset below which records may be delivered. That is end, or a lower offset if
// the state must not grow.
func (q *Queue) window(end int64) int64 {
	if q.schedule != nil {
		return end // See scheduleCapacity.
	}
	start := q.group.start
	if q.size() > q.recordBudget() {
		end = start + min(end-start, q.recordBudget())
	}
	if q.size() >= maxRanges {
		end = start + min(end-start, q.Settings.MaxLocks)
	}
	return end
}
