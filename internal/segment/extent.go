package segment

import (
	"errors"
	"math"
	"slices"

	"github.com/chronik-go/chronik/internal/extent"
	"github.com/chronik-go/chronik/internal/probe"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/seal"
)

var (
	probeTaken    = probe.New("a segment went on in an extent that had ended")
	probeSeparate = probe.New("a segment got a copy of its extent, because the log still needed the rest")
	probeEmpty    = probe.New("an extent took the place of an empty segment")
)

// The write-ahead log writes the batches of a busy partition to extents, files that hold nothing
// else (package extent). When such batches are committed, the partition's log links the extent
// under the name of its next segment, instead of writing the batches again.
//
// An extent may also hold batches that are not committed yet, and perhaps never will be. They lie
// behind the segment's size, where no reader looks. A restart removes them, like everything behind
// the partition's last checkpoint (CutTail).
//
// Only the last segment can share its file with the write-ahead log. It needs a file of its own
// before another segment follows, and before batches are appended that are not in the extent. Then
// it takes the file over (ownLocked) or, if the write-ahead log may still need the bytes behind the
// segment, gets a copy (separate).

// Filling lets a partition end an extent at the limits at which a segment would end. It is the
// state of the extent that is being written.
type Filling struct {
	base, timestamp int64
	aborted         int // transactions
}

// BeginFilling returns the Filling of an extent that begins with these batches.
func BeginFilling(batches []byte) (Filling, error) {
	h, err := record.CheckHeader(batches)
	return Filling{base: h.BaseOffset, timestamp: seal.HeaderTime(h)}, err
}

// Takes reports whether a segment that begins with f and has size bytes may hold the next batches
// as well. If it returns true, the batches count as added.
func (f *Filling) Takes(batches []byte, size int64, cfg Config) bool {
	cfg = cfg.WithDefaults()
	// Each index has at most one entry for every IndexIntervalBytes.
	most := min(cfg.SegmentBytes, int64(cfg.IndexBytes/timeEntrySize-1)*int64(max(cfg.IndexIntervalBytes, 1)))
	if size+int64(len(batches)) > most || f.aborted >= maxAborted {
		return false
	}
	aborted := 0
	for rest := batches; len(rest) > 0; {
		h, err := record.CheckHeader(rest)
		if err != nil || h.Size() > len(rest) || h.LastOffset()-f.base > math.MaxInt32 {
			return false
		}
		if at := seal.HeaderTime(h); f.timestamp >= 0 && at-f.timestamp > cfg.SegmentAge.Milliseconds() {
			return false
		}
		if h.IsControl() {
			if m, err := record.ParseMarker(rest[:h.Size()]); err == nil && !m.Commit {
				aborted++
			}
		}
		rest = rest[h.Size():]
	}
	f.aborted += aborted
	return true
}

// ownLocked takes over the segment's file from the write-ahead log, if that allows it, and reports
// whether only this log writes to the file. mu must be held.
func (s *segment) ownLocked() bool {
	if s.extent != nil && s.extent.TakeOver(s.size) {
		probeTaken.Reached()
		s.extent, s.dirty = nil, true // the file may have become shorter since the last flush
	}
	return s.extent == nil
}

// makeWay prepares the last segment for batches at a place. It deals with the two cases that need
// flushMu:
//
//   - The write-ahead log may still need the segment's extent, and the batches are not the next
//     ones in it: the segment gets a file of its own.
//   - The batches begin an extent, and the last segment is empty. The extent needs the file name of
//     that segment, so it replaces the segment.
//
// committed is that of append.
func (l *Log) makeWay(at extent.Place, committed bool) error {
	l.mu.Lock()
	s := l.activeLocked()
	if s == nil {
		l.mu.Unlock()
		return nil
	}
	next := s.extent != nil && s.extent == at.File && s.size == at.Off
	shared := !next && !s.ownLocked()
	empty := at.File != nil && at.Off == 0 && s.size == 0 && s.base == l.end
	l.mu.Unlock()
	if !shared && (!empty || next) {
		return nil
	}
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	if shared {
		if err := l.separate(committed); err != nil {
			return l.fail(err)
		}
	}
	if empty {
		return l.fail(l.replaceEmpty(at.File))
	}
	return nil
}

// enter returns the segment for batches at a place, and whether its file has them already. Call
// makeWay first. The caller holds appendMu.
func (l *Log) enter(active *segment, at extent.Place) (_ *segment, there bool, err error) {
	switch {
	case at.File == nil:
		return active, false, nil
	case active != nil && active.extent == at.File:
		return active, true, nil
	case at.Off > 0 || at.File == l.notLinked:
		return active, false, nil
	}
	if err := l.seal(active); err != nil {
		return nil, false, err
	}
	if s := l.link(at.File, fileName(l.EndOffset(), logExt)); s != nil {
		l.add(s)
		return s, true, nil
	}
	return active, false, nil
}

// link gives an extent a name in the log's directory, and returns a segment for it. It returns nil
// if the file can't have another name: some file systems have no links, and the two directories may
// be on different ones. Then the extent's batches are written like any others.
func (l *Log) link(x *extent.File, name string) *segment {
	if err := x.Link(l.file(name)); err != nil {
		if l.notLinked == nil {
			l.logger.Warn("records are written twice, because their file can't have a second name", "file", x.Name(), "name", l.file(name), "error", err)
		}
		l.notLinked = x
		return nil
	}
	s := l.newSegment(l.EndOffset(), 0)
	s.loaded, s.exactTimes, s.extent = true, true, x
	return s
}

// replaceEmpty puts an extent in the place of the last segment, which is empty. The caller holds
// flushMu and appendMu.
func (l *Log) replaceEmpty(x *extent.File) error {
	l.mu.RLock()
	old := l.activeLocked()
	l.mu.RUnlock()
	name, tmp := fileName(old.base, logExt), fileName(old.base, linkExt)
	s := l.link(x, tmp)
	if s == nil {
		return nil
	}
	if err := l.files.fs.Rename(l.file(tmp), l.file(name)); err != nil {
		return errors.Join(ioErr("rename", l.file(name), err), l.removeFile(tmp))
	}
	probeEmpty.Reached()
	old.forget()
	l.mu.Lock()
	defer l.mu.Unlock()
	old.gone = true
	l.segs = append(slices.Clone(l.segs[:len(l.segs)-1]), s)
	l.newNames, l.pointCurrent = true, false
	return nil
}

// separate gives the last segment a file of its own. If the write-ahead log may still need the
// present file, separate copies the segment. That is rare: it happens when a follower fetches
// batches that its log lacks, or when a repair rebuilds the segment. Unless a committed batch needs
// it, the copy must leave space for those (Files.SetRoom). The caller holds flushMu and appendMu.
func (l *Log) separate(committed bool) error {
	l.mu.Lock()
	s := l.activeLocked()
	own := s == nil || s.ownLocked()
	released := !own && s.extent.Released() // under mu, because makeWay may take the file over
	l.mu.Unlock()
	if own {
		return nil
	}
	if released { // the bytes behind the segment were never committed, or the write-ahead log has copied them
		if err := s.log.Truncate(s.size); err != nil {
			return err
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		s.extent, s.dirty = nil, true
		return nil
	}
	probeSeparate.Reached()
	return replaceByCopy(l, s, logExt+tmpExt, committed)
}

// replaceByCopy durably puts a copy of a segment's batches in the place of its file. The copy has
// the extension ext until it is complete. committed and the locks are those of separate.
func replaceByCopy(l *Log, s *segment, ext string, committed bool) error {
	fsys, name, tmp := l.files.fs, s.log.Path(), fileName(s.base, ext)
	f, err := fsys.Create(l.file(tmp))
	if err != nil {
		return ioErr("create", l.file(tmp), err)
	}
	buf := make([]byte, min(s.size, l.files.limits.ScanChunk))
	for pos := int64(0); pos < s.size && err == nil; pos += int64(len(buf)) {
		buf = buf[:min(int64(len(buf)), s.size-pos)]
		if !committed {
			err = l.files.HasRoom(l.dir, s.size-pos, false)
		}
		if err == nil {
			err = readAround(&s.log, buf, pos) // a bad page or a cut becomes damage in the copy
		}
		if err == nil {
			err = ioErr("write", l.file(tmp), writeAhead(f, buf, pos))
		}
	}
	if err == nil {
		if err = f.Sync(); err != nil {
			err = syncErr(l.file(tmp), err)
		}
	}
	if cerr := f.Close(); err == nil {
		err = ioErr("close", l.file(tmp), cerr)
	}
	if err != nil {
		return errors.Join(err, l.removeFile(tmp)) // the disk may be full
	}
	beginChange(l, s)
	defer endChange(l, s)
	if err := fsys.Rename(l.file(tmp), name); err != nil {
		// After EIO the name may lead to the copy, which would lack the next batches. If it leads
		// nowhere, the log must go on: a stop would lose the open file.
		if err = ioErr("rename", name, err); !unlinked(&s.log) {
			err = l.fail(err)
		}
		return errors.Join(err, l.removeFile(tmp))
	}
	if err := syncDir(fsys, l.dir); err != nil {
		return l.fail(err)
	}
	s.log.UseCopy()
	l.mu.Lock()
	defer l.mu.Unlock()
	s.extent, l.pointCurrent = nil, false
	return nil
}
