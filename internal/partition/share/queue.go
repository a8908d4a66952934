package share

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// Settings are the configs of a group that a partition's leader obeys.
type Settings struct {
	LockDuration  time.Duration
	DeliveryLimit int16
	MaxLocks      int64
	// Delay holds a record back after its first delivery. It doubles with each further one.
	Delay     time.Duration
	Committed bool // records of open and aborted transactions are not delivered
}

const (
	maxDelay = time.Hour
	// maxExcess bounds the records that are locked beyond a limit in order to complete a batch.
	maxExcess = 5_000
	// takenBytes is what a record may cost between its lock and its commit: a hold and a range.
	takenBytes = 56 + rangeBytes
)

// hold is the reason why the leader does not deliver a record that is available in the State.
type hold struct {
	why    reason
	via    int64         // with locked: see Take.Via
	member string        // with reading and locked
	until  time.Duration // with locked and delayed
}

type reason uint8

const (
	reading  reason = iota + 1 // a fetch is about to lock it, so others read elsewhere
	locked                     // a member has it
	settling                   // its mark is on the way into the log (KAFKA-19476)
	delayed                    // it waits for its next delivery
)

// Queue is a leader's view of one group. Its methods gather marks, which the leader takes with
// Changes, commits, and reports with Applied. Times are on any monotonic clock.
type Queue struct {
	Settings Settings
	state    *State
	id       string
	group    *group
	holds    ranges[hold]
	marks    []Mark
	// taken counts the records that are locked or settling, and total those of all groups.
	taken int64
	total *int64
}

// NewQueue returns a queue without locks, or ErrNoState.
func NewQueue(s *State, id string) (*Queue, error) {
	if s.groups[id] == nil {
		return nil, ErrNoState
	}
	s.taken = cmp.Or(s.taken, new(int64))
	return &Queue{state: s, id: id, group: s.groups[id], total: s.taken}, nil
}

// Valid reports whether the group has been neither reset nor deleted since NewQueue.
func (q *Queue) Valid() bool { return q.state.groups[q.id] == q.group }

// Locks returns how many records are locked, or about to be.
func (q *Queue) Locks() (n int64) {
	for i := range q.holds {
		if r := &q.holds[i]; r.v.why <= locked {
			n += r.end - r.first
		}
	}
	return n
}

// next returns the first records between from and end that can be delivered, with equal counts.
func (q *Queue) next(from, end int64) (m Mark, ok bool) {
	for from = max(from, q.group.start); from < end; {
		fate, fateEnd := q.group.fates.at(from)
		if fate.Status != Available {
			from = fateEnd
			continue
		}
		h, holdEnd := q.holds.at(from)
		if h.why == 0 {
			return Mark{from, min(fateEnd, holdEnd, end), fate}, true
		}
		from = holdEnd
	}
	return m, false
}

// ration returns how many records the group may have taken, and how many ranges it may have before
// it gets only its oldest records. Acks can give each record a range of its own, and are never
// refused. So a partition is full once that would make its state exceed maxBytes.
func (q *Queue) ration() int64 {
	if int64(q.state.bytes)+*q.total*takenBytes < maxBytes {
		return math.MaxInt32
	}
	return max(16, maxBytes/2/takenBytes/int64(max(len(q.state.groups), 1)))
}

// room returns how many more records may be locked.
func (q *Queue) room() int64 { return min(q.Settings.MaxLocks-q.Locks(), q.ration()-q.taken) }

// recount follows each change that takes or frees records.
func (q *Queue) recount() {
	*q.total, q.taken = *q.total-q.taken, 0
	for i := range q.holds {
		if r := &q.holds[i]; r.v.why == locked || r.v.why == settling {
			q.taken += r.end - r.first
		}
	}
	*q.total += q.taken
}

// Close forgets the locks of a queue that is not used any more.
func (q *Queue) Close() {
	q.holds = nil
	q.recount()
}

// window returns end, or a lower offset if the state must not grow.
func (q *Queue) window(end int64) int64 {
	switch start := q.group.start; {
	case int64(len(q.group.fates)) > q.ration():
		return start + min(end-start, q.ration())
	case max(len(q.group.fates), len(q.holds)) >= maxRanges:
		return start + min(end-start, q.Settings.MaxLocks)
	}
	return end
}

// Ready returns how many records below end could be locked, and counts no further than most.
func (q *Queue) Ready(end, most int64) (n int64) {
	most, end = max(min(most, q.room()), 0), q.window(end)
	for from := int64(0); n < most; {
		m, ok := q.next(from, end)
		if !ok {
			break
		}
		n, from = n+m.End-m.First, m.End
	}
	return min(n, most)
}

// Blocks reports whether all locks are in use and the member has some, and the age of its latest.
func (q *Queue) Blocks(member string, now time.Duration) (age time.Duration, ok bool) {
	var until time.Duration
	for i := range q.holds {
		if h := &q.holds[i].v; h.why == locked && h.member == member {
			until = max(until, h.until)
		}
	}
	return now - (until - q.Settings.LockDuration), until > 0 && q.room() <= 0
}

// Take is one fetch of a member, which may lock records in several partitions.
type Take struct {
	Member string
	// Via stands for the node with the member's session. Behind one address a member may come back
	// through another node before the first one notices that its connection has ended.
	Via int64
	// Most bounds Taken. Without Exact it is exceeded up to the end of a batch (KIP-1206). Lock
	// tightens both when it takes a record that has failed often.
	Most  int64
	Exact bool
	Taken int64
}

// company returns with how many records, itself included, a record may be delivered. From half the
// delivery limit on these are ever fewer, so that a poisonous record takes no others along.
func (q *Queue) company(count int16) int64 {
	limit := q.Settings.DeliveryLimit
	if count < (limit+1)/2 {
		return math.MaxInt64
	}
	return 1 << min(3*max(limit-1-count, 0), 9)
}

// Reserve chooses where a fetch reads next, between from and end, and keeps other fetches away from
// these records until Unreserve. ok is false if there is nothing to take.
func (q *Queue) Reserve(t *Take, from, end int64) (m Mark, ok bool) {
	m, ok = q.next(from, q.window(end))
	n := min(m.End-m.First, min(t.Most, q.company(m.Count))-t.Taken, q.room())
	if !ok || n <= 0 {
		return m, false
	}
	m.End = m.First + n
	q.holds.set(m.First, m.End, hold{why: reading, member: t.Member})
	return m, true
}

// Unreserve undoes Reserve.
func (q *Queue) Unreserve(m Mark) { q.holds.set(m.First, m.End, hold{}) }

// Lock locks available records of the batch with the offsets from first to below end. It appends
// them to got, with the counts of this delivery.
func (q *Queue) Lock(t *Take, first, end int64, now time.Duration, got []Mark) []Mark {
	most := min(t.Most, t.Taken+q.room())
	if t.Taken >= most {
		return got
	}
	if !t.Exact {
		most = min(most+maxExcess, t.Taken+q.ration()-q.taken)
	}
	defer q.recount()
	end = q.window(end)
	for m, ok := q.next(first, end); ok; m, ok = q.next(m.End, end) {
		if m.Count >= q.Settings.DeliveryLimit { // The limit was lowered.
			q.settle(Mark{m.First, m.End, Fate{Exhausted, m.Count}})
			continue
		}
		company := q.company(m.Count)
		if most = min(most, company); t.Taken >= most {
			break
		}
		if company < math.MaxInt64 {
			t.Most, t.Exact = min(t.Most, company), true
		}
		m.End, m.Count = min(m.End, m.First+most-t.Taken), m.Count+1
		q.holds.set(m.First, m.End, hold{locked, t.Via, t.Member, now + q.Settings.LockDuration})
		t.Taken += m.End - m.First
		got = appendMark(got, m)
	}
	return got
}

func appendMark(to []Mark, m Mark) []Mark {
	if n := len(to) - 1; n >= 0 && to[n].End == m.First && to[n].Fate == m.Fate {
		to[n].End = m.End
		return to
	}
	return append(to, m)
}

// Unlock takes back locks of which the member has never heard. No delivery is counted.
func (q *Queue) Unlock(member string, got []Mark) {
	defer q.recount()
	for _, m := range got {
		q.holds.update(m.First, m.End, func(h hold) hold {
			if h.why == locked && h.member == member {
				return hold{}
			}
			return h
		})
	}
}

// Skip marks offsets as done that have no record to deliver.
func (q *Queue) Skip(first, end int64) {
	for m, ok := q.next(first, end); ok; m, ok = q.next(m.End, end) {
		q.settle(Mark{m.First, m.End, Fate{Status: Done}})
	}
}

func (q *Queue) settle(m Mark) {
	if m.Status == Done {
		m.Fate = Fate{Status: Done}
	}
	q.holds.set(m.First, m.End, hold{why: settling})
	q.marks = appendMark(q.marks, m)
}

// endLock ends the delivery of locked records.
func (q *Queue) endLock(first, end int64, status Status) {
	for first < end {
		fate, next := q.group.fates.at(first)
		m := Mark{first, min(next, end), Fate{status, fate.Count + 1}}
		if status == Available && m.Count >= q.Settings.DeliveryLimit {
			m.Status = Exhausted
		}
		q.settle(m)
		first = m.End
	}
}

// Release ends the locks that a member has taken through one session.
func (q *Queue) Release(member string, via int64) {
	for _, r := range slices.Clone(q.holds) {
		if r.v.why == locked && r.v.member == member && r.v.via == via {
			q.endLock(r.first, r.end, Available)
		}
	}
}

// Expire ends the locks and delays whose time is over. It returns the number of these locks.
func (q *Queue) Expire(now time.Duration) (expired int64) {
	for _, r := range slices.Clone(q.holds) {
		switch {
		case r.v.until > now:
		case r.v.why == locked:
			q.endLock(r.first, r.end, Available)
			expired += r.end - r.first
		case r.v.why == delayed:
			q.holds.set(r.first, r.end, hold{})
		}
	}
	return expired
}

// Due returns when Expire has something to do next, 0 for never.
func (q *Queue) Due() (at time.Duration) {
	for i := range q.holds {
		if until := q.holds[i].v.until; until > 0 && (at == 0 || until < at) {
			at = until
		}
	}
	return at
}

// Changes takes the marks that were gathered. Their records neither expire nor are delivered until
// Applied is called with the operation.
func (q *Queue) Changes() Op {
	op := Op{Kind: Settle, Group: q.id, Stamp: q.group.begun, Marks: q.marks}
	q.marks = nil
	return op
}

// Applied is called once for a result of Changes, when the State has applied it.
func (q *Queue) Applied(op *Op, now time.Duration) {
	defer q.recount()
	for _, m := range op.Marks {
		var h hold
		if d := q.Settings.Delay; d > 0 && m.Status == Available {
			for n := m.Count; n > 1 && d < maxDelay; n-- {
				d *= 2
			}
			h = hold{why: delayed, until: now + min(d, maxDelay)}
		}
		q.holds.set(m.First, m.End, h)
	}
}
