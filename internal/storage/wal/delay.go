package wal

import (
	"errors"
	"fmt"
	"syscall"
	"time"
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
	if !noted.written && unfinished == 0 && len(l.queue) == 0 && !l.closed {
		l.enqueue(&item{probe: true}, 0)
	}
	return max(noted.longest, unfinished)
}

// Written returns the bytes that were written to the log and to extents. Unlike Stats it takes no lock.
func (l *Log) Written() uint64 { return l.stats.bytes.Load() + l.stats.placed.Load() }

func onlyProbe(items []*item) bool { return len(items) == 1 && items[0].probe }

// noteDelay records the time of a group commit that has just ended.
func (l *Log) noteDelay(items []*item) {
	if len(items) == 0 {
		return
	}
	took := l.Stalled()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.delays.longest = max(l.delays.longest, took)
	l.delays.written = l.delays.written || !onlyProbe(items)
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
