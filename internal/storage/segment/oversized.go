package segment

import (
	"sort"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/storage/segment/files"
)

// Retention by size deletes a whole segment once enough records follow it. On a full disk no more records can be
// appended, so a large last segment would stay forever. Therefore the log start may advance into a segment that is much
// larger than segment.bytes, and a node with a full disk frees space by copying the segment's remaining records to a
// new file.

// maxShortened is the maximum number of bytes that Shorten copies.
const maxShortened = 128 << 20

// maxCopyPerFreed bounds the bytes that Shorten copies for each byte that it frees.
const maxCopyPerFreed = 8

// StartInOversized returns the log start that retention.bytes asks for within the segment that has the offset start, if
// that segment is more than twice as large as segment.bytes. Otherwise, or if the segment's index can't be read, it
// returns start.
func StartInOversized(l *Log, start int64, cfg Config) int64 {
	r, bytes, ok := intactSegment(l, start)
	if !ok || cfg.RetentionBytes < 0 {
		return start
	}
	if oversized := r.index.End.Pos/2 > cfg.WithDefaults().SegmentBytes; !oversized {
		return start
	}

	// This binary search finds the last block from whose start on the log still has retention.bytes.
	found := start
	sort.Search(int(r.index.End.Offset-start), func(i int) bool {
		blockStart, _, err := r.index.Block(start + int64(i))
		if err != nil || bytes-blockStart.Pos < cfg.RetentionBytes {
			return true
		}
		found = max(found, blockStart.Offset)
		return false
	})
	return found
}

// intactSegment returns a reader of the segment with an offset, and the bytes of that segment and
// all later ones. ok is false if there is none, or it has no segment index or needs a repair.
func intactSegment(l *Log, offset int64) (r reader, bytes int64, ok bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()

	rest := l.segs[segmentAt(l.segs, offset):]
	if len(rest) == 0 || offset < rest[0].row.Base {
		return r, 0, false
	}
	first := rest[0]
	if first.damage != nil || l.head.Diverged {
		return r, 0, false
	}

	for _, s := range rest {
		bytes += s.row.End.Pos
	}
	return newReader(l, first), bytes, true
}

// Shorten rewrites the first segment from the log start on, if that frees over a ninth of it. It is
// meant for a full disk, and may take half of the free space. So only one call may copy at a time:
// Shorten sets busy while it copies, and does nothing if busy is set already. Errors are those of
// Repair, and leave the log's batches as they are.
func Shorten(l *Log, busy *atomic.Bool) error {
	start := l.State().Start
	first, _, ok := intactSegment(l, start)
	if !ok || start == first.index.Base {
		return nil
	}

	blockStart, _, err := first.block(start)
	if err != nil {
		return err
	}
	freed := blockStart.Pos
	kept := first.index.End.Pos - freed
	if freed <= kept/maxCopyPerFreed || kept > maxShortened {
		return nil
	}

	wasBusy := busy.Swap(true)
	if wasBusy {
		return nil
	}
	defer busy.Store(false)

	free, err := l.env.Files.FS().FreeSpace(l.dir)
	if err != nil {
		return files.WrapIO("measure", l.dir, err)
	}
	if free/2 < uint64(kept) {
		return nil
	}
	return rewriteFrom(l, first.seg, start)
}

// rewriteFrom replaces a segment with a copy of its batches from the offset start on. The caller has checked the free
// space.
func rewriteFrom(l *Log, s *segment, start int64) error {
	r, err := l.Repair(start)
	if err != nil {
		return err
	}
	defer r.Abort()
	if r.old[0] != s {
		return ErrReplaced
	}

	r.out.capacityChecked = true
	for !r.Done() {
		from, to, err := r.Copy(chunkBytes)
		if err != nil {
			return err
		}
		if from < to {
			return nil // A block is corrupt, which is left to the regular repair.
		}
	}
	return r.Commit()
}
