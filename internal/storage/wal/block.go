package wal

import (
	"fmt"
	"hash/crc32"
	"io"
	"sort"
)

// This file turns the items of a group commit into records and blocks, and writes the blocks to the active file.

const (
	// maxBlockBytes keeps a block's length, and the offsets in its file, within 32 bits.
	maxBlockBytes = 1 << 31
	// maxReusedBuffer is the capacity up to which a builder keeps a buffer for the next block.
	maxReusedBuffer = 1 << 20
	// noOpenPart says that the block has no body yet or ends with a large one, so a small body begins a new part.
	noOpenPart = -1
)

// builder builds one block from records. Small bodies are copied together, so that the vectored write has few buffers.
type builder struct {
	limits   *Limits
	head     []byte     // space for the frame, then the directory
	bodies   [][]byte   // large bodies, and parts of small
	small    []byte     // small bodies
	openPart int        // where in small the last element of bodies begins, or noOpenPart
	size     int64      // of all bodies
	count    uint32     // of records
	marks    []*pos     // where to store the block's position when it is written
	counts   []*counter // of the groups with records in the block
	firstLoc int        // index in writer.arena of the block's first entry
}

// reset empties the builder, for a block whose first entry will be at firstLoc in writer.arena.
func (b *builder) reset(firstLoc int) {
	if cap(b.head) > maxReusedBuffer {
		b.head = nil
	}
	if cap(b.small) > maxReusedBuffer {
		b.small = nil
	}

	b.head = append(b.head[:0], zeroPage[:frameSize]...)
	b.small = b.small[:0]
	b.bodies = emptied(b.bodies)
	b.marks = emptied(b.marks)
	b.counts = emptied(b.counts)

	b.openPart = noOpenPart
	b.size = 0
	b.count = 0
	b.firstLoc = firstLoc
}

// add appends a record. It keeps a reference to body, unless body is small. It returns the body's
// offset in the block's bodies.
func (b *builder) add(r record, body []byte) (off int64) {
	return b.addSummed(r, body, crc32.Checksum(body, castagnoli))
}

// addSummed is add for a body whose checksum is known.
func (b *builder) addSummed(r record, body []byte, checksum uint32) (off int64) {
	r.bodyLen = uint32(len(body))
	r.bodyCRC = checksum
	b.head = appendRecord(b.head, &r)
	b.count++

	off = b.size
	b.size += int64(len(body))

	switch {
	case len(body) == 0:
		// The record is only in the directory.
	case len(body) > b.limits.SmallBody:
		b.bodies = append(b.bodies, body)
		b.openPart = noOpenPart
	default:
		if b.openPart == noOpenPart {
			b.openPart = len(b.small)
			b.bodies = append(b.bodies, nil)
		}
		b.small = append(b.small, body...)
		b.bodies[len(b.bodies)-1] = b.small[b.openPart:]
	}
	return off
}

func (b *builder) full() bool {
	return b.size >= b.limits.BlockBytes || len(b.head) >= b.limits.DirBytes
}

// encode adds an item's records to the block, and writes the block when it is full. So an item may
// be split between blocks, and the later ones may be lost. The hard state comes first, so that
// recovery never finds an entry with a higher term.
func (l *Log) encode(it *item) error {
	w := &l.wr
	it.locFrom = len(w.arena)
	it.locTo = it.locFrom

	if err := l.encodeState(it); err != nil {
		return err
	}

	for i := range it.entries {
		where := l.encodeEntry(it, i)
		w.arena = append(w.arena, where)
		if err := l.writeIfFull(); err != nil {
			return err
		}
	}
	it.locTo = len(w.arena)

	if it.kind == KindFullBegin {
		l.record(it, record{kind: KindFullEnd, index: it.cp.Index}, nil)
	}
	return l.writeIfFull()
}

// encodeState adds the records that precede an item's entries: its hard state, checkpoint or removal.
func (l *Log) encodeState(it *item) (err error) {
	var body []byte
	if it.cp != nil {
		body, err = encodeBase(it.cp, it.damage)
		if err != nil {
			return err
		}
	}

	switch it.kind {
	case KindEntry, KindInstall:
		if it.hasHS {
			l.record(it, record{kind: KindHardState, inline: encodeHardState(it.hs, it.mark)}, nil, &it.hsPos)
		}
		if it.cp != nil {
			l.record(it, record{kind: KindInstall, index: it.cp.Index, term: it.cp.Term}, body, &it.cpPos)
		}
	case KindRemove:
		l.record(it, record{kind: KindRemove}, nil, &it.tomb.pos)
	default: // KindCreate, KindCheckpoint, KindFullBegin
		r := record{kind: it.kind, index: it.cp.Index, term: it.cp.Term, inline: encodeHardState(it.hs, it.mark)}
		if it.damage != nil {
			r.flag = flagDamaged
		}
		l.record(it, r, body, &it.cpPos, &it.hsPos)
	}
	return nil
}

// encodeEntry adds the record of an item's i-th entry, and returns where its data is. The location is incomplete
// until the block has a position (locateEntries).
func (l *Log) encodeEntry(it *item, i int) loc {
	e := it.entries[i]
	r := record{kind: KindEntry, flag: uint8(e.GetType()), group: it.group.count.id, index: e.GetIndex(), term: e.GetTerm()}
	r.seq = l.nextSeq(it.group.count)

	inExtent := it.places != nil && it.places[i].File != nil
	if inExtent {
		r.kind = KindPlaced
		r.inline = encodePlace(it.places[i], e.Data, it.digests[i].checksum)
		l.wr.block.add(r, nil)
		_, where, _ := decodePlace(r.inline, loc{})
		return where
	}

	if it.kind == KindFullBegin {
		r.kind = KindFullEntry
	}
	crc := it.blockChecksum(i)
	off := l.wr.block.addSummed(r, e.Data, crc)
	return loc{off: uint32(off), size: uint32(len(e.Data)) | uint32(e.GetType())<<locTypeShift, crc: crc}
}

// record adds a record of the item's group to the block. When the block is written, its position is
// stored in each of at.
func (l *Log) record(it *item, r record, body []byte, at ...*pos) {
	r.group = it.groupID
	r.seq = l.nextSeq(it.group.count)
	l.wr.block.add(r, body)
	l.wr.block.marks = append(l.wr.block.marks, at...)
}

// nextSeq takes a group's next sequence number, for a record of the block that is being built.
func (l *Log) nextSeq(c *counter) uint64 {
	c.latest++
	if !c.inBlock {
		c.inBlock = true
		l.wr.block.counts = append(l.wr.block.counts, c)
	}
	return c.latest
}

func (l *Log) writeIfFull() error {
	if !l.wr.block.full() {
		return nil
	}
	return l.writeBlock(&l.wr.block)
}

// writeBlock writes the block in b, and resets b. If the block does not fit into the active file,
// it goes into the next one.
func (l *Log) writeBlock(b *builder) error {
	w := &l.wr
	size := int64(len(b.head)) + b.size
	padded := alignUp(size)

	// A file takes its index block and one other block of any size, since the next file would be no larger.
	isIndex := b == &w.indexBlock
	fileHasRecords := w.end.off() > w.indexEnd
	fits := w.end.off()+padded <= l.opt.FileBytes
	if !fits && !isIndex && fileHasRecords {
		if err := l.switchFile(); err != nil {
			return err
		}
	}
	if size > maxBlockBytes {
		return fmt.Errorf("block of %d bytes", size)
	}

	// The block's position is known now.
	seq := w.end.seq()
	off := w.end.off()
	f := frame{
		blockLen: uint32(size),
		dirLen:   uint32(len(b.head) - frameSize),
		count:    b.count,
		durable:  w.durable,
		prev:     w.prev,
		first:    w.firstNeeded,
		tag:      l.opt.Tag,
	}
	putFrame(b.head, f, seq, off)
	if !isIndex {
		w.locateEntries(seq, off+int64(len(b.head)))
	}
	for _, mark := range b.marks {
		*mark = w.end
	}

	if err := l.writeVec(b, off, padded-size); err != nil {
		return err
	}

	l.touch(b.counts)
	w.end = mkPos(seq, off+padded)
	l.endHint.Store(uint64(w.end))
	w.stated = w.durable
	w.firstStated = w.firstNeeded
	l.stats.bytes.Add(uint64(padded))
	b.reset(len(w.arena))
	return nil
}

// locateEntries completes the locations of the entries in the block, whose bodies begin at bodiesOff in file seq.
func (w *writer) locateEntries(seq uint32, bodiesOff int64) {
	for i := w.block.firstLoc; i < len(w.arena); i++ {
		where := &w.arena[i]
		where.seq = seq
		if !where.placed() {
			where.off += uint32(bodiesOff)
		}
	}
}

// touch records that a block with records of these groups was written. The next file's index will
// list them.
func (l *Log) touch(counts []*counter) {
	seq := l.wr.end.seq()
	for _, c := range counts {
		c.done = c.latest
		c.inBlock = false
		if c.file != seq {
			c.file = seq
			l.wr.touched = append(l.wr.touched, c)
		}
	}
}

// writeVec writes the block in b and pad zeros to the active file at off.
func (l *Log) writeVec(b *builder, off, pad int64) error {
	w := &l.wr
	w.vec = append(w.vec[:0], b.head)
	w.vec = append(w.vec, b.bodies...)
	if pad > 0 {
		w.vec = append(w.vec, zeroPage[:pad])
	}

	f := l.files.active()
	end := off + int64(len(b.head)) + b.size + pad

	// Each time the blocks have advanced by zeroStep bytes, StepBackground must write more zeros ahead of them.
	zeroStep := min(1<<20, l.opt.FileBytes/32)
	if off/zeroStep != end/zeroStep {
		l.wakeBackground()
	}
	f.claim(end)

	// One system call takes a limited number of buffers.
	for rest := w.vec; len(rest) > 0; {
		buffers := rest[:min(len(rest), l.opt.Limits.Vector)]
		var want int64
		for _, buffer := range buffers {
			want += int64(len(buffer))
		}

		got, err := f.f.WriteVecAt(buffers, off)
		if err == nil && int64(got) != want {
			err = io.ErrShortWrite
		}
		if err != nil {
			return fmt.Errorf("write %s at %d: %w", f.name, off, err)
		}

		off += want
		rest = rest[len(buffers):]
	}

	clear(w.vec)
	return nil
}

// writeEmpty writes a block without records, which states up to where the log is durable and which
// files are needed.
func (l *Log) writeEmpty() error {
	l.wr.block.reset(len(l.wr.arena)) // publish may still need the arena
	return l.writeBlock(&l.wr.block)
}

// writeIndex writes an index block, which lists the latest sequence number of each group in list.
func (l *Log) writeIndex(list []*counter, flag uint8) error {
	sort.Slice(list, func(i, j int) bool { return list[i].id < list[j].id })
	body := make([]byte, 0, indexEntrySize*len(list))
	for _, c := range list {
		body = le.AppendUint64(body, c.id)
		body = le.AppendUint64(body, c.done)
	}

	w := &l.wr
	w.indexBlock.reset(0)
	w.indexBlock.add(record{kind: KindIndex, flag: flag}, body)
	return l.writeBlock(&w.indexBlock)
}
