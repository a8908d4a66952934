package wal

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/probe"
)

var probeExpired = probe.New("the active log file was ended, because it had expired")

// The log has a copy of each record that a partition deletes. A partition deletes records only together with a
// checkpoint, a snapshot or its own removal, and afterwards they are never carried forward. So one rule erases them:
//
//  1. Options.ExpireAfter after such a write, its file and all older ones expire. They are freed like those of a full log.
//  2. After a grace period they are overdue. Groups that have given no checkpoint are then carried forward, and zeros
//     replace the bytes that new blocks have not overwritten (wipe.go).
//
// A busy log has freed and overwritten its files by then. Copies start no new deadline, so an idle log comes to rest.

// These periods are fractions of Options.ExpireAfter. Their comments give the values for DefaultExpireAfter.
const (
	ticksPerExpiry = 120 // The writer looks at expired files once in a tick: 2 s.
	graceTicks     = 45  // 90 s, which is enough for hintScans
	mergeTicks     = 5   // Writes within 10 s share a deadline.
	startTicks     = 5   // The replicas get 10 s to open before they are asked for checkpoints.
	hurriedPerTick = 4   // During a purge the writer looks every 500 ms.
)

// DefaultExpireAfter is the Options.ExpireAfter of a node.
const DefaultExpireAfter = 4 * time.Minute

// A purge may copy and wipe all that the log holds. The next one waits until that has been paid for at purgeBytesPerTick,
// and for leastPurgeTicks.
const (
	purgeBytesPerTick = 8 << 20
	leastPurgeTicks   = 2
)

// ErrNoSpaceToExpire is the result of Log.ExpiryObstacle if the disk is too full for copies of the live records.
var ErrNoSpaceToExpire = errors.New("the disk is too full to replace the files of the write-ahead log")

// deadline says when the files up to seq expire.
type deadline struct {
	seq uint32
	at  time.Time
}

// expiry is the part of the writer that frees files by age.
type expiry struct {
	deadlines []deadline // those that are not overdue yet
	covered   uint32     // the newest file that has had a deadline
	timer     clock.Timer
	armed     bool

	// Each of these is the newest file in its state, or 0.
	expired, overdue uint32
	// freeing is expired, unless there is an obstacle.
	freeing uint32

	purge      deadline // the purge under way; seq is 0 if there is none
	nextPurge  time.Time
	purgesDone atomic.Uint64

	obstacle atomic.Pointer[error]
}

// purges counts the requests of Log.Purge. Log.mu guards it.
type purges struct{ wanted, begun uint64 }

// Purge makes all present files expire soon, together with the files of deleted segments that are kept for reuse. It
// returns a number for Purged. Calls share a purge that has not begun yet, and purges are spaced by their cost.
func (l *Log) Purge() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.purges.wanted = l.purges.begun + 1
	l.expiryDue = true
	l.wake.Signal()
	return l.purges.wanted
}

// Purged reports whether the log's directory has lost all records that were deleted before that call of Purge.
func (l *Log) Purged(purge uint64) bool { return l.wr.expiry.purgesDone.Load() >= purge }

// ExpiryObstacle returns why the log keeps files that have expired, or nil.
func (l *Log) ExpiryObstacle() error {
	if err := l.wr.expiry.obstacle.Load(); err != nil {
		return *err
	}
	return nil
}

func (l *Log) expires() bool { return l.opt.ExpireAfter > 0 }

func (l *Log) ticks(n int64) time.Duration {
	return time.Duration(n) * l.opt.ExpireAfter / ticksPerExpiry
}

// expireFound gives deadlines to the files of earlier processes. Their deadlines were not stored, so they expire at once.
// The grace period counts from their last change, so that frequent restarts can't prolong it.
func (l *Log) expireFound() {
	if !l.expires() {
		return
	}

	e := &l.wr.expiry
	now := l.opt.Clock.Now()
	var age time.Duration // A file is at least as old as the next one, whatever the clock has done.
	for _, f := range slices.Backward(l.files.list[:len(l.files.list)-1]) {
		if info, err := l.opt.FS.Stat(f.name); err == nil {
			age = max(age, now.Sub(info.ModTime))
		}
		e.deadlines = append(e.deadlines, deadline{seq: f.seq, at: now.Add(-min(age, l.opt.ExpireAfter))})
	}

	if len(e.deadlines) > 0 {
		l.armExpiry(l.ticks(startTicks))
	}
}

// deletesRecords reports whether a partition may delete records with this item.
func (it *item) deletesRecords() bool {
	return it.kind == KindCheckpoint || it.kind == KindInstall || it.kind == KindRemove
}

// setDeadline makes the active file expire, unless it has a deadline.
func (l *Log) setDeadline() {
	e := &l.wr.expiry
	seq := l.wr.end.seq()
	if !l.expires() || e.covered == seq {
		return
	}
	e.covered = seq

	at := l.opt.Clock.Now().Add(l.opt.ExpireAfter)
	if n := len(e.deadlines); n > 0 && at.Sub(e.deadlines[n-1].at) < l.ticks(mergeTicks) {
		e.deadlines[n-1].seq = seq
		return
	}

	e.deadlines = append(e.deadlines, deadline{seq: seq, at: at})
	if !e.armed {
		l.armExpiry(l.opt.ExpireAfter)
	}
}

// armExpiry has Step call expire after d.
func (l *Log) armExpiry(d time.Duration) {
	e := &l.wr.expiry
	e.armed = true
	if e.timer != nil {
		e.timer.Reset(d)
		return
	}

	e.timer = l.opt.Clock.AfterFunc(d, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.expiryDue = true
		l.wake.Signal()
	})
}

// expire acts on the deadlines that have passed, if the timer or Purge has asked for that. planCarry and reclaim then
// free the files.
func (l *Log) expire() {
	l.mu.Lock()
	due := l.expiryDue && !l.closed && l.err == nil
	purgeWanted := l.purges.wanted > l.purges.begun
	l.expiryDue = false
	l.mu.Unlock()
	if !due || !l.expires() {
		return
	}

	e := &l.wr.expiry
	now := l.opt.Clock.Now()
	if e.purge.seq != 0 {
		l.continuePurge()
	}
	if purgeWanted && e.purge.seq == 0 && !now.Before(e.nextPurge) {
		l.beginPurge(now)
	}

	next := e.advance(now, l.ticks(graceTicks))
	l.beginFreeing()

	wipeUpTo := max(e.overdue, e.purge.seq, l.files.wipeUpTo.Load())
	l.files.wipeUpTo.Store(wipeUpTo)
	wiping := l.files.wiped.Load() < wipeUpTo
	if wiping || e.purge.seq != 0 {
		l.wakeBackground()
	}

	switch {
	case purgeWanted || e.purge.seq != 0:
		l.armExpiry(l.ticks(1) / hurriedPerTick)
	case wiping || l.files.oldest().seq <= e.expired:
		l.armExpiry(l.ticks(1))
	case !next.IsZero():
		l.armExpiry(min(next.Sub(now), l.opt.ExpireAfter))
	default:
		e.armed = false
	}
}

// advance updates expired and overdue. It returns when one of them changes next, or zero.
func (e *expiry) advance(now time.Time, grace time.Duration) (next time.Time) {
	e.deadlines = slices.DeleteFunc(e.deadlines, func(d deadline) bool {
		change := d.at
		if !now.Before(change) {
			e.expired = max(e.expired, d.seq)
			change = change.Add(grace)
		}
		if !now.Before(change) {
			e.overdue = max(e.overdue, d.seq)
			return true
		}

		if next.IsZero() || change.Before(next) {
			next = change
		}
		return false
	})
	return next
}

// beginFreeing lets planCarry examine the groups that need expired files. It ends the active file if that has expired.
func (l *Log) beginFreeing() {
	w := &l.wr
	e := &w.expiry
	e.freeing = 0
	if l.files.oldest().seq > e.expired {
		e.obstacle.Store(nil)
		return
	}

	obstacle := l.findObstacle()
	if obstacle == nil && w.end.seq() <= e.expired {
		probeExpired.Reached()
		obstacle = l.switchFile()
		if obstacle != nil && !errors.Is(obstacle, errNextFile) {
			l.fail(obstacle)
		}
	}
	e.obstacle.Store(&obstacle)
	if obstacle != nil {
		return
	}

	e.freeing = e.expired
	w.scanned = 0
	w.carryCredit = l.opt.MaxBytes // Each group is copied once, because the copies go to a file that has not expired.
}

// findObstacle returns why freeing the expired files could stop the log or lose records, or nil.
func (l *Log) findObstacle() error {
	free, err := l.opt.FS.FreeSpace(l.opt.Dir)
	tooFull := err == nil && free < uint64(2*l.usedBytes()+l.opt.FileBytes)
	if tooFull || l.back.spaceErr() != nil {
		return ErrNoSpaceToExpire
	}

	// The entries of a corrupt group are not carried forward. They may be the last copy, which Salvage can still read.
	for _, id := range l.Groups() {
		if g := l.Group(id); g != nil && g.Damage() != nil {
			return fmt.Errorf("the write-ahead log keeps its files until the corrupt replica with the log id %d is replaced", id)
		}
	}
	return nil
}

// usedBytes returns the bytes of all blocks in the log.
func (l *Log) usedBytes() int64 {
	s := &l.files
	s.mu.Lock()
	defer s.mu.Unlock()

	used := l.wr.end.off()
	for _, f := range s.list {
		used += f.end.Load()
	}
	return used
}

// beginPurge makes everything expire that the log's directory has now.
func (l *Log) beginPurge(now time.Time) {
	l.mu.Lock()
	l.purges.begun++
	l.mu.Unlock()

	e := &l.wr.expiry
	e.purge = deadline{seq: l.wr.end.seq(), at: now}
	e.deadlines = append(e.deadlines, e.purge)
	e.nextPurge = now.Add(l.ticks(max(leastPurgeTicks, l.usedBytes()/purgeBytesPerTick)))

	l.extents.Expire(now)
	l.endOrphanedExtents()
	if err := l.finishExtents(); err != nil {
		l.fail(err)
	}
}

// continuePurge ends the purge if nothing is left of its files and their extents.
func (l *Log) continuePurge() {
	e := &l.wr.expiry
	wiped := l.files.wiped.Load() >= e.purge.seq
	l.releaseCovered()

	if wiped && l.extents.Expired() {
		e.purge = deadline{}
		e.purgesDone.Add(1)
	}
}

// awaitsCheckpoint is costlyToCarry for an expired file, which has no hurry. A checkpoint can't help a group without
// live entries. A group with an extent always waits, because a copy would end its segment. mu must be held.
func (g *Group) awaitsCheckpoint(costly bool) bool {
	hasEntries := g.firstLive() < len(g.locs)
	return hasEntries && (costly || g.extent != nil)
}

// endOrphanedExtents finds the extents whose segments have been deleted, and ends those that are still being written.
// finishExtents must follow.
func (l *Log) endOrphanedExtents() {
	if !l.expires() {
		return
	}

	for _, id := range l.Groups() {
		g := l.Group(id)
		if g == nil {
			continue
		}

		for _, x := range g.extents {
			applied := x.first != 0 && x.first <= g.written.cpIndex // So it has become a segment, if it ever does.
			if applied && x.CheckOrphaned() && x == g.extent {
				l.endExtent(g)
			}
		}
	}
}
