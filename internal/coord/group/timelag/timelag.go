// Package timelag measures consumer lag in time: how long the oldest unread record of a partition has waited for a group,
// and for how long the group's offset has stood still meanwhile.
//
// It uses no record's timestamp, because producers choose those. The coordinator samples committed offsets and end
// offsets, and a record's wait begins with the first sample that includes it. So a time is never too high. The samples
// are only in memory, and a new coordinator begins anew.
//
// Offsets that wait may hold nothing to consume, such as transaction markers. So a partition counts as stalled only after
// its leader has found a record there (Probe). The package itself does no I/O.
package timelag

import (
	"slices"
	"sync"
	"time"
	"uuid"
)

const (
	// maxMarks bounds the samples that are kept of one committed offset's partition.
	maxMarks = 16
	// A partition is probed once its committed offset has stood still for probeAfter, or its end offset for quietAfter. So a
	// busy group causes no reads.
	probeAfter = time.Minute
	quietAfter = 5 * time.Second
	// noRecord means that no waiting record has been found.
	noRecord = -1
)

// Key names a group's offset in a partition.
type Key struct {
	Group, Topic string
	Partition    int32
}

// Sample has a committed offset, and the offsets of its partition. End is negative if it is unknown.
type Sample struct {
	Key
	TopicID               uuid.UUID
	Committed, Start, End int64
}

// Lag is a group's lag in one partition.
type Lag struct {
	// Waited is how long the oldest unread record has waited.
	Waited time.Duration
	// AtLeast says that this record was there before the first sample, so that it may be much older.
	AtLeast bool
	// Stalled is for how long the committed offset has not moved while a record has waited.
	Stalled time.Duration
}

// mark says that the offsets below end existed at a time.
type mark struct {
	end int64
	at  time.Duration // since watch.began, which takes less memory than a time
}

// watch follows one committed offset.
type watch struct {
	topicID   uuid.UUID
	committed int64
	// position is the committed offset, or a later one if there is nothing to consume in between.
	position int64
	// began and firstEnd are the time and the end offset of the first sample.
	began    time.Time
	firstEnd int64
	// marks have ends above position, in ascending order. Nothing waits if there are none.
	marks []mark

	since  time.Time // when the committed offset last moved, or offsets began to wait
	record int64     // the offset of a record that a probe has found since then, or noRecord
	probed time.Time // when a leader last tried a probe
	round  uint64    // the last call of Observe that had the offset
}

// Tracker follows the offsets of the groups that a node coordinates. The zero value is ready, and it is safe for concurrent use.
type Tracker struct {
	mu      sync.Mutex
	watches map[Key]*watch
	round   uint64
}

// Observe takes a sample of all offsets, and forgets the offsets that it lacks.
func (t *Tracker) Observe(now time.Time, samples []Sample) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.watches == nil {
		t.watches = map[Key]*watch{}
	}
	t.round++
	for _, s := range samples {
		w := t.watches[s.Key]
		if s.End >= 0 {
			beginsAnew := w == nil || w.topicID != s.TopicID || s.Committed < w.committed
			if beginsAnew {
				w = &watch{topicID: s.TopicID, began: now, firstEnd: s.End}
				t.watches[s.Key] = w
			}
			w.observe(now, s)
		}
		if w != nil {
			w.round = t.round
		}
	}

	for key, w := range t.watches {
		if w.round != t.round {
			delete(t.watches, key)
		}
	}
}

func (w *watch) observe(now time.Time, s Sample) {
	w.advance(max(s.Committed, s.Start))
	if s.End <= w.position { // A recovery may have removed offsets.
		w.marks = nil
	}
	if s.Committed != w.committed || len(w.marks) == 0 {
		w.committed = s.Committed
		w.since = now
		w.record = noRecord
	}

	known := w.position
	if len(w.marks) > 0 {
		known = w.marks[len(w.marks)-1].end
	}
	if s.End > known {
		w.thin()
		w.marks = append(w.marks, mark{s.End, now.Sub(w.began)})
	}
}

// timeOf returns the time of the mark with an index.
func (w *watch) timeOf(i int) time.Time { return w.began.Add(w.marks[i].at) }

// advance moves the position forward, and drops the marks that it has passed.
func (w *watch) advance(to int64) {
	w.position = max(w.position, to)
	w.marks = slices.DeleteFunc(w.marks, func(m mark) bool { return m.end <= w.position })
}

// thin makes room for a mark. It drops the one whose neighbours are closest in time, so the rest stay evenly spread.
func (w *watch) thin() {
	if len(w.marks) < maxMarks {
		return
	}

	gap := func(i int) time.Duration { return w.marks[i+1].at - w.marks[i-1].at }
	drop := 1
	for i := 2; i < len(w.marks)-1; i++ {
		if gap(i) < gap(drop) {
			drop = i
		}
	}
	w.marks = slices.Delete(w.marks, drop, drop+1)
}

// Lag returns the lag of a committed offset, which may be newer than the last sample.
func (t *Tracker) Lag(now time.Time, key Key, committed int64) Lag {
	t.mu.Lock()
	defer t.mu.Unlock()

	w := t.watches[key]
	if w == nil || committed < w.committed {
		return Lag{AtLeast: true}
	}

	position := max(w.position, committed)
	oldest := slices.IndexFunc(w.marks, func(m mark) bool { return m.end > position })
	if oldest < 0 {
		return Lag{}
	}

	lag := Lag{Waited: now.Sub(w.timeOf(oldest)), AtLeast: position < w.firstEnd}
	if committed == w.committed && w.record != noRecord {
		lag.Stalled = now.Sub(w.since)
	}
	return lag
}

// Probe asks a partition's leader for the first record that a consumer would get from an offset on.
type Probe struct {
	Key
	From int64

	watch *watch
}

// Probes returns the probes that are due, and first those that were tried longest ago. A probe is due until it has found a
// record that is still in the log.
func (t *Tracker) Probes(now time.Time) (due []Probe) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for key, w := range t.watches {
		if len(w.marks) == 0 || w.record >= w.position {
			continue
		}

		stood := now.Sub(w.since)
		quiet := min(stood, now.Sub(w.timeOf(len(w.marks)-1)))
		if stood >= probeAfter || quiet >= quietAfter {
			due = append(due, Probe{key, w.position, w})
		}
	}
	slices.SortFunc(due, func(a, b Probe) int { return a.watch.probed.Compare(b.watch.probed) })
	return due
}

// Probed takes a probe's result: there is nothing to consume before next, and found says that there is a record at next.
// next is negative if the probe has failed.
func (t *Tracker) Probed(now time.Time, p Probe, next int64, found bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	w := p.watch
	w.probed = now
	if next < 0 || w.committed > p.From {
		return
	}

	w.advance(next)
	if !found || len(w.marks) == 0 { // Records behind an open transaction can't be consumed yet.
		w.since = now
		w.record = noRecord
		return
	}

	if arrived := w.timeOf(0); next > p.From && arrived.After(w.since) {
		w.since = arrived
	}
	w.record = next
}
