package partition

import (
	"errors"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// An erasure hastens what would happen anyway. The replica rolls its active segment, compacts its log beyond a tombstone
// at any dirty ratio, and has the write-ahead log purge its files. The state is in memory only, because the caller
// repeats its request until it is done.

// The reasons why Erase is not done yet. Those of the first group pass by themselves.
var (
	ErrEraseBehind      = errors.New("it has not applied the deletion yet")
	ErrEraseNotBegun    = errors.New("it has not begun the erasure")
	ErrEraseCompacting  = errors.New("it is compacting the partition")
	ErrErasePurging     = errors.New("it is replacing the files of its write-ahead log")
	ErrEraseTransaction = errors.New("an open transaction holds up compaction")
	ErrErasePaused      = errors.New("compaction is paused for a backup, an upload, a restore or a repair")

	ErrEraseYoung      = errors.New("the records are younger than min.compaction.lag.ms")
	ErrEraseUnreadable = errors.New("a batch before the tombstone can't be decoded, so compaction keeps it")
	ErrEraseOffloaded  = errors.New("the oldest records are in object storage only, so the partition can't be compacted")
)

// A pass reads the whole log. So after each forced one, the next erasure waits erasePause times as long, and leastErasePause.
const (
	erasePause      = 3
	leastErasePause = time.Second
)

// erasure is the progress of a replica's erasures. Its offsets are those after tombstones.
type erasure struct {
	mu        sync.Mutex
	wanted    int64     // the highest that was asked for
	forced    int64     // a pass is due as soon as it can reach this one
	forcing   bool      // that was the reason for the latest pass
	notBefore time.Time // forced does not rise until then

	purge   uint64     // the number of the purge under way (wal.Log.Purge); 0 if there is none
	purging purgeScope // of that purge
	erased  purgeScope // of the last one that has completed
}

// purgeScope says what a purge removes: the records that were deleted at the time of its request.
type purgeScope struct {
	at        time.Time
	compacted int64 // the log was compacted up to here
}

// Erase removes from this node's files the records that the tombstone at an offset has deleted. With the offset -1 it
// removes all that were deleted before the time since, when the leader's log began at logStart. It does not block. It
// returns nil once the records are gone, and until then the reason. Without begin it forces no new compaction. The topic
// must be compacted.
func (p *Partition) Erase(tombstone, logStart int64, since time.Time, begin bool) error {
	if !p.Opened() || tombstone >= p.offsets.HighWatermark() || p.offsets.LogStart() < logStart {
		return ErrEraseBehind
	}

	end := tombstone + 1
	wanted := purgeScope{compacted: end}
	if tombstone < 0 { // Otherwise a repeated erasure builds on the purge of the first.
		wanted.at = since
	}

	e := &p.erasure
	e.mu.Lock()
	if begin {
		e.wanted = max(e.wanted, end)
	}
	begun := end <= e.wanted
	e.mu.Unlock()
	if !begun {
		return ErrEraseNotBegun
	}

	return p.store.With(func(l *segment.Log) error {
		p.forceCompaction(l)

		st := l.State()
		compacted := max(st.DurableClean, st.Start)
		e.forgetPurgesBeyond(compacted)
		if compacted < end {
			return p.whyUncompacted(l, end)
		}
		return p.purge(l, compacted, wanted)
	})
}

// forceCompaction makes a pass due for the erasures that wait, once that for the earlier ones has ended.
func (p *Partition) forceCompaction(l *segment.Log) {
	st := l.State()
	now := p.manager.cfg.Clock.Now()

	e := &p.erasure
	e.mu.Lock()
	compacted := max(st.Clean, st.Start)
	if e.forced <= compacted && !now.Before(e.notBefore) {
		e.forced = e.wanted
	}
	forced := e.forced
	e.mu.Unlock()

	if forced > compacted && forced > st.ClosedEnd {
		l.CloseAt(forced)
	}
}

// forces reports whether an erasure waits for a pass over c.
func (e *erasure) forces(c segment.Cleanable) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.forcing = c.From < e.forced && e.forced <= c.To
	return e.forcing
}

// passEnded notes a compaction pass, whatever its outcome.
func (e *erasure) passEnded(began, now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.forcing {
		e.forcing = false
		e.notBefore = now.Add(max(erasePause*now.Sub(began), leastErasePause))
	}
}

// forgetPurgesBeyond is for a log that is compacted less than it was, because a repair or a full copy has brought records
// back.
func (e *erasure) forgetPurgesBeyond(compacted int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.erased.compacted > compacted || e.purging.compacted > compacted {
		e.erased = purgeScope{}
		e.purging = purgeScope{}
		e.purge = 0
	}
}

// whyUncompacted returns what keeps the log from being compacted up to end.
func (p *Partition) whyUncompacted(l *segment.Log, end int64) error {
	if p.tier.List().Serves() {
		return ErrEraseOffloaded
	}
	if !p.mayCompact() {
		return ErrErasePaused
	}

	now := clock.Expiry(p.manager.cfg.Clock)
	stable := p.offsets.LastStable()
	cleanable := l.Cleanable(stable, now, p.manager.topicConfig(p.topic).Compaction.MinLag)
	withoutLag := l.Cleanable(stable, now, 0)

	st := l.State()
	stalled := cleanable.From > max(st.Clean, st.Start) && cleanable.From >= end
	switch {
	case stalled:
		return ErrEraseUnreadable
	case cleanable.To < min(end, withoutLag.To):
		return ErrEraseYoung
	case withoutLag.To < min(end, st.ClosedEnd):
		return ErrEraseTransaction
	}
	return ErrEraseCompacting
}

// purge removes what is left of the wanted records, in a log that is compacted far enough.
func (p *Partition) purge(l *segment.Log, compacted int64, wanted purgeScope) error {
	log := p.manager.cfg.Log
	e := &p.erasure
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.purge != 0 && log.Purged(e.purge) {
		e.erased = e.purging
		e.purge = 0
	}
	if wanted.compacted <= e.erased.compacted && !wanted.at.After(e.erased.at) {
		return nil
	}

	if e.purge == 0 {
		if err := p.oldFilesLeft(l); err != nil {
			return err
		}
		e.purging = purgeScope{at: p.manager.cfg.Clock.Now(), compacted: compacted}
		e.purge = log.Purge()
	}

	if obstacle := log.ExpiryObstacle(); obstacle != nil {
		return obstacle
	}
	return ErrErasePurging
}

// oldFilesLeft returns an error while the replica's directory may have deleted records.
func (p *Partition) oldFilesLeft(l *segment.Log) error {
	if !p.mayCompact() || p.stager.Busy() || p.store.HasUnused() {
		return ErrErasePaused
	}

	if _, ok := p.untrimmed(l); ok {
		p.trimmer.anyCost.Store(true)
		p.manager.enqueue(p, taskTrim)
		return ErrEraseCompacting
	}
	if l.State().OldFiles {
		return ErrEraseCompacting
	}
	return nil
}
