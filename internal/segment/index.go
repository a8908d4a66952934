package segment

import (
	"encoding/binary"
	"sort"

	"github.com/chronik-go/chronik/internal/record"
)

// Sizes in bytes of an entry on disk: Kafka's.
const (
	indexEntrySize = 8  // relative offset (4), position (4)
	timeEntrySize  = 12 // timestamp (8), relative offset (4)
)

// indexEntry says at which byte of the segment a batch begins. It names the batch by its last
// offset.
type indexEntry struct {
	rel uint32 // last offset of the batch - base offset of the segment
	pos uint32
}

// timeEntry is written together with an index entry. It says that no batch up to that of the index
// entry has a larger timestamp than ts, and that the first batch with that timestamp ends at the
// relative offset rel.
type timeEntry struct {
	ts  int64
	rel uint32
}

func (e indexEntry) append(b []byte) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(b, e.rel), e.pos)
}

func (e timeEntry) append(b []byte) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, uint64(e.ts)), e.rel)
}

func decodeIndexEntry(b []byte) indexEntry {
	return indexEntry{rel: binary.BigEndian.Uint32(b), pos: binary.BigEndian.Uint32(b[4:])}
}

func decodeTimeEntry(b []byte) timeEntry {
	return timeEntry{ts: int64(binary.BigEndian.Uint64(b)), rel: binary.BigEndian.Uint32(b[8:])}
}

// indexer makes index entries from the batches of a segment, in order, by Kafka's rule
// (LogSegment.append): a batch gets an entry if more than interval bytes lie between it and the
// batch of the last entry. Entries wait in entries and times until they are written.
type indexer struct {
	base     int64
	entries  []indexEntry
	times    []timeEntry
	since    int64 // bytes since the batch of the last index entry, including that batch
	maxTs    int64 // largest timestamp so far, NoTimestamp if none
	maxOff   int64 // last offset of the first batch that has it
	lastTime int64 // timestamp of the last time entry, NoTimestamp if none

	bytes int64 // of the batches that were added
	end   int64 // offset after the last of them; base if there is none
	tally
}

func newIndexer(base int64) indexer {
	return indexer{base: base, end: base, maxTs: record.NoTimestamp, maxOff: -1, lastTime: record.NoTimestamp}
}

// add adds the batch at a position. maxTs is the largest timestamp of its records.
func (x *indexer) add(h record.Header, pos int64, interval int32, maxTs int64) {
	if maxTs > x.maxTs {
		x.maxTs, x.maxOff = maxTs, h.LastOffset()
	}
	if x.since > int64(interval) {
		x.entries = append(x.entries, indexEntry{rel: uint32(h.LastOffset() - x.base), pos: uint32(pos)})
		x.addTime()
		x.since = 0
	}
	x.since += int64(h.Size())
	x.bytes += int64(h.Size())
	x.end = h.LastOffset() + 1
	x.tally.add(h)
}

// checkEpoch voids the tally if a batch that was added from the disk contradicts the known leader
// epochs. That sum would refute a restored file, or have mend write the changed epoch into it.
func (x *indexer) checkEpoch(h record.Header, known epochs) {
	if known.check(h) != nil {
		x.bytes = -1
	}
}

// addLost accounts for damaged batches of s, which may be its youngest.
func (x *indexer) addLost(l *Log, s *segment, lost Lost) error {
	ts, err := damagedTime(l, s)
	if err == nil && ts > x.maxTs {
		x.maxTs, x.maxOff = ts, max(lost.To-1, x.base)
	}
	return err
}

// addTime adds a time entry if the largest timestamp has grown since the last one. It is also
// called when a segment ends, so that the last entry of a sealed segment has its largest timestamp.
func (x *indexer) addTime() {
	if x.maxTs > x.lastTime {
		x.times = append(x.times, timeEntry{ts: x.maxTs, rel: uint32(x.maxOff - x.base)})
		x.lastTime = x.maxTs
	}
}

// encode returns the waiting entries as the index files hold them.
func (x *indexer) encode() (index, times []byte) {
	index = make([]byte, 0, len(x.entries)*indexEntrySize)
	for _, e := range x.entries {
		index = e.append(index)
	}
	times = make([]byte, 0, len(x.times)*timeEntrySize)
	for _, e := range x.times {
		times = e.append(times)
	}
	return index, times
}

// floorIndex returns the last of entries, ascending by offset, whose offset is not above rel.
func floorIndex(entries []indexEntry, rel uint32) (indexEntry, bool) {
	i := sort.Search(len(entries), func(i int) bool { return entries[i].rel > rel })
	if i == 0 {
		return indexEntry{}, false
	}
	return entries[i-1], true
}

// floorTime returns the last of entries, ascending by timestamp, whose timestamp is not above ts.
func floorTime(entries []timeEntry, ts int64) (timeEntry, bool) {
	i := sort.Search(len(entries), func(i int) bool { return entries[i].ts > ts })
	if i == 0 {
		return timeEntry{}, false
	}
	return entries[i-1], true
}

// searchBlock is the size in bytes below which a search reads all entries that are left at once.
// That costs about as much as reading a single one.
const searchBlock = 4 << 10

// search copies the last entry that is not above the one sought to out, and returns false if there
// is none. above reports whether an encoded entry is above. The search reads from the file, so that
// an index that is rarely used takes no memory.
func (i indexFile) search(out []byte, above func([]byte) bool) (bool, error) {
	if i.size == 0 {
		return false, nil
	}
	f, err := i.Acquire(false)
	if err != nil {
		return false, err
	}
	defer i.Release()
	buf := walkBufs.Get().(*[walkChunk]byte)
	defer walkBufs.Put(buf)
	size := int64(len(out))
	lo, hi := int64(0), i.size/size // entries below lo are not above, those from hi on are
	for (hi-lo)*size > searchBlock {
		mid := lo + (hi-lo)/2
		e := buf[:size]
		if m, err := f.ReadAt(e, mid*size); m < len(e) {
			return false, ioErr("read", i.Path(), err)
		}
		if above(e) {
			hi = mid
		} else {
			lo = mid + 1
		}
	}
	first := max(lo-1, 0) // the answer is below lo if everything from there on is above
	b := buf[:(hi-first)*size]
	if m, err := f.ReadAt(b, first*size); m < len(b) {
		return false, ioErr("read", i.Path(), err)
	}
	n := sort.Search(int(hi-first), func(n int) bool { return above(b[int64(n)*size : int64(n+1)*size]) })
	if n == 0 {
		return false, nil
	}
	copy(out, b[int64(n-1)*size:])
	return true, nil
}
