// Package index implements the segment index. It locates the batches of a segment, and verifies them
// against checksums that are stored outside the segment file.
//
// A block is a run of batches that ends with the first one to reach Geometry.BlockBytes. Blocks
// cover a segment's offsets completely: a gap belongs to the block after it. A segment index lists
// the ends of the blocks, and the aborted transactions whose markers lie in the segment. It has two
// parts:
//
//   - The finished pages are in the file <base>.seal. That file is a cache: see Rebuild.
//   - The State is in the replica's manifest, and is trusted. It has the unfinished page and the
//     end of the last block. So a small segment needs no second file.
//
// A mark is a position between two batches, with the offset, largest timestamp and checksum up to there. A page holds
// up to Geometry.PageEntries entries of the index. It is finished when it is full or the segment is closed.
//
// The package opens and writes no file, and takes no lock.
package index

import "github.com/chronik-go/chronik/internal/storage/record"

// Geometry has the sizes of a log's segment indexes. They never change for a log. Tests make them
// small.
type Geometry struct {
	BlockBytes  int64 // a block ends once it has this size
	PageEntries int64 // blocks and aborted transactions in a full page
}

// Standard is the geometry of a server's logs. With it an index has at most 0.1 % of the size of the records, not
// counting aborted transactions.
var Standard = Geometry{BlockBytes: 32 << 10, PageEntries: 64}

// Valid reports whether segment indexes can have these sizes.
func (g Geometry) Valid() bool {
	return g.BlockBytes > 0 && g.PageEntries > 0 && g.PageEntries < 1<<16
}

// Mark is a position between two batches of a segment. Its fields are running totals, so Check can
// verify the bytes between any two marks. The end of a block is a mark, and so is a reader's
// cursor.
type Mark struct {
	Pos    int64  // bytes before the mark
	Offset int64  // earlier batches end below this offset, and later ones begin at or above it
	Time   int64  // no earlier record has a larger timestamp; in ms since 1970
	Sum    uint64 // total of record.Sum over the earlier batches
}

// After returns the mark after the batch that begins at m. newest is the largest timestamp of the
// batch's records, or a larger one.
func (m Mark) After(h record.Header, newest int64) Mark {
	return Mark{
		Pos:    m.Pos + int64(h.Size()),
		Offset: h.LastOffset() + 1,
		Time:   max(m.Time, newest),
		Sum:    m.Sum + record.Sum(h),
	}
}

// State is the part of a segment index that the manifest holds. A copy stays valid while a Builder
// goes on.
type State struct {
	ID     uint64 // random; distinguishes this segment's pages from those of any other
	Base   int64  // the segment has the offsets [Base, End.Offset)
	End    Mark   // the segment's size, end offset, largest timestamp and checksum
	Aborts int64  // aborted transactions in all pages
	Tail   Page   // the unfinished page; its Number counts the finished ones
	// WrongTimes says that some header does not state the largest timestamp of its records.
	WrongTimes bool
}

// Empty returns the state of a segment without batches.
func Empty(id uint64, base int64) State {
	s := State{ID: id, Base: base}
	s.End = s.Start()
	s.Tail.From = s.Start()
	return s
}

// Start returns the mark before the segment's first batch.
func (s *State) Start() Mark { return Mark{Offset: s.Base, Time: record.NoTimestamp} }

// Newest returns the largest timestamp in an intact batch of the segment.
func (s *State) Newest(h record.Header, batch []byte) int64 {
	if !s.WrongTimes {
		return h.MaxTimestamp
	}
	newest, _ := Newest(h, batch, true) // unreadable records were reported when they were appended
	return newest
}

// Builder extends a segment index. The same batches always give the same pages, however many
// Builders add them in turn.
type Builder struct {
	Geometry
	State
	Finished []*Page // the pages that this builder has finished; the caller stores them
}

// Add adds the next batch, which must be intact. newest is the largest timestamp of its records.
func (b *Builder) Add(h record.Header, batch []byte, newest int64) {
	// The error is ignored, because a marker that can't be read is never committed.
	if txn, ok, _ := AbortedBy(h, batch); ok {
		b.Tail.Aborts = append(b.Tail.Aborts, txn)
		b.Aborts++
		b.finishPageAt(b.PageEntries)
	}

	if newest != h.MaxTimestamp {
		b.WrongTimes = true
	}
	b.reach(b.End.After(h, newest))
}

// AddDamaged adds a corrupt block that ends at the byte pos and at offset. The block always fails Check. Only the
// segment's last block may be empty.
func (b *Builder) AddDamaged(pos, offset, newest int64) {
	b.endBlockAt(1) // The intact batches before it keep a block of their own.
	b.End = Mark{Pos: pos, Offset: offset, Time: max(b.End.Time, newest), Sum: b.End.Sum + 1}
	b.endBlockAt(1)
}

// reach advances the index to end, the mark after one more batch, and ends the block if it is full.
func (b *Builder) reach(end Mark) {
	b.End = end
	b.endBlockAt(b.BlockBytes)
}

// endBlockAt ends the open block if it has at least size bytes.
func (b *Builder) endBlockAt(size int64) {
	if b.End.Pos-b.Tail.last().Pos >= size {
		b.Tail.Blocks = append(b.Tail.Blocks, b.End)
		b.finishPageAt(b.PageEntries)
	}
}

// Close finishes the last page, so that the State becomes small. No batch may follow.
func (b *Builder) Close() { b.finishPageAt(1) }

// finishPageAt finishes the last page if it has at least the given number of entries.
func (b *Builder) finishPageAt(entries int64) {
	if b.Tail.entries() >= entries {
		page := b.Tail
		b.Finished = append(b.Finished, &page)
		b.Tail = page.following()
	}
}
