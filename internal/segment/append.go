package segment

import (
	"fmt"

	"github.com/chronik-go/chronik/internal/extent"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/seal"
)

// Append adds whole batches. The first must begin at EndOffset and each other where the one before
// it ends; otherwise Append returns a *SequenceError and writes nothing. Below the offset given to
// AllowHoles there may be gaps between them. When Append returns, readers see the batches, and it
// keeps no reference to the slice. They are on disk once a later Flush has returned.
//
// If the disk is full, the log stays usable. EndOffset may then lie behind some of the batches:
// append the others again once there is space. Any other I/O error is final.
func (l *Log) Append(batches []byte) error {
	return l.append(batches, l.times.uncheckedBelow.Load(), extent.Place{}, true)
}

// AppendDoubtful is Append for batches that a leader may have accepted without comparing the
// timestamps in their headers with the records. The log reads the records to find the timestamps.
// The batches come from another replica, so they must leave space for committed ones
// (Files.SetRoom).
func (l *Log) AppendDoubtful(batches []byte) error {
	if err := l.files.HasRoom(l.dir, int64(len(batches)), false); err != nil {
		return err
	}
	return l.append(batches, allUnchecked, extent.Place{}, false)
}

// AppendPlaced appends committed batches. If the write-ahead log has written them to an extent, at
// says where, and they need not be written again. Batches of one extent must be appended in order.
// With doubtful it treats timestamps like AppendDoubtful.
func (l *Log) AppendPlaced(batches []byte, at extent.Place, doubtful bool) error {
	below := l.times.uncheckedBelow.Load()
	if doubtful {
		below = allUnchecked
	}
	return l.append(batches, below, at, true)
}

// append implements the Append methods. at is the place of the batches in an extent, zero if they
// are in none. Below the offset uncheckedBelow, the timestamps in the batch headers were not
// compared with the records. committed batches may use all space that is left.
func (l *Log) append(batches []byte, uncheckedBelow int64, at extent.Place, committed bool) error {
	if len(batches) > 0 {
		if err := l.makeWay(at, committed); err != nil {
			return err
		}
	}
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	l.mu.RLock()
	cfg, end, active, holes := l.cfg, l.end, l.activeLocked(), l.cleaned.Holes
	full := active != nil && len(active.txns.list) >= maxAborted
	l.mu.RUnlock()
	open, err := l.checkBatches(batches, end, holes, uncheckedBelow)
	if err != nil {
		return err
	}
	there := false
	if len(batches) > 0 {
		if active, there, err = l.enter(active, at); err != nil {
			return l.fail(err)
		}
	}
	if active == nil && len(batches) > 0 {
		// The log is empty. Its first segment begins at the log's end even if a gap comes before
		// the first batch: a restart learns from the segment's name where the log starts.
		if active, err = l.roll(); err != nil {
			return l.fail(err)
		}
	}
	for len(batches) > 0 {
		n := len(batches)
		switch {
		case there:
		case full:
			n, full = 0, false
		default:
			if n, err = l.fits(active, batches, cfg); err != nil {
				return l.fail(err)
			}
		}
		if n == 0 {
			h, _ := record.ParseHeader(batches) // checked before
			if active, err = l.rollTo(h.BaseOffset); err != nil {
				return l.fail(err)
			}
			continue
		}
		inside := contents{unchecked: open.times && uncheckedBelow == allUnchecked}
		if open.times {
			inside.maxTs = l.times.maxTsAll(batches[:n], uncheckedBelow)
		}
		if open.markers {
			inside.aborted = l.abortedOf(batches[:n])
		}
		if !there {
			if err := l.write(active, batches[:n]); err != nil {
				return l.fail(err)
			}
		}
		if err := l.note(active, batches[:n], cfg, inside); err != nil {
			return l.fail(err)
		}
		batches = batches[n:]
	}
	return nil
}

// write writes batches, which fit, behind those of s.
func (l *Log) write(s *segment, batches []byte) error {
	l.mu.Lock()
	l.pointCurrent = false
	shared := s.extent
	l.mu.Unlock()
	if shared != nil { // a bug: makeWay takes the file over, or copies it
		return fmt.Errorf("%w: %s would be written to by a segment", extent.ErrState, shared.Name())
	}
	err := s.log.Write(false, batches, s.size)
	if err == nil {
		return nil
	}
	// The disk may have taken some of the batches. They must go: if another segment follows, a
	// restart takes all of this file for batches.
	l.mu.Lock()
	s.dirty = true
	l.mu.Unlock()
	if terr := s.log.Truncate(s.size); terr != nil {
		return terr
	}
	return err
}

// contents is the result of reading the records of batches.
type contents struct {
	maxTs   []int64 // the largest timestamp of each batch; nil: those in the headers are right
	aborted []AbortedTxn

	unchecked bool // lookups and restarts must not believe the timestamps in these headers either
}

// note makes batches visible to readers that were written behind those of s.
func (l *Log) note(s *segment, batches []byte, cfg Config, inside contents) error {
	l.mu.Lock()
	l.pointCurrent = false
	pos := s.size
	for rest, i := batches, 0; len(rest) > 0; i++ {
		h, _ := record.ParseHeader(rest) // checked before
		at := h.MaxTimestamp
		if inside.maxTs != nil {
			at = inside.maxTs[i]
		}
		s.indexer.add(h, pos, cfg.IndexIntervalBytes, at)
		if !s.firstKnown {
			s.firstTs, s.firstKnown = seal.HeaderTime(h), true
		}
		if e, changed := l.epochs.note(h.LeaderEpoch, h.BaseOffset); changed {
			l.epochs, l.epochsDirty = e, true
		}
		s.end = h.LastOffset() + 1
		s.checked.add(pos, pos+int64(h.Size()), h.BaseOffset-s.base, s.end-s.base)
		pos += int64(h.Size())
		rest = rest[h.Size():]
	}
	l.noteAbortedLocked(s, inside.aborted)
	s.size, s.dirty = pos, true
	l.end = s.end
	if inside.unchecked { // under mu, so that no recovery point covers the batches without it
		l.times.uncheckedBelow.Store(l.end)
	}
	l.bytes += int64(len(batches))
	full := len(s.indexer.entries) >= l.files.limits.SpillEntries
	l.mu.Unlock()
	if full {
		if err := l.spill(s); !DiskFull(err) { // else the entries stay in memory until there is space
			return err
		}
	}
	return nil
}

// toOpen lists the purposes for which the records of batches must be read.
type toOpen struct {
	times   bool // the timestamps in the header of at least one batch can't be believed
	markers bool // there are markers among them
}

// checkBatches checks that batches are whole batches that continue the log at offset want. It does
// not check CRCs: the code that received the batches from a client or a peer has done so.
func (l *Log) checkBatches(batches []byte, want, holes, uncheckedBelow int64) (open toOpen, err error) {
	err = record.Each(batches, func(_ record.Header, b []byte) error {
		h, err := record.CheckHeader(b)
		if err != nil {
			return err
		}
		open.times = open.times || !seal.Believable(h, uncheckedBelow)
		open.markers = open.markers || h.IsControl()
		if !mayFollow(h.BaseOffset, want, holes) {
			return &SequenceError{Got: h.BaseOffset, Want: want}
		}
		want = h.LastOffset() + 1
		return nil
	})
	return open, err
}
