package wal

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// Record is one record as Scan finds it.
type Record struct {
	File   string // path
	Block  int64  // where its block begins in the file
	Offset int64  // where its body begins
	Bytes  int    // size of its body
	Kind   Kind
	Group  uint64
	Seq    uint64 // number of the record among those of its Raft group
	Index  uint64
	Term   uint64
	Type   raftpb.EntryType                      // of entries
	Hard   *raftpb.HardState                     // of records that carry one
	Check  *Checkpoint                           // of records that carry one
	Latest map[uint64]uint64                     // of an index record: sequence numbers by Raft group
	Bad    string                                // the fault, or empty. A gap between blocks has Bad and no Kind
	Head   struct{ Durable, Prev, First uint64 } // the block's durable position, the log's end before this file, the oldest file needed

	data entryData
}

// entryData says where the data of an entry are.
type entryData struct {
	extent uint32 // of a KindPlaced record; the data of others are in Record.File
	offset int64
	crc    uint32
}

// Scan reads a log directory without changing or locking it. It calls fn for each record in each
// valid block, oldest file first, including records that recovery ignores because they are
// incomplete, replaced or not needed any more. Scan returns the first error of fn.
func Scan(fsys vfs.FS, dir string, fn func(Record) error) error {
	names, err := fsys.List(dir)
	if err != nil {
		return fmt.Errorf("wal: %w", err)
	}

	for _, name := range names {
		seq, ok := parseName(name)
		if !ok {
			continue
		}
		if err := scanFile(fsys, fileName(dir, seq), seq, fn); err != nil {
			return err
		}
	}
	return nil
}

// IsFile says whether Scan reads a file with this name.
func IsFile(name string) bool {
	_, ok := parseName(name)
	return ok
}

// scanFile is Scan for one file.
func scanFile(fsys vfs.FS, name string, seq uint32, fn func(Record) error) error {
	f, err := fsys.Open(name)
	if err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	defer func() { _ = f.Close() }() // read only

	size, err := f.Size()
	if err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	r := reader{limits: &defaultLimits, f: f, name: name, seq: seq, size: size}
	if _, err := r.readHeader(); err != nil {
		return err
	}

	for off := int64(headerSize); off < size; {
		b, ok, err := r.blockAt(off, size, false)
		if err != nil {
			return err
		}
		if ok {
			if err := scanBlock(name, b, fn); err != nil {
				return err
			}
			off = b.end()
			continue
		}

		// Invalid bytes are reported only if a valid block follows. Otherwise they are the unused rest of the file.
		next, err := r.skipInvalid(off, size)
		if err != nil || next == size {
			return err
		}
		gap := Record{File: name, Block: off, Offset: off, Bad: fmt.Sprintf("no valid block before %d", next)}
		if err := fn(gap); err != nil {
			return err
		}
		off = next
	}
	return nil
}

// scanBlock calls fn for each record of a block in the file name.
func scanBlock(name string, b *block, fn func(Record) error) error {
	bodyOff := b.bodiesOff()
	for i := range b.recs {
		rec := &b.recs[i]
		r := Record{
			File:   name,
			Block:  b.off,
			Offset: bodyOff,
			Bytes:  int(rec.bodyLen),
			Kind:   rec.kind,
			Group:  rec.group,
			Seq:    rec.seq,
			Index:  rec.index,
			Term:   rec.term,
		}
		r.Head.Durable = uint64(b.durable)
		r.Head.Prev = uint64(b.prev)
		r.Head.First = uint64(b.first)
		if b.bad[i] {
			r.Bad = "the body does not have the checksum it was written with"
		}
		r.decodeContent(rec, b.body[i])

		if err := fn(r); err != nil {
			return err
		}
		bodyOff += int64(rec.bodyLen)
	}
	return nil
}

// decodeContent fills in the fields that depend on the record's kind.
func (r *Record) decodeContent(rec *record, body []byte) {
	switch rec.kind {
	case KindEntry, KindFullEntry:
		r.Type = raftpb.EntryType(rec.flag)
		r.data = entryData{offset: r.Offset, crc: rec.bodyCRC}
	case KindPlaced:
		number, where, _ := decodePlace(rec.inline, loc{})
		r.data = entryData{extent: number, offset: int64(where.off), crc: where.crc}
		r.Bytes = int(where.bytes())
		return // Its inline part is no hard state.
	case KindCheckpoint, KindInstall, KindCreate, KindFullBegin:
		if cp, _, err := decodeBase(body, rec.index, rec.term); err == nil {
			r.Check = &cp
		}
	case KindIndex:
		r.Latest = map[uint64]uint64{}
		for ; len(body) >= indexEntrySize; body = body[indexEntrySize:] {
			group, latest := decodeIndexEntry(body)
			r.Latest[group] = latest
		}
	}

	if hs, ok := decodeHardState(rec.inline); ok {
		r.Hard = hs
	}
}
