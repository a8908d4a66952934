package share

import (
	"cmp"
	"math"
	"time"
)

// Settings are the group configs that a partition's leader enforces.
type Settings struct {
	LockDuration  time.Duration
	DeliveryLimit int16
	MaxLocks      int64
	// Delay is the redelivery delay after a record's first delivery. It doubles with each further
	// delivery.
	Delay     time.Duration
	Committed bool // records of open and aborted transactions are not delivered
	Rules
}

const (
	// maxExcess bounds the records that are locked beyond a limit in order to complete a batch.
	maxExcess = 5_000
)

// hold is the reason why the leader does not deliver a record that is available in the State.
type hold struct {
	why      reason
	relocked bool          // with locked: Relock created it, so only its own session can acknowledge it
	portable bool          // with locked: it was renewed without a session, so its member can acknowledge it to the next leader
	backoff  bool          // with locked and settling: its member has sent BackOff
	keeps    bool          // with locked: see Acquisition.Keeps; with settling: its last attempt has failed, and is not counted
	via      int64         // with locked: see Acquisition.Via
	member   string        // with reading and locked
	until    time.Duration // with locked
}

type reason uint8

const (
	reading  reason = iota + 1 // a fetch is about to lock the record, so other fetches read elsewhere
	locked                     // a member has acquired it
	settling                   // its new state is being committed (KAFKA-19476)
	skipping                   // like settling, for offsets without records, which need no memory per offset
)

// Queue is the leader's view of one group in a partition. Its methods accumulate state changes as
// marks. The leader collects them with Changes, commits them, and then calls Applied. Times come
// from any monotonic clock.
type Queue struct {
	Settings Settings // changed by Configure
	Budget   *Budget  // must be set before the settings have Rules
	state    *State
	id       string
	group    *group
	marks    []Mark
	holds    ranges[hold] // few, because the locks are bounded
	delays   delays
	// blocked has the offsets that can't be delivered: those that are held or delayed, and those
	// that are known to be finished or dead. Adjacent runs merge, so next skips any number of them
	// in one step.
	blocked    ranges[bool]
	locks      int64  // the number of records held as reading or locked
	taken      int64  // the number of records held as locked or settling
	total      *int64 // points to State.held
	retryBytes int64  // the queue's part of Budget.retries

	// The records in [lockedEnd, fetchableEnd) were fetchable at the last Reserve, and this queue has never locked them.
	lockedEnd, fetchableEnd int64

	unknownLocks UnknownLocks      // zero once the failover wait has ended
	schedule     *deliverySchedule // nil without Rules
	wall         int64             // the time of the last Advance
}

// NewQueue returns a queue without locks, or ErrNoState.
func NewQueue(s *State, id string) (*Queue, error) {
	if s.groups[id] == nil {
		return nil, ErrNoState
	}
	s.held = cmp.Or(s.held, new(int64))
	return &Queue{state: s, id: id, group: s.groups[id], total: s.held}, nil
}

// Valid reports whether the group has been neither reset nor deleted since NewQueue.
func (q *Queue) Valid() bool { return q.state.groups[q.id] == q.group }

// Locks returns how many records are locked, or about to be.
func (q *Queue) Locks() int64 { return q.locks }

// next returns the first range of deliverable records in [from, end). They all have the same
// delivery count.
func (q *Queue) next(from, end int64) (m Mark, ok bool) {
	from = max(from, q.unknownLocks.Below)
	if q.schedule != nil {
		return q.nextJob(from, end)
	}
	return q.available(from, end)
}

// available is like next, but ignores UnknownLocks and the delivery schedule.
func (q *Queue) available(from, end int64) (m Mark, ok bool) {
	for from = max(from, q.group.start); from < end; {
		isBlocked, blockedEnd := q.blocked.at(from)
		if isBlocked {
			from = blockedEnd
			continue
		}
		recordState, stateEnd := q.group.states.at(from)
		if recordState.Status == Available {
			return Mark{from, min(stateEnd, blockedEnd, end), recordState}, true
		}
		q.blocked.set(from, stateEnd, true) // Such a record never becomes Available again.
	}
	return m, false
}

// setHold sets the hold of the offsets in [first, end), and blocks them. The zero hold removes a
// hold, but leaves the offsets blocked.
func (q *Queue) setHold(first, end int64, h hold) {
	for r := range q.holds.pieces(first, end) {
		q.count(r.v.why, r.first-r.end)
		if r.v.why == 0 {
			q.blocked.set(r.first, r.end, true)
		}
	}
	q.count(h.why, end-first)
	q.holds.set(first, end, h)
}

// count adds n records that are held for a reason to the counters.
func (q *Queue) count(why reason, n int64) {
	if why == reading || why == locked {
		q.locks += n
	}
	if why == locked || why == settling {
		q.taken += n
		*q.total += n * takenBytes
	}
}

// free removes the holds of records, and makes them deliverable again.
func (q *Queue) free(first, end int64) {
	q.setHold(first, end, hold{})
	q.blocked.set(first, end, false)
}

// Close forgets the locks and delays of a queue that is not used any more.
func (q *Queue) Close() {
	q.chargeRetries(0)
	if q.schedule != nil {
		q.Budget.used.Add(-q.schedule.charged)
	}
	*q.total -= q.taken*takenBytes + int64(len(q.delays))*delayBytes
	*q = Queue{Settings: q.Settings, state: q.state, id: q.id, group: q.group, total: new(int64)}
}

// Ready returns how many records below end could be locked, and counts no further than most.
func (q *Queue) Ready(end, most int64) (n int64) {
	most, end = max(min(most, q.lockCapacity()), 0), q.window(end)
	for from := int64(0); n < most; {
		m, ok := q.next(from, end)
		if !ok {
			break
		}
		n, from = n+m.End-m.First, m.End
	}
	return min(n, most)
}

// Blocks reports whether the member's own locks may prevent further deliveries to it, and how long
// its fetch may wait in that case. The wait grows with the age of its latest lock. In an ordered
// group any lock counts, because the key's next job may arrive at any time.
func (q *Queue) Blocks(member string, now time.Duration) (wait time.Duration, ok bool) {
	var until time.Duration
	for r := range q.holds.all() {
		if r.v.why == locked && r.v.member == member {
			until = max(until, r.v.until)
		}
	}
	wait = now - (until - q.Settings.LockDuration)
	if q.Waiting().Key > 0 {
		wait /= 4 // The wait adds latency to every job of a key.
	}
	return wait, until > 0 && (q.lockCapacity() <= 0 || q.Settings.Ordered)
}

// Acquisition counts the records that one fetch of a member locks, possibly in several partitions.
type Acquisition struct {
	Member string
	// Via identifies the member's share session and its node. Behind a single endpoint, a member
	// may reconnect through another node before the first node notices that the connection has
	// closed.
	Via int64
	// Most is the limit for Taken, the number of records locked so far. Unless Exact is set, it may
	// be exceeded to complete a batch (KIP-1206). Lock tightens Most and Exact when it locks a
	// record that has failed often.
	Most  int64
	Exact bool
	Taken int64
	// Keeps means that a record's last attempt is not counted if it fails. The record is then delivered again and again.
	Keeps bool
}

// maxDeliverySize returns how many records a delivery may have if one of them has this delivery
// count. The size shrinks from half the delivery limit on, so that a poison message does not
// exhaust its neighbours' attempts.
func (q *Queue) maxDeliverySize(count int16) int64 {
	limit := q.Settings.DeliveryLimit
	if count < (limit+1)/2 {
		return math.MaxInt64
	}
	return 1 << min(3*max(limit-1-count, 0), 9)
}

// Reserve chooses where a fetch reads next, between from and end, and keeps other fetches away from
// these records until Unreserve. ok is false if there is nothing to take.
func (q *Queue) Reserve(t *Acquisition, from, end int64) (m Mark, ok bool) {
	q.fetchableEnd = end
	m, ok = q.next(from, q.window(end))
	n := min(m.End-m.First, min(t.Most, q.maxDeliverySize(m.Count))-t.Taken, q.lockCapacity())
	if !ok || n <= 0 {
		return m, false
	}
	m.End = m.First + n
	q.setHold(m.First, m.End, hold{why: reading, member: t.Member})
	return m, true
}

// Unreserve undoes Reserve.
func (q *Queue) Unreserve(m Mark) { q.free(m.First, m.End) }

// Lock locks available records of the batch with the offsets in [first, end). It appends them to
// got, with the counts of this delivery.
func (q *Queue) Lock(t *Acquisition, first, end int64, now time.Duration, got []Mark) []Mark {
	most := min(t.Most, t.Taken+q.lockCapacity())
	if t.Taken >= most {
		return got
	}
	if !t.Exact {
		most = min(most+maxExcess, t.Taken+q.recordBudget()-q.taken)
	}
	end = q.window(end)
	for m, ok := q.next(first, end); ok; m, ok = q.next(m.End, end) {
		if m.Count >= q.Settings.DeliveryLimit && !t.Keeps { // The limit was lowered.
			q.settle(Mark{m.First, m.End, RecordState{Exhausted, m.Count}})
			continue
		}
		deliverySize := q.maxDeliverySize(m.Count)
		if most = min(most, deliverySize); t.Taken >= most {
			break
		}
		if deliverySize < math.MaxInt64 {
			t.Most, t.Exact = min(t.Most, deliverySize), true
		}
		m.End, m.Count = min(m.End, m.First+most-t.Taken), m.Count+1
		q.setHold(m.First, m.End, q.lockFor(t, now))
		q.lockedEnd = max(q.lockedEnd, m.End)
		t.Taken += m.End - m.First
		got = AppendMark(got, m)
	}
	return got
}

// lockFor returns the hold of a record that is locked now.
func (q *Queue) lockFor(t *Acquisition, now time.Duration) hold {
	return hold{why: locked, keeps: t.Keeps, via: t.Via, member: t.Member, until: now + q.Settings.LockDuration}
}

// AppendMark appends a mark, or merges it into the last one if the two are adjacent and have the
// same state.
func AppendMark(to []Mark, m Mark) []Mark {
	if n := len(to) - 1; n >= 0 && to[n].End == m.First && to[n].RecordState == m.RecordState {
		to[n].End = m.End
		return to
	}
	return append(to, m)
}

// Unlock removes the locks of records that were never sent to the member. Their delivery counts do
// not change.
func (q *Queue) Unlock(member string, got []Mark) {
	q.eachLock(member, got, func(r run[hold]) { q.free(r.first, r.end) })
}

// eachLock calls f for the member's locks among some records. f may change them.
func (q *Queue) eachLock(member string, got []Mark, f func(run[hold])) {
	for _, m := range got {
		for r := range q.holds.pieces(m.First, m.End) {
			if r.v.why == locked && r.v.member == member {
				f(r)
			}
		}
	}
}

// Skip marks offsets as done that have no record to deliver.
func (q *Queue) Skip(first, end int64) {
	for m, ok := q.available(first, end); ok; m, ok = q.available(m.End, end) {
		q.setHold(m.First, m.End, hold{why: skipping})
		q.marks = AppendMark(q.marks, Mark{m.First, m.End, RecordState{Status: Done}})
	}
}

func (q *Queue) settle(m Mark) {
	if m.Status == Done {
		m.RecordState = RecordState{Status: Done}
	}

	lock, _ := q.holds.at(m.First)
	q.setHold(m.First, m.End, hold{why: settling, backoff: lock.backoff})
	q.marks = AppendMark(q.marks, m)
}

// endLock ends the delivery of locked records.
func (q *Queue) endLock(first, end int64, status Status) {
	for first < end {
		recordState, next := q.group.states.at(first)
		m := Mark{first, min(next, end), RecordState{status, recordState.Count + 1}}
		lock, _ := q.holds.at(first)
		switch {
		case status != Available || m.Count < q.Settings.DeliveryLimit:
			q.settle(m)
		case lock.keeps:
			m.Count = recordState.Count
			q.settle(m)
			q.setHold(m.First, m.End, hold{why: settling, keeps: true})
		default:
			m.Status = Exhausted
			q.settle(m)
		}
		first = m.End
	}
}

// findLocks returns the locks that match.
func (q *Queue) findLocks(match func(hold) bool) (found []run[hold]) {
	for r := range q.holds.all() {
		if r.v.why == locked && match(r.v) {
			found = append(found, r)
		}
	}
	return found
}

// endLocks releases the matching locks without an acknowledgement, and returns the number of their
// records.
func (q *Queue) endLocks(match func(hold) bool) (n int64) {
	for _, r := range q.findLocks(match) {
		q.endLock(r.first, r.end, Available)
		n += r.end - r.first
	}
	return n
}

// Release releases the locks that a member has acquired through the node of via.
func (q *Queue) Release(member string, via int64) {
	q.endLocks(func(h hold) bool { return h.member == member && sameNode(h.via, via) })
}

// Expire ends the locks and delays that have expired. It returns the number of records whose locks
// expired.
func (q *Queue) Expire(now time.Duration) (expired int64) {
	q.endFailoverWait(now)
	q.endDelays(now)
	return q.endLocks(func(h hold) bool { return h.until <= now })
}

// Due returns when Expire has something to do next, 0 for never.
func (q *Queue) Due() (at time.Duration) {
	if len(q.delays) > 0 {
		at = q.delays[0].until
	}
	if q.unknownLocks.Below > 0 && (at == 0 || q.failoverWaitEnd() < at) {
		at = q.failoverWaitEnd()
	}
	for r := range q.holds.all() {
		if r.v.why == locked && (at == 0 || r.v.until < at) {
			at = r.v.until
		}
	}
	return at
}

// Changes returns the accumulated marks as an operation, and clears them. Their records neither
// expire nor are delivered until Applied is called with the operation.
func (q *Queue) Changes() Op {
	op := Op{Kind: Settle, Group: q.id, Stamp: q.group.begun, Marks: q.marks}
	q.marks = nil
	return op
}

// Applied is called once for a result of Changes, when the State has applied it.
func (q *Queue) Applied(op *Op, now time.Duration) {
	for _, m := range op.Marks {
		if m.Status == Available {
			q.redeliver(m, now)
		} else {
			q.setHold(m.First, m.End, hold{})
		}
	}
	q.blocked.set(0, q.group.start, true) // This leaves one run below the start.
	q.chargeRetries(q.size())
}
