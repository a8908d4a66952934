package wal

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/chronik-go/chronik/internal/base/iosched"
)

// delays holds the write latency that the log has measured since the last call of Probe. Log.mu guards it.
type delays struct {
	longest time.Duration // from the queueing of a write to the end of its group commit
	written bool          // a group commit had more than a probe
}

// Probe returns the longest time that a write has taken since the last call, or is taking now. If the log was idle,
// Probe queues a write and sync of one sector, and the next call returns their latency. That write does not grow the
// log. Probe does not block.
func (l *Log) Probe() time.Duration {
	unfinished := l.Stalled()
	l.mu.Lock()
	defer l.mu.Unlock()
	noted := l.delays
	l.delays = delays{}

	idle := !noted.written && unfinished == 0 && len(l.queue) == 0
	if idle && !l.closed {
		l.enqueue(&item{probe: true}, 0)
	}
	return max(noted.longest, unfinished)
}

// CatchingUp reports whether the disk is busy with a catch-up, as its source or its target. sync is how long the disk has
// recently taken for a small sync, including the wait behind background I/O.
func (l *Log) CatchingUp() (busy bool, sync time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()

	busy = l.opt.Clock.Now().Sub(l.catchUpAt) < paceMemory || l.opt.IO.Active(iosched.CatchUp)
	return busy, time.Duration(l.wr.latency.least.Load())
}

// Written returns the bytes that were written to the log and to extents. Unlike Stats it takes no lock.
func (l *Log) Written() uint64 { return l.stats.bytes.Load() + l.stats.placed.Load() }

func onlyProbe(items []*item) bool { return len(items) == 1 && items[0].probe }

// noteCommit records a group commit that has just ended, and has written bytes.
func (l *Log) noteCommit(items []*item, bytes int64) {
	if len(items) == 0 {
		return
	}

	p := &l.wr.pace
	now := l.opt.Clock.Now()
	p.ended(now, l.SyncLatency())
	l.opt.IO.Committed(iosched.Stats{Bytes: bytes, Operations: 1, Waited: p.waited}, min(catchUpBytes(items), bytes))

	took := now.Sub(p.began) + p.waited
	l.mu.Lock()
	defer l.mu.Unlock()
	l.delays.longest = max(l.delays.longest, took)
	l.delays.written = l.delays.written || !onlyProbe(items)
}

func catchUpBytes(items []*item) (bytes int64) {
	for _, it := range items {
		if it.flow.catchUp {
			bytes += it.bytes
		}
	}
	return bytes
}

// probeDisk writes the anchor again, unchanged, and syncs it. A failed write is ignored as in
// putAnchor, and so is a full disk. Any other failure of the sync stops the log.
func (l *Log) probeDisk() error {
	a := &l.wr.anchor
	if a.f == nil || a.stated == 0 {
		return nil
	}

	if _, err := a.f.WriteAt(encodeAnchor(a.stated), 0); err != nil {
		return nil
	}
	if err := a.f.SyncData(); err != nil && !errors.Is(err, syscall.ENOSPC) {
		return fmt.Errorf("fdatasync %s: %w", a.f.Name(), err)
	}
	return nil
}
