package compact

import (
	"errors"
	"math"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// LargeJump is the uncertainty of the time beyond which the node's clock counts as unconfirmed. A node postpones
// deletion after a clock jump of that size.
const LargeJump = 24 * time.Hour

// Options are the rules and the resources of a pass.
type Options struct {
	// A segment is compacted only if it ends at or below Limit, and holds no record younger than
	// MinLag. Limit must not be above the last stable offset.
	Limit  int64
	MinLag time.Duration
	Now    time.Time
	// DeleteRetention is how long a tombstone stays after the first pass that meets it, and a
	// transaction's marker after the pass that removes the last of its batches.
	DeleteRetention time.Duration
	// Uncertainty is how much later than Now it may be. It extends new delete horizons. Beyond LargeJump, a batch's
	// first horizon is left to a later pass, or a clock that is a year ahead would keep its tombstones for a year.
	Uncertainty time.Duration
	// KeepTombstones is an offset. Tombstones and markers at or above it stay, because another
	// replica may still hold the records that they deleted.
	KeepTombstones int64
	// Map is the memory for keys. The pass uses it until it ends.
	Map *OffsetMap
	// MaxInflated bounds the decompressed size of a batch in bytes. A larger batch stays as it is,
	// and so does one whose records can't be read.
	MaxInflated int
	// KeepBatch reports whether a batch must stay as an empty batch if none of its records survives.
	// If it is nil, no batch must.
	KeepBatch func(h record.Header) bool
}

// Progress counts the work of a pass so far.
type Progress struct {
	Read, Written int64 // bytes
	Before, After int64 // bytes of the segments that were processed, and of those that replace them
	Keys          int   // in the map
	Records       int64 // removed, tombstones included
	Tombstones    int64 // removed
	Markers       int64 // of transactions, removed
	Opaque        int64 // batches whose records could not be read
	Segments      int   // processed
	Swaps         int   // files that replaced others
	To            int64 // keys below this offset were looked up
	// Waits is the lowest Options.KeepTombstones with which a later pass can remove a tombstone or
	// marker that this pass kept.
	Waits int64
}

// Pass is a pass over a log that is under way. It is not safe for concurrent use; the log may be
// appended to, read and flushed meanwhile.
type Pass struct {
	log     Log
	options Options

	nextWork func() error // does the next piece of work: mapKeys, copyBatch, commit or finish
	done     Progress

	// These fields are the position of the reads, in both phases.
	sources []Segment // the segments to rewrite: also clean ones, because newer records may replace theirs
	current int       // index of the segment that is being read
	reading bool      // that segment has been opened
	txns    transactions

	// The first phase fills the map.
	from, end int64        // keys of the records in [from, end) are in the map
	full      bool         // the map is full
	waiting   []waitingKey // the keys of the batch that is being read, which are not in the map yet

	// The second phase rewrites the sources.
	out      Replacement // nil in the first phase
	first    int         // index of the first segment that out replaces
	holes    int64       // end offset of the last source; after the pass, batches may be missing below it
	noMerges bool        // retention was faster than a merge of segments, so no more are merged
	deleteAt int64       // for Log.Cleaned

	// unread is the offset of the first batch that could not be read or written again, or MaxInt64.
	// Consumers may be able to read it, so the later tombstones stay, and get no delete horizon.
	unread       int64
	unreadBefore int64 // like unread, but found by earlier passes
}

// maxWaiting is how many keys may wait for the end of their batch: 96 KiB.
const maxWaiting = 4 << 10

type waitingKey struct {
	hash   KeyHash
	offset int64
}

// errDone is returned by the last piece of work of a pass.
var errDone = errors.New("cleaned")

// Begin begins a pass over a log whose dirty part is the offsets [from, to). Only Step changes the log. The caller has
// reset o.Map. unread is the offset of the first batch that earlier passes could not read or rewrite, or MaxInt64. That
// batch may still hold records that are superseded by records below the offset from. This pass does not map those keys,
// so it might not notice the problem itself.
func Begin(l Log, from, to, unread int64, o Options) *Pass {
	c := &Pass{log: l, options: o, from: from, end: to, holes: to, unreadBefore: unread, sources: l.Segments()}
	c.nextWork = c.mapKeys

	// The first phase reads only the dirty part.
	for c.current < len(c.sources) && c.sources[c.current].End <= c.from {
		c.current++
	}
	return c
}

// Step reads and writes about maxBytes, or installs one new file, and reports whether the pass is
// done. Errors are those of the Log. After an error call Abort.
func (c *Pass) Step(maxBytes int64) (done bool, err error) {
	until := c.done.Read + c.done.Written + maxBytes
	for c.done.Read+c.done.Written < until {
		swapsBefore := c.done.Swaps
		err = c.nextWork()
		if err != nil {
			err = c.skipDeleted(err)
		}
		c.done.Read, c.done.Written = c.log.Traffic()

		if errors.Is(err, errDone) {
			return true, nil
		}
		if err != nil || c.done.Swaps > swapsBefore {
			return false, err
		}
	}
	return false, nil
}

// skipDeleted continues with the first remaining segment if retention has deleted a segment that the pass is working
// on. Otherwise it returns err. Restarting the pass would not work, because retention may delete segments so often that
// the first phase would never finish.
func (c *Pass) skipDeleted(err error) error {
	firstLeft := min(c.log.Deleted(err), len(c.sources))
	mapping := c.out == nil

	switch {
	case mapping && firstLeft > c.current:
		c.current = firstLeft
		c.reading = false
		return nil

	case !mapping && firstLeft > c.first:
		// The unfinished file is given up, so its sources no longer count as processed.
		c.out.Drop()
		for _, s := range c.sources[c.first:c.current] {
			c.done.Before -= s.Size
		}
		if c.current > c.first {
			c.noMerges = true
		}
		c.copyFrom(firstLeft)
		return nil
	}
	return err
}

// Abort ends the pass early. Segments that it has replaced stay replaced.
func (c *Pass) Abort() {
	if c.out != nil {
		c.out.Drop()
	}
}

// Progress returns the work done so far.
func (c *Pass) Progress() Progress { return c.done }

// next returns the next batch of the segment that is being read, nil at its end.
func (c *Pass) next() (h record.Header, b []byte, err error) {
	if !c.reading {
		aborted, err := c.log.Open(c.current)
		if err != nil {
			return h, nil, err
		}
		c.txns.enter(aborted)
	}

	h, b, err = c.log.Next()
	c.reading = b != nil
	return h, b, err
}

// mapKeys puts the keys of one batch into the map.
func (c *Pass) mapKeys() error {
	if c.current == len(c.sources) || c.full {
		return c.beginCopy()
	}

	h, b, err := c.next()
	if err != nil {
		return err
	}
	if b == nil {
		c.current++
		return nil
	}

	// Only committed records of the dirty part replace others.
	if h.LastOffset() < c.from || h.Count == 0 || h.IsControl() || c.txns.aborted(h) {
		return nil
	}
	c.mapBatch(h, b)
	return nil
}

// mapBatch puts the keys of a batch into the map. A batch with an unreadable record stays as it is, and none of its
// keys may replace others. So the keys wait until all records have been read. A batch with more than maxWaiting records
// is read twice.
func (c *Pass) mapBatch(h record.Header, b []byte) {
	if h.Count > maxWaiting {
		ignore := func(record.Record) error { return nil }
		if err := record.Records(b, c.options.MaxInflated, ignore); err != nil {
			return
		}
	}

	c.waiting = slices.Grow(c.waiting[:0], min(max(int(h.Count), 0), maxWaiting))
	err := record.Records(b, c.options.MaxInflated, func(r record.Record) error {
		if len(c.waiting) == maxWaiting {
			c.putWaiting()
		}
		if offset := h.BaseOffset + int64(r.OffsetDelta); r.Key != nil && offset >= c.from {
			c.waiting = append(c.waiting, waitingKey{hash: c.options.Map.Hash(r.Key), offset: offset})
		}
		return nil
	})
	if err == nil {
		c.putWaiting()
	}
}

// putWaiting moves the waiting keys into the map. In a loop this short, the CPU waits for several
// of the table's cache misses at once.
func (c *Pass) putWaiting() {
	for _, k := range c.waiting {
		if c.full {
			break
		}
		fits := c.options.Map.Put(k.hash, k.offset)
		if !fits {
			c.end = k.offset // The keys from here on wait for the next pass.
			c.full = true
		}
	}
	c.waiting = c.waiting[:0]
}

// beginCopy ends the first phase and begins the second one.
func (c *Pass) beginCopy() error {
	c.done.Keys = c.options.Map.Len()
	c.done.To = c.end

	// If the map became full, the segments after the last mapped key stay as they are.
	for len(c.sources) > 0 && c.sources[len(c.sources)-1].Base >= c.end {
		c.sources = c.sources[:len(c.sources)-1]
	}
	if len(c.sources) > 0 {
		c.holes = c.sources[len(c.sources)-1].End
	}

	c.copyFrom(0)
	return nil
}

// copyFrom begins the second phase, or begins it again. i is the index of the first segment that is still in the log.
func (c *Pass) copyFrom(i int) {
	c.current = i
	c.reading = false
	c.txns = transactions{}

	c.unread = c.unreadBefore
	c.deleteAt = -1
	c.done.Waits = math.MaxInt64
	c.beginFile()
}

// beginFile begins the file that replaces the current segment, if one is left.
func (c *Pass) beginFile() {
	c.first = c.current
	if c.current >= len(c.sources) {
		c.nextWork = c.finish
		return
	}

	c.out = c.log.Replace(c.current)
	c.nextWork = c.copyBatch
}

// copyBatch copies one batch, or its surviving records.
func (c *Pass) copyBatch() error {
	if c.out.Behind() {
		return c.out.CatchUp()
	}

	h, b, err := c.next()
	if err != nil {
		return err
	}
	if b == nil {
		return c.endSource()
	}

	kept, newest, err := c.survivors(h, b)
	if err != nil {
		return err
	}
	changed := len(kept) != len(b) || &kept[0] != &b[0] // An unchanged batch is the same slice.
	return c.out.Add(kept, newest, changed)
}

// endSource continues with the next segment in the same file, if it certainly fits, or ends the
// file.
func (c *Pass) endSource() error {
	c.done.Segments++
	c.done.Before += c.sources[c.current].Size
	c.current++

	if c.current != len(c.sources) && !c.noMerges {
		extended := c.out.Extend()
		if extended {
			return nil
		}
	}
	c.nextWork = c.commit
	return nil
}

// commit puts the file in the place of the segments that it was made from, and begins the next
// file.
func (c *Pass) commit() error {
	if c.out.Behind() {
		return c.out.CatchUp()
	}

	size, swapped, err := c.out.Commit(c.holes)
	if err != nil {
		return err
	}

	c.done.After += size
	if swapped {
		c.done.Swaps++
	}
	c.beginFile()
	return nil
}

// finish tells the log how far it is clean.
func (c *Pass) finish() error {
	if err := c.log.Cleaned(c.end, c.unread, c.deleteAt); err != nil {
		return err
	}
	return errDone
}
