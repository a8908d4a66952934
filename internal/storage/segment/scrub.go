package segment

import (
	"errors"
	"math"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
)

// Scrubber verifies segments: that their files exist, the pages of their indexes, and their blocks
// from the log start on. It flags a corrupt segment, and clears the flag of one that passes. So a
// restored file, or one whose corruption lies below the log start, needs no repair. It is not safe
// for concurrent use.
type Scrubber struct {
	log      *Log
	next, to int64 // the segments with offsets in [next, to) remain to be checked
	buf      []byte

	// These fields describe the current segment.
	reader   reader // zero between segments
	findings int    // segment.findings when the check of the segment began
	uncached bool   // the segment is closed, so its bytes are dropped from the page cache before and after each read
}

// Scrubbed is the result of one step.
type Scrubbed struct {
	Bytes    int64
	From, To int64              // the offsets that were looked at
	Sum      uint64             // total of record.Sum over their batches, unless they are corrupt
	Batches  int64              // number of those batches
	Damage   *files.DamageError // corruption in [From, To) or, if that range is empty, of the segment's files
	Done     bool
}

// Scrub begins a pass over the segments that now have offsets in [from, to).
func (l *Log) Scrub(from, to int64) *Scrubber {
	return &Scrubber{log: l, next: from, to: min(to, l.State().End)}
}

// Step reads about maxBytes. Errors are ErrClosed and *files.IOError. After the latter the pass
// goes on with the next segment.
func (c *Scrubber) Step(maxBytes int64) (out Scrubbed, err error) {
	err = c.log.withView(func(v view) error {
		out = Scrubbed{}
		return c.step(v, maxBytes, &out)
	})
	return out, err
}

// step is one attempt of Step.
func (c *Scrubber) step(v view, maxBytes int64, out *Scrubbed) (err error) {
	c.next = max(c.next, v.start)
	inSegment := c.reader.seg != nil
	switch {
	case inSegment && c.next < c.reader.index.End.Offset:
		err = c.readBlocks(min(maxBytes, chunkBytes), out)
	case inSegment:
		c.endSegment()
	case c.next < c.to:
		err = c.beginSegment(v)
	default:
		out.Done = true
	}

	// Corruption is a result of the step, not an error.
	out.Damage = files.DamageOf(err)
	if err == nil || out.Damage != nil {
		return nil
	}

	// If the segment was replaced, the next attempt checks its replacement. After other errors the segment is skipped.
	if !errors.Is(err, ErrReplaced) {
		c.next = c.reader.index.End.Offset
	}
	c.reader = reader{}
	return err
}

// beginSegment begins to check the next segment, with its file's length and its index. It reopens the segment's files,
// because they may have been replaced on the disk. A file that has been deleted stays open, so that a repair can still
// copy from it.
func (c *Scrubber) beginSegment(v view) error {
	l := c.log
	c.reader = v.reader(c.next)

	r := &c.reader
	s := r.seg
	l.mu.RLock()
	c.next = r.index.Base
	c.findings = s.findings
	c.uncached = s.row.Closed
	l.mu.RUnlock()

	if s.hasFile() {
		size, err := statLog(s, r.fileEnd())
		if err == nil || size > 0 {
			s.log.CloseIdle()
		}
		if err != nil {
			return r.classifyError(err)
		}
	}

	// The files may have been restored, so a rebuild that has failed is worth another attempt.
	s.rebuildMu.Lock()
	s.rebuildErr = nil
	s.indexFile.CloseIdle()
	s.rebuildMu.Unlock()

	return r.withIndex(r.index.Verify)
}

// readBlocks verifies about maxBytes of the current segment. If the first block is corrupt, it reports that block's
// offsets, and moves past them.
func (c *Scrubber) readBlocks(maxBytes int64, out *Scrubbed) error {
	r := &c.reader
	r.class = iosched.Scrub

	from, to, err := r.block(c.next)
	if err == nil {
		r.at = from
		if c.uncached {
			size := max(maxBytes, to.Pos-from.Pos)
			r.seg.dropCache(from.Pos, size)
			defer r.seg.dropCache(from.Pos, size)
		}
		c.buf, err = r.read(c.buf[:0], maxBytes, math.MaxInt64)
	}

	out.From = c.next
	if err == nil {
		to = r.at
		for h := range batchesOf(c.buf) {
			if h.LastOffset() >= c.next {
				out.From = min(out.From, h.BaseOffset)
				out.Sum += record.Sum(h)
				out.Batches++
			}
		}
	}

	if !errors.Is(err, ErrReplaced) {
		out.Bytes = to.Pos - from.Pos
		out.To = to.Offset
		c.next = to.Offset
	}
	return err
}

// endSegment clears the current segment's flag, unless corruption was found since beginSegment.
func (c *Scrubber) endSegment() {
	l := c.log
	s := c.reader.seg
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()

	passed := s.findings == c.findings
	if s.damage != nil && passed && s.omittedBy == 0 {
		s.damage = nil
		s.row.Salvaged = nil // Its corrupt blocks lie below the log start.

		// A restored file and its name may not be durable yet.
		s.dirty = true
		l.newNames = true

		// A restored file may not be the extent that gets the next batches.
		s.close(l.head.Geometry)
		l.env.Changed()
	}

	c.next = max(c.next, s.row.End.Offset)
	c.reader = reader{}
}
