package share

import (
	"hash/maphash"
	"math"
	"sync/atomic"
	"time"
)

// This file connects a Queue with its agenda.

// Rules say which of a group's available jobs must wait. A group with any rule has an agenda.
type Rules struct {
	// Ordered lets a job wait until the earlier ones with its key are accepted or dead.
	Ordered bool
	// Timed lets a job wait until its timestamp is older than After.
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
	// AgendaJobs is how many unfinished jobs of a partition a leader looks past.
	AgendaJobs = 150_000
	// jobBytes is about what a job costs in an agenda, with a time and a key of its own.
	jobBytes = 128
	// maxReading bounds the jobs that are added at once, because the partition is locked meanwhile.
	maxReading = 8192
)

// Budget bounds the agendas of a node. It is safe for concurrent use.
type Budget struct {
	Bytes int64 // for all agendas
	Jobs  int64 // for each one
	used  atomic.Int64
}

// Used returns about how many bytes the agendas take.
func (b *Budget) Used() int64 { return b.used.Load() }

// capacity returns the number of jobs from which an agenda reads no further. It is never 0, so that
// other groups can't stop a queue.
func (b *Budget) capacity() int64 {
	switch used := b.Used(); {
	case used >= b.Bytes+b.Bytes/2:
		return min(b.Jobs, 16)
	case used >= b.Bytes:
		return min(b.Jobs, 1000)
	}
	return b.Jobs
}

// Job is what an agenda needs to know of a record.
type Job struct {
	offset, timestamp int64
	key               uint64
}

// keySeed keeps clients from choosing keys with equal hashes, which would wait for each other.
var keySeed = maphash.MakeSeed()

// NewJob describes a record. Its timestamp is in ms since 1970, and a nil key gives it no order.
func NewJob(offset, timestamp int64, key []byte) Job {
	j := Job{offset: offset, timestamp: timestamp}
	if key != nil {
		j.key = max(maphash.Bytes(keySeed, key), 1)
	}
	return j
}

// resetAgenda forgets the agenda, and begins an empty one if the settings need it.
func (q *Queue) resetAgenda() {
	if a := q.agenda; a != nil {
		for i := range a.jobs {
			q.unbar(&a.jobs[i])
		}
		q.Budget.used.Add(-a.charged)
	}
	q.agenda = nil
	if q.Settings.Any() {
		q.agenda = newAgenda(q.unbar)
	}
}

func (q *Queue) unbar(j *job) {
	if j.barred {
		j.barred = false
		q.barred.set(j.offset, j.offset+1, false)
	}
}

// charge tells the Budget the agenda's size.
func (q *Queue) charge() {
	bytes := q.agenda.size() * jobBytes
	q.Budget.used.Add(bytes - q.agenda.charged)
	q.agenda.charged = bytes
}

// nextJob is next for a group with an agenda. It bars the waiting jobs that it passes, so it looks
// at each only once.
func (q *Queue) nextJob(from, end int64) (Mark, bool) {
	for {
		m, ok := q.available(from, min(end, q.agenda.read))
		if !ok {
			return m, false
		}
		m.End = m.First + 1
		j := q.agenda.find(m.First)
		if j == nil || !j.waits() {
			return m, true
		}
		j.barred = true
		q.barred.set(m.First, m.End, true)
		from = m.End
	}
}

// Compacted tells the queue that compaction has removed records below an offset. A fetch notices that
// only once a job is due, and until then the job would hold up its key. So the jobs are read again.
func (q *Queue) Compacted(below int64) {
	if q.Waiting().Time > 0 {
		q.agenda.compacted = max(q.agenda.compacted, below)
	}
}

// rereadsAgenda reports whether it is time for that. A removed job must hold up its key for as long as
// a member works on it.
func (q *Queue) rereadsAgenda() bool {
	if q.agenda == nil || q.agenda.compacted == 0 {
		return false
	}
	for r := range q.holds.pieces(0, q.agenda.compacted) {
		if r.v.why == locked {
			return false
		}
	}
	return true
}

// Advance tells the queue the time of day, in ms since 1970, and the start of the log. The jobs below
// that are finished.
func (q *Queue) Advance(wall, logStart int64) {
	if q.rereadsAgenda() {
		q.resetAgenda()
	}
	a := q.agenda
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

// Settled is called for each operation that the State has applied. Only then is a key's next job free.
func (q *Queue) Settled(op *Op) {
	if q.agenda == nil || op.Kind != Settle || op.Stamp != q.group.begun {
		return
	}
	for _, m := range op.Marks {
		if m.Status != Available {
			q.agenda.finish(m.First, m.End)
		}
	}
	q.charge()
}

// UntilNextJob returns how long after the last Advance the next one is needed. That is a second at
// most, because the time of day can jump. ok is false if no job waits for its time.
func (q *Queue) UntilNextJob() (d time.Duration, ok bool) {
	if q.agenda == nil || len(q.agenda.times) == 0 {
		return 0, false
	}
	return time.Duration(min(q.agenda.times[0].at-q.wall, 1000)) * time.Millisecond, true
}

// Waiting counts the waiting jobs among those that were read ahead.
func (q *Queue) Waiting() Waiting {
	if q.agenda == nil {
		return Waiting{}
	}
	return q.agenda.waiting
}

// unread returns the first unfinished offsets below end that the agenda lacks.
func (q *Queue) unread(end int64) (m Mark, ok bool) {
	a := q.agenda
	for a.read = max(a.read, q.group.start); a.read < end; {
		fate, next := q.group.fates.at(a.read)
		if fate.Status == Available {
			return Mark{First: a.read, End: min(next, end)}, true
		}
		a.read = next
	}
	return m, false
}

// agendaRoom returns how many jobs the agenda takes next. Each range of the group's state lies next to
// an unfinished or a dead job, so this bounds the state too. An agenda that is not full takes an eighth
// more, or it would read a batch for each job that is finished.
func (q *Queue) agendaRoom() int64 {
	capacity := min(q.Budget.capacity(), q.ration())
	size := q.agenda.size() + int64(q.group.dead.runs)
	if size >= capacity {
		return 0
	}
	return min(capacity-size+capacity/8, maxReading)
}

// Reading is the task to read further jobs into an agenda.
type Reading struct {
	First, End int64 // unfinished offsets; the reader may go on after them
	Most       int   // jobs

	// The reader sets the rest. Jobs has all records for the group from First to below To.
	Jobs       []Job
	To         int64
	Unreadable bool // the record at To can't be decoded

	agenda *agenda
}

// CanRead reports whether a fetch may find further jobs by reading on, up to end.
func (q *Queue) CanRead(end int64) bool {
	if q.agenda == nil || q.agenda.reading || q.room() <= 0 {
		return false
	}
	m, ok := q.unread(end)
	return ok && m.First != q.agenda.unreadable && q.agendaRoom() > 0
}

// BeginReading returns a task, or nil if enough jobs are ready for t, or none can be read. There is no
// other task until EndReading.
func (q *Queue) BeginReading(t *Take, end int64) *Reading {
	wanted := min(t.Most-t.Taken, q.room())
	if !q.CanRead(end) || q.Ready(end, wanted) >= wanted {
		return nil
	}
	m, _ := q.unread(end)
	q.agenda.reading = true
	return &Reading{First: m.First, End: m.End, Most: int(q.agendaRoom()), To: m.First, agenda: q.agenda}
}

// EndReading adds the unfinished jobs that were read, and skips the offsets between the jobs.
func (q *Queue) EndReading(r *Reading) {
	a := q.agenda
	if a != r.agenda {
		return // The agenda was begun anew.
	}
	a.reading = false
	for _, j := range r.Jobs {
		if j.offset < max(a.read, q.group.start) {
			continue
		}
		q.Skip(a.read, j.offset)
		a.read = j.offset + 1
		if fate, _ := q.group.fates.at(j.offset); fate.Status != Available {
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

// agendaLimit returns the bound that keeps the agenda from jobs below end which may be due.
func (q *Queue) agendaLimit(end int64) Limit {
	a := q.agenda
	m, unread := q.unread(end)
	switch {
	case !unread:
		return NoLimit
	case m.First == a.unreadable:
		return DecodingLimit
	case q.agendaRoom() > 0:
		return NoLimit
	case int64(q.group.dead.runs) > a.size():
		return LettersLimit
	case a.lastTime <= q.wall && q.Settings.dueAt(a.lastTime) > q.wall:
		return NoLimit // It waits only for the group's delay, and so do the jobs that were written later.
	}
	return AgendaLimit
}
