package partition

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/probe"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

var probeTrimmed = probe.New("a segment was copied without its records below the log start")

// startTrimShare is the part of Limits.TrimDelay that a start waits: ten seconds by default.
const startTrimShare = 15

// trimmer removes the deleted records from a replica's first segment (segment.Trim). It waits for Limits.TrimDelay, so that
// one copy serves many deletions, and a busy partition has deleted the whole segment by then.
type trimmer struct {
	anyCost    atomic.Bool // an erasure waits for it
	compacting atomic.Bool // a compaction pass is under way, which a trim would restart

	// These fields are used by the manager's step with the store acquired, and while the store is closed.
	base  int64     // of the segment that was last seen with deleted records
	since time.Time // when it was first seen so; zero if there is none
	job   *segment.Trim
	log   *segment.Log // of job
}

// trimQueue lets one replica of the node copy at a time, which bounds the memory and the disk space of the copies.
type trimQueue struct {
	mu      sync.Mutex
	running *Partition
	waiting []*Partition
}

// take reports whether p may copy. Otherwise release schedules it.
func (q *trimQueue) take(p *Partition) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.running != nil {
		q.waiting = append(q.waiting, p)
		return false
	}

	q.running = p
	return true
}

// release schedules all that wait, because some may have been closed.
func (q *trimQueue) release(m *Manager) {
	q.mu.Lock()
	waiting := q.waiting
	q.running = nil
	q.waiting = nil
	q.mu.Unlock()

	for _, p := range waiting {
		m.enqueue(p, taskTrim)
	}
}

// untrimmed is segment.Log.Untrimmed without the records that have only been offloaded to object storage.
func (p *Partition) untrimmed(l *segment.Log) (base int64, ok bool) {
	base, ok = l.Untrimmed()
	return base, ok && base < p.offsets.LogStart()
}

// trimAtStart schedules the trim that an earlier process has left. It waits only for the start's other work, or frequent
// restarts would prevent it.
func (p *Partition) trimAtStart() {
	_ = p.store.With(func(l *segment.Log) error {
		if _, ok := p.untrimmed(l); ok {
			m := p.manager
			m.later(m.cfg.Limits.TrimDelay/startTrimShare, func() { m.enqueue(p, taskTrim) })
		}
		return nil
	})
}

// trimIfDue schedules a trim once the same segment has had deleted records for Limits.TrimDelay.
func (p *Partition) trimIfDue(l *segment.Log, now time.Time) {
	t := &p.trimmer
	base, ok := p.untrimmed(l)
	switch {
	case !ok:
		t.since = time.Time{}
	case t.since.IsZero() || base != t.base:
		t.base = base
		t.since = now
	case now.Sub(t.since) >= p.manager.cfg.Limits.TrimDelay:
		p.manager.enqueue(p, taskTrim)
	}
}

// stepTrim begins a trim or copies a piece, and reports whether there is more to do. After a failure the next maintenance
// begins again.
func (p *Partition) stepTrim() (more bool) {
	t := &p.trimmer
	g := p.store.Acquire()
	defer p.store.Release()
	if g == nil {
		return false
	}

	var done bool
	var err error
	switch {
	case t.job == nil:
		if !p.mayTrim(g.Log) || !p.manager.trims.take(p) {
			return false
		}
		t.log = g.Log
		t.job, err = g.BeginTrim(clock.Expiry(p.manager.cfg.Clock), t.anyCost.Swap(false))
		done = t.job == nil
	case t.log != g.Log || p.health.Ineligible():
		err = segment.ErrReplaced
	default:
		done, err = t.job.Step()
	}
	if !done && err == nil {
		return true
	}

	if err == nil {
		t.since = time.Time{}
	}
	if err == nil && t.job != nil {
		probeTrimmed.Reached()
	}
	if err != nil && !errors.Is(err, segment.ErrReplaced) {
		p.logger.Warn("failed to remove deleted records from a segment", "error", err)
		p.upkeep.stopIfFailed(g.Log)
	}
	p.endTrim()
	return false
}

// mayTrim reports whether a trim can begin. A full disk is left to Manager.shorten.
func (p *Partition) mayTrim(l *segment.Log) bool {
	_, wanted := p.untrimmed(l)
	healthy := !p.health.Ineligible() && p.role.Fault() == nil
	return wanted && healthy && !p.trimmer.compacting.Load() && p.manager.writable(false) == nil
}

// endTrim gives up the trim under way, if there is one, and lets the next replica begin.
func (p *Partition) endTrim() {
	t := &p.trimmer
	if t.log == nil {
		return
	}

	if t.job != nil {
		t.job.Abort()
	}
	t.job = nil
	t.log = nil
	p.manager.trims.release(p.manager)
}
