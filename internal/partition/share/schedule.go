package share

import (
	"cmp"
	"container/heap"
	"slices"
)

// deliverySchedule lists the unfinished jobs (records) that the leader has read ahead for a group
// with ordered or delayed delivery. It is derived from the log and the State, so every leader
// arrives at the same order.
type deliverySchedule struct {
	read int64 // all unfinished jobs below this offset have been added
	// jobs is sorted by offset. Finished jobs stay until they make up a quarter of it.
	jobs     []job
	finished int
	newest   map[uint64]int64 // the offset of each key's last job
	times    dueTimes         // the due times of the jobs that are not due yet
	waiting  Waiting
	// ready is called when a job no longer waits for its due time or its key.
	ready func(*job)

	trimmed    int64 // the latest log start offset that was seen
	compacted  int64 // compaction may have removed some of its jobs below this offset
	reading    bool  // a fetch is reading ahead
	unreadable int64 // the offset of a record that can't be decoded, or none
	lastTime   int64 // the timestamp of the job that was added last
	charged    int64 // bytes charged to the Budget
}

// Waiting counts the jobs that are not due yet (Time), and the due jobs that wait for an earlier
// job with the same key (Key).
type Waiting struct{ Time, Key int64 }

// none stands for no offset.
const none = -1

// job is a record in a delivery schedule. Unfinished jobs with the same key form a doubly linked
// list.
type job struct {
	offset        int64
	key           uint64 // the key's hash; 0 for an unordered job
	before, after int64  // the offsets of its neighbours in that list, or none
	early         bool   // it is not due yet
	blocked       bool   // it is in Queue.blocked only because it waits
	finished      bool
}

func (j *job) waits() bool { return j.early || j.before != none }

func newSchedule(ready func(*job)) *deliverySchedule {
	return &deliverySchedule{newest: map[uint64]int64{}, ready: ready, unreadable: none}
}

// size returns the number of unfinished jobs.
func (a *deliverySchedule) size() int64 { return int64(len(a.jobs) - a.finished) }

func (a *deliverySchedule) search(offset int64) (index int, found bool) {
	return slices.BinarySearchFunc(a.jobs, offset, func(j job, offset int64) int { return cmp.Compare(j.offset, offset) })
}

// find returns the unfinished job at an offset, or nil. It is valid until jobs are added or finished.
func (a *deliverySchedule) find(offset int64) *job {
	if i, found := a.search(offset); found && !a.jobs[i].finished {
		return &a.jobs[i]
	}
	return nil
}

// add appends a job. The times are in ms since 1970.
func (a *deliverySchedule) add(offset int64, key uint64, due, now int64) {
	j := job{offset: offset, key: key, before: none, after: none, early: due > now}
	if before, ok := a.newest[key]; ok {
		j.before = before
		a.find(before).after = offset
	}
	if key != 0 {
		a.newest[key] = offset
	}
	if j.early {
		heap.Push(&a.times, dueTime{due, offset})
	}
	a.count(&j, 1)
	a.jobs = append(a.jobs, j)
}

// count adds n to the counter of the reason for which a job waits.
func (a *deliverySchedule) count(j *job, n int64) {
	switch {
	case j.early:
		a.waiting.Time += n
	case j.before != none:
		a.waiting.Key += n
	}
}

// setReasons changes why a job waits.
func (a *deliverySchedule) setReasons(j *job, early bool, before int64) {
	a.count(j, -1)
	j.early = early
	j.before = before
	a.count(j, 1)
	if !j.waits() {
		a.ready(j)
	}
}

// advance marks the jobs as due whose due time is at or before now, in ms since 1970.
func (a *deliverySchedule) advance(now int64) {
	for len(a.times) > 0 && a.times[0].at <= now {
		if j := a.find(heap.Pop(&a.times).(dueTime).offset); j != nil {
			a.setReasons(j, false, j.before)
		}
	}
}

// finish removes the jobs in [first, end).
func (a *deliverySchedule) finish(first, end int64) {
	for i, _ := a.search(first); i < len(a.jobs) && a.jobs[i].offset < end; i++ {
		if j := &a.jobs[i]; !j.finished {
			a.unchain(j)
			a.count(j, -1)
			j.finished = true
			a.finished++
		}
	}
	if a.finished > len(a.jobs)/4 {
		a.shrink()
	}
}

func (a *deliverySchedule) unchain(j *job) {
	if j.before != none {
		a.find(j.before).after = j.after
	}
	switch {
	case j.after != none:
		next := a.find(j.after)
		a.setReasons(next, next.early, j.before)
	case j.before != none:
		a.newest[j.key] = j.before
	default:
		delete(a.newest, j.key)
	}
}

// shrink frees the memory of finished jobs.
func (a *deliverySchedule) shrink() {
	a.jobs = slices.DeleteFunc(a.jobs, func(j job) bool { return j.finished })
	a.finished = 0
	if int64(len(a.times)) > a.waiting.Time { // Jobs were deleted before they were due.
		a.times = slices.DeleteFunc(a.times, func(t dueTime) bool { return a.find(t.offset) == nil })
		heap.Init(&a.times)
	}
	if cap(a.jobs) <= 2*len(a.jobs)+16 {
		return
	}
	a.jobs = append([]job(nil), a.jobs...)
	a.times = append(dueTimes(nil), a.times...)
	newest := make(map[uint64]int64, len(a.newest)) // A map never gives its memory back.
	for key, offset := range a.newest {
		newest[key] = offset
	}
	a.newest = newest
}

// dueTime says when a job is due, in ms since 1970.
type dueTime struct{ at, offset int64 }

// dueTimes is a heap with the earliest time on top.
type dueTimes []dueTime

func (d dueTimes) Len() int           { return len(d) }
func (d dueTimes) Less(i, j int) bool { return d[i].at < d[j].at }
func (d dueTimes) Swap(i, j int)      { d[i], d[j] = d[j], d[i] }
func (d *dueTimes) Push(x any)        { *d = append(*d, x.(dueTime)) }

func (d *dueTimes) Pop() any {
	last := (*d)[len(*d)-1]
	*d = (*d)[:len(*d)-1]
	return last
}
