package wal

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
)

// background is the state of StepBackground.
type background struct {
	stepMu sync.Mutex // one step at a time

	mu       sync.Mutex
	wake     *sync.Cond
	due      bool   // there may be work other than reads
	flushDue bool   // cached writes are to be synced
	endBoost func() // ends the I/O priority that wakeForFlush has raised; set with flushDue
	stopped  bool
	reads    []*prefetch // the requests of Prefetch, oldest first

	reserveErr error       // why the next file can't be prepared; see Stats.SpaceErr
	stuck      bool        // a freed file could not be recycled
	retry      clock.Timer // wakes StepBackground after a failure
	tidy       clock.Timer // wakes StepBackground to remove unneeded extents
}

const (
	zeroWindow    = 8 << 20 // bytes of zeros that are kept ahead of the active file's blocks
	retryInterval = time.Second
	// newFileShare is the part of the active file that must be filled before the next file is created: a sixteenth.
	newFileShare = 16
)

func (b *background) spaceErr() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.reserveErr
}

func (b *background) stop() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stopped = true
	for _, t := range []clock.Timer{b.retry, b.tidy} {
		if t != nil {
			t.Stop()
		}
	}
	b.wake.Broadcast()
}

func (l *Log) wakeBackground() {
	b := &l.back
	b.mu.Lock()
	b.due = true
	b.wake.Signal()
	b.mu.Unlock()
}

// wakeForFlush asks StepBackground to sync the cached writes. The sync waits for the step under way, so that step's I/O
// gets the priority of a commit meanwhile.
func (l *Log) wakeForFlush() {
	b := &l.back
	b.mu.Lock()
	defer b.mu.Unlock()

	if !b.flushDue {
		b.endBoost = l.files.io.Boost()
	}
	b.due = true
	b.flushDue = true
	b.wake.Signal()
}

// takeFlush says whether StepBackground is to sync the cached writes, and clears that request.
func (b *background) takeFlush() (due bool) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if !b.flushDue {
		return false
	}
	b.flushDue = false
	b.endBoost()
	return !b.stopped
}

// runBackground calls StepBackground whenever there is work, until Close stops it.
func (l *Log) runBackground() {
	defer l.wg.Done()
	b := &l.back
	for {
		b.mu.Lock()
		for !b.due && len(b.reads) == 0 && !b.stopped {
			b.wake.Wait()
		}
		stopped := b.stopped
		b.mu.Unlock()
		if stopped {
			l.dropReads()
			return
		}

		for l.StepBackground() {
			if b.isStopped() {
				break
			}
		}
	}
}

// BackgroundReady says whether StepBackground may have something to do.
func (l *Log) BackgroundReady() bool {
	b := &l.back
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.due || len(b.reads) > 0
}

func (b *background) isStopped() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.stopped
}

// StepBackground does one piece of the work that writes should not wait for: it syncs cached
// writes, reads entries ahead, recycles a file, makes the next file, or writes a chunk of zeros ahead of
// the blocks or over deleted records. It returns true if there is more to do.
func (l *Log) StepBackground() (more bool) {
	b := &l.back
	b.stepMu.Lock()
	defer b.stepMu.Unlock()

	if b.takeFlush() {
		l.wr.flusher.flush(l)
		return true
	}
	if p := b.takeRead(); p != nil {
		p.run(l)
		return true
	}

	b.mu.Lock()
	b.due = false
	b.mu.Unlock()
	if b.isStopped() || l.failure() != nil {
		return false
	}

	l.files.prepareMu.Lock()
	defer l.files.prepareMu.Unlock()
	more, err := l.prepare()
	l.noteSpace(err)
	return more && err == nil || l.wipe()
}

// prepare does the first of these that is needed:
//
//  1. It removes an extent that is not needed any more.
//  2. It recycles a freed file.
//  3. It writes zeros ahead of the blocks in the active file.
//  4. It prepares the next file.
//
// It returns true if there is more to do. prepareMu must be held.
func (l *Log) prepare() (more bool, err error) {
	s := &l.files
	removed, err := l.extents.Tidy()
	if removed {
		l.noteUnremoved(err)
		return true, nil
	}

	reclaimed, reused, err := s.reclaimOne(l.mostSpares())
	if reused {
		l.stats.recycled.Add(1)
	}
	l.noteStuck(err)
	if reclaimed {
		return true, nil
	}

	active := s.active()
	used := l.usedOf(active)
	if active.allocated.Load() < min(s.fileBytes, used+zeroWindow) {
		_, err := s.zeroAhead(active)
		if isSyncError(err) {
			l.fail(err)
		}
		return err == nil, err
	}

	return l.prepareNext(used)
}

// prepareNext creates the next file, or writes a chunk of zeros to it. used is how far the active file is filled. It
// returns true if there is more to do. prepareMu must be held.
func (l *Log) prepareNext(used int64) (more bool, err error) {
	s := &l.files
	s.mu.Lock()
	next := s.next
	hasSpare := len(s.spares) > 0
	s.mu.Unlock()

	if next == nil {
		if !hasSpare && used*newFileShare < s.fileBytes {
			return false, nil // A new file takes space, so it is made only once the active one is in use.
		}
		f, err := s.makeFile()
		if err != nil {
			return false, err
		}

		s.mu.Lock()
		s.next = f
		s.mu.Unlock()
		return true, nil
	}

	// The next file is filled with zeros twice as fast as the active file is filled with blocks.
	if next.allocated.Load() >= min(s.fileBytes, 2*used) {
		return false, nil
	}
	more, err = s.zeroAhead(next)

	// After a failed sync the file's content on the disk is unknown. An empty file is simply replaced. If the writer has
	// begun to use it meanwhile, blocks may be lost.
	if isSyncError(err) {
		dropped, dropErr := s.dropNext(next)
		if !dropped {
			l.fail(err)
		}
		err = errors.Join(err, dropErr)
	}
	return more && err == nil, err
}

// mostSpares returns the maximum number of freed files to keep for reuse. The log grows while it waits for the
// checkpoints of many groups, and then frees several files at once. Keeping them saves filling new files with zeros.
func (l *Log) mostSpares() int {
	if !l.hasAmpleSpace() {
		return 1
	}
	return int(l.opt.MaxBytes / l.opt.FileBytes / 2)
}

// usedOf returns how far the active file is filled. The value may be slightly old.
func (l *Log) usedOf(f *file) int64 {
	p := pos(l.endHint.Load())
	if p.seq() != f.seq {
		return headerSize
	}
	return p.off()
}

// noteStuck logs that a freed file could neither be reused nor deleted, and has it tried again
// after retryInterval.
func (l *Log) noteStuck(err error) {
	b := &l.back
	b.mu.Lock()
	defer b.mu.Unlock()

	if err != nil && !b.stuck {
		l.opt.Logger.Warn("cannot recycle a log file", slog.String("dir", l.opt.Dir), slog.Any("error", err))
	}
	b.stuck = err != nil
	if b.stuck {
		b.retryLater(l)
	}
}

// tidyAfter makes the background remove extents that are not needed any more, once d has passed.
func (l *Log) tidyAfter(d time.Duration) {
	if d == 0 {
		l.wakeBackground()
		return
	}
	l.back.mu.Lock()
	defer l.back.mu.Unlock()
	l.back.wakeAfter(l, &l.back.tidy, d)
}

// retryLater wakes the background after retryInterval. mu must be held.
func (b *background) retryLater(l *Log) { b.wakeAfter(l, &b.retry, retryInterval) }

// wakeAfter wakes the background after d. It resets the timer, or creates it on first use. mu must be held.
func (b *background) wakeAfter(l *Log, timer *clock.Timer, d time.Duration) {
	if b.stopped {
		return
	}

	if *timer == nil {
		*timer = l.opt.Clock.AfterFunc(d, l.wakeBackground)
	} else {
		(*timer).Reset(d)
	}
}

// noteSpace records whether the next file can be prepared. If not, it is tried again after
// retryInterval.
func (l *Log) noteSpace(err error) {
	b := &l.back
	b.mu.Lock()
	defer b.mu.Unlock()

	if err == nil {
		if b.reserveErr != nil {
			l.opt.Logger.Info("the write-ahead log has space again", slog.String("dir", l.opt.Dir))
		}
		b.reserveErr = nil
		return
	}

	if b.reserveErr == nil {
		l.opt.Logger.Error("cannot prepare the next log file; free space on the disk",
			slog.String("dir", l.opt.Dir), slog.Any("error", err))
	}
	b.reserveErr = fmt.Errorf("%w: %w", ErrNoReserve, err)
	b.retryLater(l)
}
