package wal

import (
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/probe"
)

var probePostponed = probe.New("a write was postponed to a later group commit")

const (
	// commitTime is how long a group commit should take on a saturated disk. A small write waits for one such commit.
	commitTime = 30 * time.Millisecond
	// syncsPerCommit lengthens that time on a disk with slow syncs, so that they do not dominate it.
	syncsPerCommit = 8
	// bulkOnly is the factor by which commits are longer while no small writes compete with them. Each commit to
	// extents costs a write of the file system's journal.
	bulkOnly = 4
	// leastCommit is the smallest budget of a group commit, and firstCommit that of a new log, in bytes.
	leastCommit = 512 << 10
	firstCommit = 2 << 20
	// quickSync is the sync latency for each multiple of which a commit may write to Limits.CommitExtents more extents.
	quickSync = 2 * time.Millisecond
	// On a disk with slower syncs, the writer pauses after a small commit of manyWrites, for longestPause at most.
	manyWrites   = 8
	longestPause = 3 * time.Millisecond
	// paceMemory is how long a backlog and a small write are remembered.
	paceMemory = time.Second
)

// pace sizes group commits by their duration, and measures the backlog. Only the writer changes it.
type pace struct {
	budget  int64     // in bytes; 0 stands for firstCommit
	smallAt time.Time // when a small write last passed others
	peak    atomic.Pointer[backlog]

	extentTimes extentTimes

	// These fields describe the last group commit.
	began  time.Time // changed under Log.mu
	writes int
	bytes  int64
	waited time.Duration // by its oldest write, before it began
	slow   bool          // it took much longer than a sync
	// extents is how many it has written to, and growing says that it took nothing, because all pieces wait to grow.
	extents int
	growing bool
}

// backlog is how long postponed writes had waited at some time.
type backlog struct {
	wait time.Duration
	at   time.Time
}

// Backlog reports whether the disk is saturated, so that writes have recently been postponed, and how long they have
// waited. The wait of a catch-up does not count.
func (l *Log) Backlog() (wait time.Duration, saturated bool) {
	return l.wr.pace.backlog(l.opt.Clock.Now())
}

// backlog returns the peak, which fades within paceMemory.
func (p *pace) backlog(now time.Time) (wait time.Duration, saturated bool) {
	peak := p.peak.Load()
	if peak == nil || now.Sub(peak.at) >= paceMemory {
		return 0, false
	}

	percent := 100 - 100*now.Sub(peak.at)/paceMemory
	return peak.wait * percent / 100, true
}

// stalledSince returns since when a queued item has waited for the disk. Its wait for a turn does not count, because the
// disk was making progress meanwhile.
func (p *pace) stalledSince(it *item) time.Time {
	if it.queuedAt.Before(p.began) {
		return p.began
	}
	return it.queuedAt
}

// begin records that a group commit takes items, and leaves others in the queue.
func (p *pace) begin(now time.Time, items, left []*item) {
	p.began = now
	p.waited = longestWait(items, now)
	p.writes = len(items)
	p.bytes = bytesOf(items)
	p.growing = len(items) == 0 && len(left) > 0

	if len(left) > 0 {
		faded, _ := p.backlog(now)
		p.peak.Store(&backlog{max(faded, longestWait(left, now)), now})
	}
}

// ended records the end of that commit. sync is the latency of a small sync.
func (p *pace) ended(now time.Time, sync time.Duration) {
	took := now.Sub(p.began)
	target := max(commitTime, syncsPerCommit*sync)

	p.slow = took > target/2
	p.budget = nextBudget(p.budget, p.bytes, took, target)
	p.extentTimes.add(took, p.extents)
}

// pause returns how long the writer waits before the next commit, for which writes are queued. sync is the latency of a
// small sync.
//
// Many small writes would keep a slow disk busy without a break, and use up the IOPS that flushes need. With the pause
// there are a third fewer commits. A few clients that each wait for their write get no pause.
func (p *pace) pause(now time.Time, sync time.Duration) time.Duration {
	if p.growing {
		return longestPause
	}
	if sync < quickSync || p.writes < manyWrites || p.bytes >= smallSync {
		return 0
	}

	next := p.began.Add(sync + min(sync*3/4, longestPause))
	return min(max(next.Sub(now), 0), longestPause) // The commit may have had no sync.
}

// nextBudget returns the budget after a commit of bytes, so that a full commit takes the target time. Small commits
// say nothing about the disk's throughput.
func nextBudget(budget, bytes int64, took, target time.Duration) int64 {
	if bytes < leastCommit/2 {
		return budget
	}

	// The budget moves halfway to the size that would have taken the target time.
	proportional := bytes * target.Microseconds() / max(took.Microseconds(), 1)
	if took < target {
		// A quick commit justifies at most four times its size, and never lowers the budget.
		proportional = max(min(proportional, 4*bytes), budget)
	}
	return max((budget+proportional)/2, leastCommit)
}

// takeQueued removes the items of the next group commit from the queue. mu must be held.
func (l *Log) takeQueued(carry []carried) []*item {
	items := l.queue
	l.queue = l.wr.items
	l.wr.items = nil

	now := l.opt.Clock.Now()
	if len(items) == 0 {
		l.wr.pace.begin(now, nil, nil) // The commit may still carry groups forward.
		return items
	}

	if l.err == nil {
		var later []*item
		items, later = l.wr.turns.split(items, l.commitLimit(now), carry)
		l.queue = append(l.queue, later...)
	}
	l.queued = bytesOf(l.queue)
	if l.wr.turns.passed {
		l.wr.pace.smallAt = now
	}

	for _, it := range l.queue {
		probePostponed.Reached()
		if it.flow.catchUp { // Its wait says nothing about the disk's health.
			it.queuedAt = now
			l.catchUpAt = now
		}
	}

	if len(items) > 0 {
		l.committingSince.Store(new(l.wr.pace.stalledSince(items[0])))
	}
	l.wr.pace.begin(now, items, l.queue)
	return items
}

// commitLimit returns the limits of the next group commit. The syncs of extents run concurrently, so a disk with slow
// syncs needs more of them for the same throughput.
func (l *Log) commitLimit(now time.Time) commitLimit {
	p := &l.wr.pace
	if p.budget == 0 {
		p.budget = firstCommit
	}

	extentsFactor := 1 + int(l.SyncLatency()/quickSync)
	limit := commitLimit{
		bytes:      min(p.budget, l.opt.Limits.CommitBytes),
		extents:    l.opt.Limits.CommitExtents * extentsFactor,
		smallFirst: p.slow,
		stretch:    1,
		growth:     l.growth(now),
	}
	if now.Sub(p.smallAt) >= paceMemory {
		limit.stretch = bulkOnly
		limit.stretchedExtents = bulkOnly * l.opt.Limits.CommitExtents
	}
	return limit
}

func bytesOf(items []*item) (bytes int64) {
	for _, it := range items {
		bytes += it.bytes
	}
	return bytes
}

func longestWait(items []*item, now time.Time) (wait time.Duration) {
	for _, it := range items {
		wait = max(wait, now.Sub(it.queuedAt))
	}
	return wait
}
