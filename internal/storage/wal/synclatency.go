package wal

import (
	"slices"
	"sync/atomic"
	"time"
)

// smallSync is the most bytes in a sync whose time does not depend on the disk's throughput.
const smallSync = 64 << 10

// syncLatency measures the fixed cost of a sync. Only the writer changes it.
type syncLatency struct {
	least   atomic.Int64 // the shortest of samples, in nanoseconds
	alone   atomic.Int64 // the same, but a sample that was taken during background I/O never raises it
	samples [3]time.Duration
	due     time.Time // when the writer must take a sample, because all syncs since the last one were large
}

// SyncLatency returns how long the disk takes to sync a small write: the least of the last three times. The
// wait behind background I/O is left out, because larger commits would only lengthen it.
func (l *Log) SyncLatency() time.Duration { return time.Duration(l.wr.latency.alone.Load()) }

// add takes a sample. alone says that no background I/O was running.
func (s *syncLatency) add(took time.Duration, alone bool) {
	s.samples = [...]time.Duration{took, s.samples[0], s.samples[1]}
	s.least.Store(int64(slices.Min(s.samples[:])))
	s.due = time.Time{}

	if alone || s.least.Load() < s.alone.Load() {
		s.alone.Store(s.least.Load())
	}
}

// noteLarge notes a large sync that has just ended. Samples take at most a twentieth of the disk's time.
func (s *syncLatency) noteLarge(now time.Time) {
	if s.due.IsZero() {
		s.due = now.Add(max(time.Second/2, 20*time.Duration(s.least.Load())))
	}
}

// sampleSync times a sync of the anchor if a sample is due. The errors are those of probeDisk.
func (l *Log) sampleSync() error {
	s := &l.wr.latency
	if s.due.IsZero() || l.opt.Clock.Now().Before(s.due) {
		return nil
	}
	began := l.opt.Clock.Now()
	alone := l.opt.IO.Idle()
	err := l.probeDisk()
	s.add(l.opt.Clock.Now().Sub(began), alone)
	return err
}
