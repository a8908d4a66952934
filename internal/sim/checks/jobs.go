package checks

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/sim/engine"
)

// JobsTopic has one partition, which the share group JobsGroup consumes with per-key ordering and
// delayed delivery.
const (
	JobsTopic = "jobs"
	JobsGroup = "ordered"
	// JobAttempts is the group's limit of deliveries.
	JobAttempts = 10
)

// Jobs is the model of JobsGroup. Its rules hold across all changes of leaders:
//
//   - No job is delivered before its time, unless a clock was changed.
//   - No job is delivered before the earlier ones with its key were accepted or rejected, and none of
//     those is delivered afterwards.
//   - Two workers never have jobs with the same key within their locks.
//   - In the end, each job that was written is finished.
type Jobs struct {
	w     *Model
	Delay time.Duration // the group's delivery delay
	jobs  map[int64]*modelJob
	holds map[string][]*JobHold // by key
}

type modelJob struct {
	key             string
	first, lastSent time.Time // when the first delivery arrived, and when the fetch for the last delivery was sent
	finishSent      time.Time // when the first acceptance or rejection was sent
	attempts        int16
	unanswered      map[string]bool // the workers whose ack may still be on its way
}

// JobHold is one delivery of a job, during which a worker holds the job's lock.
type JobHold struct {
	Offset int64
	worker string
	until  time.Time // the earliest time at which the lock can expire
}

// NewJobs returns the model of a group with a delivery delay.
func NewJobs(w *Model, delay time.Duration) *Jobs {
	return &Jobs{w: w, Delay: delay, jobs: map[int64]*modelJob{}, holds: map[string][]*JobHold{}}
}

// Written records that a job is in the log. An empty key means that the job has no key.
func (m *Jobs) Written(offset int64, key string) {
	if m.jobs[offset] == nil {
		m.jobs[offset] = &modelJob{key: key, unanswered: map[string]bool{}}
	}
}

// Delivered checks a job that a worker has received. sent is when the worker sent the fetch.
func (m *Jobs) Delivered(worker string, sent time.Time, offset int64, key string, timestamp int64, attempt int16) *JobHold {
	w, now := m.w, m.w.Clock.Now()
	w.Log("%s gets job %d with key %q, attempt %d", worker, offset, key, attempt)
	drifts := w.Counts[engine.FaultPrefix+"clock drift"] > 0
	jumps := w.Counts[engine.FaultPrefix+"clock jump"] > 0
	if early := time.UnixMilli(timestamp).Add(m.Delay).Sub(now); early > 0 && !drifts && !jumps {
		w.Fail("%s gets job %d %v before its time", worker, offset, early)
	}
	m.Written(offset, key)
	j := m.jobs[offset]
	if j.first.IsZero() {
		j.first = now
	}
	if sent.After(j.lastSent) {
		j.lastSent = sent
	}
	j.attempts = max(j.attempts, attempt)
	hold := &JobHold{Offset: offset, worker: worker, until: sent.Add(ShareLock)}
	if key == "" || drifts || j.unanswered[worker] || !now.Before(hold.until) {
		return hold
	}
	m.holds[key] = slices.DeleteFunc(m.holds[key], func(h *JobHold) bool { return !now.Before(h.until) })
	for _, h := range m.holds[key] {
		if h.worker != worker || h.Offset != offset {
			w.Fail("%s gets job %d while %s holds job %d with the same key", worker, offset, h.worker, h.Offset)
		}
		w.Counts["jobs delivered again to their worker"]++
	}
	m.holds[key] = append(m.holds[key], hold)
	return hold
}

// Answering records that a worker is about to acknowledge a job, which ends its lock. finishes is true if the worker
// accepts or rejects the job.
func (m *Jobs) Answering(h *JobHold, finishes bool) {
	j := m.jobs[h.Offset]
	m.holds[j.key] = slices.DeleteFunc(m.holds[j.key], func(x *JobHold) bool { return x.worker == h.worker && x.Offset == h.Offset })
	if finishes && j.finishSent.IsZero() {
		j.finishSent = m.w.Clock.Now()
	}
}

// Unanswered records that an ack got no response. The ack may still reach the broker, and end a later lock that the same
// worker holds on the job.
func (m *Jobs) Unanswered(h *JobHold) { m.jobs[h.Offset].unanswered[h.worker] = true }

// Check checks that every job was finished, in order for each key. It is called once the group has no lag.
func (m *Jobs) Check() {
	last := map[string]int64{}
	for _, offset := range slices.Sorted(maps.Keys(m.jobs)) {
		j := m.jobs[offset]
		if j.finishSent.IsZero() && !j.mayBeExhausted() {
			m.w.Fail("job %d counts as finished, and nobody has accepted or rejected it", offset)
		}
		if before, ok := last[j.key]; ok && j.key != "" {
			if err := j.follows(m.jobs[before]); err != nil {
				m.w.Fail("jobs %d and %d of key %s: %v", before, offset, j.key, err)
			}
			m.w.Counts["jobs checked for their order"]++
		}
		last[j.key] = offset
	}
}

// mayBeExhausted reports whether the job may have reached the delivery limit. Half of the limit is enough, because some
// deliveries never reach a worker.
func (j *modelJob) mayBeExhausted() bool { return j.attempts >= JobAttempts/2 }

func (j *modelJob) follows(before *modelJob) error {
	switch {
	case before.lastSent.After(j.first):
		return fmt.Errorf("the first was fetched %v after the second", before.lastSent.Sub(j.first))
	case before.finishSent.After(j.first) && !before.mayBeExhausted():
		return fmt.Errorf("the second came %v before the first was finished", before.finishSent.Sub(j.first))
	}
	return nil
}
