package share

import (
	"hash/maphash"
	"math"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/config"
)

// This file connects a Queue with its delivery schedule.

// Rules configure ordered and delayed delivery. A group with any rule has a delivery schedule.
type Rules struct {
	// Ordered withholds a job until the earlier jobs with its key are accepted or dead.
	Ordered bool
	// Timed withholds a job until its timestamp is older than After.
	Timed bool
	After time.Duration
}

// Any reports whether a job may have to wait.
func (r Rules) Any() bool { return r.Ordered || r.Timed }

// dueAt returns when a job with a timestamp is due. Both are in ms since 1970.
func (r Rules) dueAt(timestamp int64) int64 {
	if !r.Timed || timestamp < 0 {
		return math.MinInt64
	}
	return timestamp + min(r.After.Milliseconds(), math.MaxInt64-timestamp)
}

const (
	// ScheduleJobs is how many unfinished jobs of a partition a leader reads ahead by default.
	ScheduleJobs = 150_000
	// jobBytes estimates the memory of a scheduled job that has a due time and a unique key.
	jobBytes = 128
	// maxReading bounds the jobs that are added at once, because the partition is locked meanwhile.
	maxReading = 8192
)

// Budget limits the memory of a node's delivery schedules and retries. It is safe for concurrent use.
type Budget struct {
	Bytes int64 // the limit for all schedules together
	Jobs  int64 // the limit for each schedule
	// RetryBytes is the limit for the unfinished ranges of all queues.
	RetryBytes int64

	used    atomic.Int64 // by schedules
	retries atomic.Int64 // by unfinished ranges
}

// Used returns about how many bytes the delivery schedules take.
func (b *Budget) Used() int64 { return b.used.Load() }

// capacity returns the number of jobs at which a schedule stops reading ahead. It is never 0, so
// that other groups can't starve a queue.
func (b *Budget) capacity() int64 {
	switch used := b.Used(); {
	case used >= b.Bytes+config.JobScheduleBudget.Reserve(b.Bytes):
		return min(b.Jobs, 16)
	case used >= b.Bytes:
		return min(b.Jobs, 1000)
	}
	return b.Jobs
}

// Job is what a delivery schedule needs to know of a record.
type Job struct {
	offset, timestamp int64
	key               uint64
}

// keySeed keeps clients from choosing keys with equal hashes, which would wait for each other.
var keySeed = maphash.MakeSeed()

// NewJob describes a record. Its timestamp is in ms since 1970. A job with a nil key is unordered.
func NewJob(offset, timestamp int64, key []byte) Job {
	j := Job{offset: offset, timestamp: timestamp}
	if key != nil {
		j.key = max(maphash.Bytes(keySeed, key), 1)
	}
	return j
}

// resetSchedule discards the delivery schedule, and creates an empty one if the settings need it.
func (q *Queue) resetSchedule() {
	if a := q.schedule; a != nil {
		for i := range a.jobs {
			q.unblock(&a.jobs[i])
		}
		q.Budget.used.Add(-a.charged)
	}
	q.schedule = nil
	if q.Settings.Any() {
		q.schedule = newSchedule(q.unblock)
	}
}

func (q *Queue) unblock(j *job) {
	if j.blocked {
		j.blocked = false
		q.blocked.set(j.offset, j.offset+1, false)
	}
}

// charge updates the Budget with the schedule's current size.
func (q *Queue) charge() {
	bytes := q.schedule.size() * jobBytes
	q.Budget.used.Add(bytes - q.schedule.charged)
	q.schedule.charged = bytes
}

// nextJob implements next for a group with a delivery schedule. It adds the waiting jobs that it
// skips to q.blocked, so that it examines each only once.
func (q *Queue) nextJob(from, end int64) (Mark, bool) {
	for {
		m, ok := q.available(from, min(end, q.schedule.read))
		if !ok {
			return m, false
		}
		m.End = m.First + 1
		j := q.schedule.find(m.First)
		if j == nil || !j.waits() {
			return m, true
		}
		j.blocked = true
		q.blocked.set(m.First, m.End, true)
		from = m.End
	}
}

// Compacted tells the queue that compaction has removed records below an offset. A fetch would
// notice a removed job only once it is due, and until then the job would block its key. So the
// schedule is rebuilt.
func (q *Queue) Compacted(below int64) {
	if q.Waiting().Time > 0 {
		q.schedule.compacted = max(q.schedule.compacted, below)
	}
}

// shouldRebuildSchedule reports whether the rebuild that Compacted requested can happen now. It
// waits for the locks in the compacted range, because a removed job must block its key for as long
// as a member processes it.
func (q *Queue) shouldRebuildSchedule() bool {
	if q.schedule == nil || q.schedule.compacted == 0 {
		return false
	}
	for r := range q.holds.pieces(0, q.schedule.compacted) {
		if r.v.why == locked {
			return false
		}
	}
	return true
}

// Advance tells the queue the wall-clock time, in ms since 1970, and the log start offset. Jobs
// below that offset count as finished.
func (q *Queue) Advance(wall, logStart int64) {
	if q.shouldRebuildSchedule() {
		q.resetSchedule()
	}
	a := q.schedule
	if a == nil {
		return
	}
	q.wall = wall
	a.advance(wall)
	if logStart > a.trimmed {
		a.finish(a.trimmed, logStart)
		a.trimmed = logStart
		a.read = max(a.read, logStart)
		q.charge()
	}
}

// Settled is called for each operation that the State has applied. Only then can a key's next job
// be delivered.
func (q *Queue) Settled(op *Op) {
	if q.schedule == nil || op.Kind != Settle || op.Stamp != q.group.begun {
		return
	}
	for _, m := range op.Marks {
		if m.Status != Available {
			q.schedule.finish(m.First, m.End)
		}
	}
	q.charge()
}

// UntilNextJob returns how long after the last Advance the next one is needed. That is a second at
// most, because the wall clock can jump. ok is false if no job waits for its due time.
func (q *Queue) UntilNextJob() (d time.Duration, ok bool) {
	if q.schedule == nil || len(q.schedule.times) == 0 {
		return 0, false
	}
	return time.Duration(min(q.schedule.times[0].at-q.wall, 1000)) * time.Millisecond, true
}

// Waiting counts the waiting jobs among those that were read ahead.
func (q *Queue) Waiting() Waiting {
	if q.schedule == nil {
		return Waiting{}
	}
	return q.schedule.waiting
}

// unread returns the first unfinished offsets below end that the delivery schedule lacks.
func (q *Queue) unread(end int64) (m Mark, ok bool) {
	a := q.schedule
	for a.read = max(a.read, q.group.start); a.read < end; {
		recordState, next := q.group.states.at(a.read)
		if recordState.Status == Available {
			return Mark{First: a.read, End: min(next, end)}, true
		}
		a.read = next
	}
	return m, false
}

// scheduleCapacity returns how many jobs the next read may add to the schedule. Each range of the
// group's state is adjacent to an unfinished or a dead job, so this bounds the state too. A
// schedule that is not full may exceed its limit by an eighth. Otherwise every finished job would
// cause another read of a batch.
func (q *Queue) scheduleCapacity() int64 {
	capacity := min(q.Budget.capacity(), q.recordBudget())
	size := q.schedule.size() + int64(q.group.dead.runs)
	if size >= capacity {
		return 0
	}
	return min(capacity-size+capacity/8, maxReading)
}

// Reading describes one read-ahead that adds jobs to a delivery schedule.
type Reading struct {
	First, End int64 // unfinished offsets; the reader may continue past them
	Most       int   // the maximum number of jobs

	// The reader sets the rest. Jobs has all records for the group in [First, To).
	Jobs       []Job
	To         int64
	Unreadable bool // the record at To can't be decoded

	schedule *deliverySchedule
}

// CanRead reports whether a fetch may find more jobs by reading ahead, up to end.
func (q *Queue) CanRead(end int64) bool {
	if q.schedule == nil || q.schedule.reading || q.lockCapacity() <= 0 {
		return false
	}
	m, ok := q.unread(end)
	return ok && m.First != q.schedule.unreadable && q.scheduleCapacity() > 0
}

// BeginReading starts a read-ahead. It returns nil if enough jobs are ready for t, or none can be
// read. No other read-ahead starts until EndReading.
func (q *Queue) BeginReading(t *Acquisition, end int64) *Reading {
	wanted := min(t.Most-t.Taken, q.lockCapacity())
	if !q.CanRead(end) || q.Ready(end, wanted) >= wanted {
		return nil
	}
	m, _ := q.unread(end)
	q.schedule.reading = true
	return &Reading{First: m.First, End: m.End, Most: int(q.scheduleCapacity()), To: m.First, schedule: q.schedule}
}

// EndReading adds the unfinished jobs that were read, and skips the offsets between the jobs.
func (q *Queue) EndReading(r *Reading) {
	a := q.schedule
	if a != r.schedule {
		return // The schedule was reset meanwhile.
	}
	a.reading = false
	for _, j := range r.Jobs {
		if j.offset < max(a.read, q.group.start) {
			continue
		}
		q.Skip(a.read, j.offset)
		a.read = j.offset + 1
		if recordState, _ := q.group.states.at(j.offset); recordState.Status != Available {
			continue
		}
		if !q.Settings.Ordered {
			j.key = 0
		}
		a.add(j.offset, j.key, q.Settings.dueAt(j.timestamp), q.wall)
		a.lastTime = j.timestamp
	}
	q.Skip(a.read, r.To)
	a.read = max(a.read, r.To)
	if r.Unreadable {
		a.unreadable = r.To
	}
	q.charge()
}

// scheduleLimit returns the limit that prevents the schedule from reading jobs below end that may
// be due.
func (q *Queue) scheduleLimit(end int64) Limit {
	a := q.schedule
	m, unread := q.unread(end)
	switch {
	case !unread:
		return NoLimit
	case m.First == a.unreadable:
		return DecodingLimit
	case q.scheduleCapacity() > 0:
		return NoLimit
	case int64(q.group.dead.runs) > a.size():
		return DeadLetterLimit
	case a.lastTime <= q.wall && q.Settings.dueAt(a.lastTime) > q.wall:
		return NoLimit // The last job waits only for the group's delay, and so do the jobs that were written later.
	}
	return ScheduleLimit
}
