package migrate

import (
	"iter"
	"math"
	"slices"

	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// The sizes of the entries in Kafka's indexes.
const (
	timeEntry = 12 // the largest timestamp so far, and an offset
	txnEntry  = 34
)

// rows returns manifest rows that cover the checkpoint's offsets. Each segment ends at the base offset of the next
// file, unless its summary ends earlier. Offsets without a file get rows too, which a survey then finds corrupt.
func (d *directory) rows() (rows []manifest.Row) {
	if d.start >= d.end {
		return nil
	}

	bases := d.segmentBases()
	for i, next := range append(bases[1:], d.end) {
		if next <= d.start {
			continue
		}
		for base := bases[i]; base < next; {
			r := d.row(base, next)
			if r.End.Offset > d.start {
				rows = append(rows, r)
			}
			base = r.End.Offset
		}
	}
	return rows
}

// segmentBases returns the base offsets of the files below the checkpoint's end, ascending. It adds those of the first
// and the last segment if their files are lost. So the first base is not above the checkpoint's start.
func (d *directory) segmentBases() []int64 {
	bases := slices.DeleteFunc(d.bases(), func(base int64) bool { return base >= d.end })

	p := d.point
	describesLast := p.end == d.end && p.bytes > 0 && p.base < d.end
	if describesLast && (len(bases) == 0 || bases[len(bases)-1] < p.base) {
		bases = append(bases, p.base)
	}

	if len(bases) == 0 || bases[0] > d.start {
		first := d.start
		if s, ok := d.summaries.around(first); ok {
			first = s.base
		}
		bases = slices.Insert(bases, 0, first)
	}
	return bases
}

// row describes the segment at base, which ends at the offset next or earlier.
func (d *directory) row(base, next int64) manifest.Row {
	r := manifest.Row{State: index.Empty(0, base), First: record.NoTimestamp, Closed: true, Unindexed: &manifest.Unindexed{}}
	r.End.Offset = next

	info, exists := d.stat(logName(base))
	if exists {
		r.End.Pos = info.Size
		r.Written = info.ModTime.UnixMilli()
	}

	s, summarized := d.summaryOf(base, next, info.Size)
	switch {
	case summarized && s.batches >= 0: // The summary has a checksum, so it is exact.
		r.End.Offset = s.end
		r.End.Pos = s.bytes
		r.End.Sum = s.sum
		r.Unindexed.Summed = true
		r.Shared = s.end == d.end
	case summarized && info.Size <= s.bytes:
		r.End.Offset = s.end
		r.End.Pos = s.bytes
	case next == d.end && d.point.base != d.end: // This may be the active segment.
		d.findEnd(&r)
	}

	d.estimate(&r)
	return r
}

// summaryOf returns the summary of the segment at base, whose file has size bytes, from segment-summaries or else from
// the recovery point. A summary that ends below the offset next counts only if the file has not grown beyond it.
func (d *directory) summaryOf(base, next, size int64) (summary, bool) {
	if s, ok := d.summaries.around(base); ok && s.base == base {
		if s.end == next || (s.end < next && size <= s.bytes) {
			return s, true
		}
	}
	if d.point.base == base && d.point.end == next {
		return d.point.summary, true
	}
	return summary{}, false
}

// findEnd finds the checkpoint's end in the last file. After it there may be uncommitted batches,
// or another topic's if the file was reused. If corruption hides the end, nothing is cut off.
func (d *directory) findEnd(r *manifest.Row) {
	if p := d.point; p.base == r.Base && p.end >= d.end {
		r.End.Pos = min(r.End.Pos, p.bytes)
	}

	d.withFile(logName(r.Base), func(w *window) {
		for pos, h := range d.headers(w, r.Base) {
			batchEnd := h.LastOffset() + 1
			if batchEnd < d.end {
				continue
			}

			switch {
			case batchEnd == d.end && w.batch(pos, h) != nil:
				r.End.Pos = pos + int64(h.Size())
				r.Shared = true
			case h.BaseOffset >= d.end && d.end <= d.cleaning.Holes: // The checkpoint ends in a gap of compaction.
				r.End.Pos = pos
				r.Shared = true
			}
			return
		}
	})
}

// headers iterates over positions and headers, as long as the offsets continue from next on.
func (d *directory) headers(w *window, next int64) iter.Seq2[int64, record.Header] {
	return func(yield func(int64, record.Header) bool) {
		for pos := int64(0); w.err == nil; {
			h, ok := w.header(pos)
			if !ok {
				return
			}

			// Batches may be missing where compaction has been, and below the log start.
			continues := next <= h.BaseOffset && h.BaseOffset <= max(next, d.cleaning.Holes, d.start)
			if !continues || !yield(pos, h) {
				return
			}
			pos += int64(h.Size())
			next = h.LastOffset() + 1
		}
	}
}

// estimate fills in the largest timestamp and whether there are abort markers, which a survey needs
// for corrupt blocks.
func (d *directory) estimate(r *manifest.Row) {
	p := d.point
	end := r.End.Offset
	indexesComplete := end <= p.base && (end < d.end || end == p.base) // They are durable too.

	r.WrongTimes = r.Base < p.doubtBelow
	r.End.Time = manifest.UnknownTime
	if timesExact := !r.WrongTimes || end <= p.exactBelow; timesExact {
		if r.Base == p.base && end <= p.end {
			r.End.Time = p.newest
		} else if indexesComplete {
			r.End.Time = d.lastIndexedTime(r.Base)
		}
	}

	// Only the recovery point can rule markers out, because a transaction index has no checksum.
	r.Unindexed.MayAbort = end > p.end || (0 <= p.abortsFrom && p.abortsFrom < end)
	if !r.Unindexed.MayAbort {
		return
	}

	r.Aborts = math.MaxInt32 // The number is unknown, and this is an upper bound.
	info, exists := d.stat(files.Name(r.Base, txnExt))
	if exists && indexesComplete && info.Size%txnEntry == 0 {
		r.Aborts = info.Size / txnEntry
	}
}

// lastIndexedTime returns the timestamp in the last entry of a segment's time index, or manifest.UnknownTime.
func (d *directory) lastIndexedTime(base int64) int64 {
	newest := int64(manifest.UnknownTime)
	d.withFile(files.Name(base, timeExt), func(w *window) {
		entry := w.at(w.size-timeEntry, timeEntry)
		if entry == nil || w.size%timeEntry != 0 {
			return
		}
		if timestamp := int64(be.Uint64(entry)); timestamp > 0 {
			newest = timestamp
		}
	})
	return newest
}
