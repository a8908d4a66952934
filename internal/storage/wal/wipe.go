package wal

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/base/probe"
)

var probeWiped = probe.New("zeros were written over the old blocks in a recycled log file")

// A recycled file has old blocks behind its own. StepBackground writes zeros over those that are left when the file that
// they belonged to is overdue (expiry.go). It works from the file's end towards the writer, which overwrites the rest.

// stale describes the old blocks in a file.
type stale struct {
	seq uint32 // the oldest file that they may have belonged to; 0 if that is unknown
	end int64  // there are only zeros from here on
}

// unknownStale stands for the content of a file from an earlier process.
var unknownStale = stale{end: math.MaxInt64}

// wiper is the part of fileSet that knows where old blocks are. prepareMu guards the fields that are not atomic.
type wiper struct {
	wipeUpTo atomic.Uint32 // the blocks of the files up to this one must go
	wiped    atomic.Uint32 // those of the files up to this one are gone

	recycled   []*file          // the files that have old blocks, and have not been freed
	staleSpare map[string]stale // by name; a spare from an earlier process is missing
	wipeFailed bool             // the last attempt has failed
}

// oldest returns the oldest file of the log.
func (s *fileSet) oldest() *file {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.list[0]
}

func (w *wiper) staleIn(spare string) stale {
	if known, ok := w.staleSpare[spare]; ok {
		return known
	}
	return unknownStale
}

// noteRecycled records that f was made from a spare file with the old blocks old.
func (w *wiper) noteRecycled(f *file, old stale) {
	f.stale = stale{seq: old.seq, end: min(old.end, f.allocated.Load())}
	w.recycled = append(w.recycled, f)
}

// noteSpare records that f has become a spare file, whose own blocks are old ones too.
func (w *wiper) noteSpare(f *file, spare string) {
	left := stale{seq: f.seq, end: f.claimed.Load()}
	if f.stale.end >= left.end {
		left = f.stale
	}
	w.staleSpare[spare] = left
}

// forget is for a file that is closed, or has no old blocks any more.
func (w *wiper) forget(f *file) {
	w.recycled = slices.DeleteFunc(w.recycled, func(other *file) bool { return other == f })
}

// wipe does one piece of the work that removes overdue bytes, and returns true if there may be more. After an error it
// tries again later. prepareMu must be held.
func (l *Log) wipe() (more bool) {
	if !l.expires() {
		return false
	}

	more, err := l.wipeFiles()
	if !more && err == nil {
		more, err = l.extents.TruncateOld(l.files.io)
	}

	if err != nil && !l.files.wipeFailed {
		l.opt.Logger.Warn("cannot remove deleted records from the write-ahead log's directory",
			slog.String("dir", l.opt.Dir), slog.Any("error", err))
	}
	l.files.wipeFailed = err != nil
	if err == nil {
		return more
	}

	l.back.mu.Lock()
	defer l.back.mu.Unlock()
	l.back.retryLater(l)
	return false
}

// wipeFiles is wipe for the log's own files.
func (l *Log) wipeFiles() (more bool, err error) {
	s := &l.files
	upTo := s.wipeUpTo.Load()

	if i := slices.IndexFunc(s.recycled, func(f *file) bool { return f.stale.seq <= upTo }); i >= 0 {
		return true, l.wipeFile(s.recycled[i])
	}

	// prepareNext has taken the spare that the log needs, so the others are deleted.
	s.mu.Lock()
	i := slices.IndexFunc(s.spares, func(name string) bool { return s.staleIn(name).seq <= upTo })
	if i < 0 {
		s.noteWiped(upTo)
		s.mu.Unlock()
		return false, nil
	}
	spare := s.spares[i]
	s.mu.Unlock()

	if err := s.discard(spare); err != nil {
		return false, err
	}
	delete(s.staleSpare, spare)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.spares = slices.Delete(s.spares, i, i+1)
	return true, nil
}

// noteWiped records that nothing is left of the files up to upTo, unless one of them has yet to be recycled. mu must be held.
func (s *fileSet) noteWiped(upTo uint32) {
	overdue := func(f *file) bool { return f.seq <= upTo }
	if !overdue(s.list[0]) && !slices.ContainsFunc(s.unneeded, overdue) && len(s.freed) == 0 {
		s.wiped.Store(upTo)
	}
}

// wipeFile writes one chunk of zeros over the last old blocks of f. A failed sync has the same effects as in prepareNext.
func (l *Log) wipeFile(f *file) (err error) {
	s := &l.files
	s.io.Transfer(iosched.Housekeeping, zeroChunk, func(bytes int64) { err = s.wipeChunk(f, bytes) })
	if !isSyncError(err) {
		return err
	}

	dropped, dropErr := s.dropNext(f)
	if !dropped {
		l.fail(err)
	}
	return errors.Join(err, dropErr)
}

// wipeChunk is wipeFile for the number of bytes that the I/O scheduler has granted.
func (s *fileSet) wipeChunk(f *file, bytes int64) error {
	if err := s.openZeroer(f); err != nil {
		return err
	}

	// Either claim sees the flag and waits for the lock, or its block is seen here.
	f.zeroMu.Lock()
	f.wiping.Store(true)
	claimed := f.claimed.Load()
	end := f.stale.end
	from := min(max(claimed, end-bytes), end)

	var err error
	if from < end {
		probeWiped.Reached()
		_, err = f.zeroer.WriteAt(zeros[:end-from], from)
	}
	f.wiping.Store(false)
	f.zeroMu.Unlock()
	if err != nil {
		return fmt.Errorf("wipe %s: %w", f.name, err)
	}

	more := from > claimed
	if err := f.storeZeros(from, end, more); err != nil {
		return err
	}

	f.stale.end = from
	if !more {
		f.stale = stale{}
		s.forget(f)
	}
	return nil
}
