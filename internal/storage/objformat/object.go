package objformat

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"sort"

	"github.com/chronik-go/chronik/internal/storage/objstore"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// objectIndex follows the batches of an object. Without it, the object is a segment in Kafka's format.
type objectIndex struct {
	// marks are the boundaries of chunks, which are downloaded and checked one by one. There is at
	// least one mark, and the last one has the offset after the last batch.
	marks []index.Mark
	// aborted has all aborted transactions that overlap the object, also if their markers follow.
	aborted []index.Aborted
}

// Finish appends the index to the checked batches of the offsets [from, to), which lie below the
// last stable offset. It returns the object's entry, without Stamp and Aged, and its bytes. Equal
// arguments give equal bytes. doubtful says that headers may have wrong timestamps.
func Finish(batches []byte, from, to int64, aborted []index.Aborted, chunkBytes int64, doubtful bool) (Object, []byte, error) {
	marks, end, err := markChunks(batches, from, chunkBytes, doubtful)
	x := objectIndex{marks: marks, aborted: aborted}
	data := x.appendTo(batches)

	o := Object{From: from, To: to, Bytes: end.Pos, Sum: int64(end.Sum), Newest: end.Time}
	o.setTail(data[len(batches):])
	return o, data, err
}

// markChunks divides the batches into chunks of at least chunkBytes, except for the last one. It returns the chunks'
// boundaries, and the mark after the last batch that it could parse.
func markChunks(batches []byte, from, chunkBytes int64, doubtful bool) (marks []index.Mark, end index.Mark, err error) {
	end = index.Mark{Offset: from, Time: record.NoTimestamp}
	marks = []index.Mark{end}

	err = record.Each(batches, func(h record.Header, batch []byte) error {
		newest := h.MaxTimestamp
		if doubtful {
			newest, _ = index.Newest(h, batch, true) // If the records are unreadable, the header's timestamp is used.
		}

		// The first batch may begin before from.
		marks[0].Offset = min(marks[0].Offset, h.BaseOffset)

		end = end.After(h, newest)
		chunkFull := end.Pos-marks[len(marks)-1].Pos >= chunkBytes
		lastBatch := end.Pos == int64(len(batches))
		if chunkFull || lastBatch {
			marks = append(marks, end)
		}
		return nil
	})
	return marks, end, err
}

// appendTo appends the encoded index to b. decodeIndex is its inverse.
func (x *objectIndex) appendTo(b []byte) []byte {
	b = appendInts(b, int64(len(x.marks)))
	for _, m := range x.marks {
		b = appendInts(b, m.Pos, m.Offset, m.Time, int64(m.Sum))
	}

	b = appendInts(b, int64(len(x.aborted)))
	for _, a := range x.aborted {
		b = appendInts(b, a.ProducerID, a.First, a.Last)
	}
	return b
}

// Stamp gives the object a new name, by setting the version of the list that will add it and a new nonce.
func (o *Object) Stamp(version int64) {
	o.Version = version
	o.Nonce = Nonce()
}

// Nonce returns a random positive number.
func Nonce() int64 {
	var b [8]byte
	rand.Read(b[2:]) // 48 random bits
	return int64(binary.BigEndian.Uint64(b[:])) + 1
}

// setTail records the size and the CRC of the object's tail. That is the index of an object with records, or all of a page.
func (o *Object) setTail(tail []byte) {
	o.TailBytes = int64(len(tail))
	o.TailCRC = int64(crc32.Checksum(tail, castagnoli))
}

// checkTail returns an error if tail does not have the CRC that setTail has recorded.
func (o Object) checkTail(tail []byte) error {
	if int64(crc32.Checksum(tail, castagnoli)) != o.TailCRC {
		return fmt.Errorf("%w: its index has a wrong CRC", ErrDamaged)
	}
	return nil
}

// decodePage verifies the bytes of the page o, and returns its entries.
func (o Object) decodePage(page []byte) ([]Object, error) {
	if err := o.checkTail(page); err != nil {
		return nil, err
	}

	d := decoder{b: page}
	entries := d.objects()
	total := summary(entries)
	d.require(total.From == o.From && total.To == o.To && total.Level == o.Level)
	return entries, d.err
}

// decodeIndex verifies the tail of an object with records, and returns its index.
func (o Object) decodeIndex(tail []byte) (*objectIndex, error) {
	if err := o.checkTail(tail); err != nil {
		return nil, err
	}
	d := decoder{b: tail}
	x := &objectIndex{}

	// The marks begin at position 0, and ascend within the batches.
	for i := range d.count() {
		m := index.Mark{Pos: d.int(), Offset: d.int(), Time: d.int(), Sum: uint64(d.int())}
		if i == 0 {
			d.require(m.Pos == 0)
		} else {
			d.require(m.Pos > x.marks[i-1].Pos)
		}
		d.require(m.Pos <= o.Bytes)
		x.marks = append(x.marks, m)
	}

	for range d.count() {
		x.aborted = append(x.aborted, index.Aborted{ProducerID: d.int(), First: d.int(), Last: d.int()})
	}
	d.require(len(x.marks) > 0)
	return x, d.err
}

func (x *objectIndex) chunks() int { return len(x.marks) - 1 }

// chunkAt returns the first chunk that ends above an offset, or the number of chunks.
func (x *objectIndex) chunkAt(offset int64) int {
	return sort.Search(x.chunks(), func(i int) bool { return x.marks[i+1].Offset > offset })
}

// check verifies the bytes of a chunk against its marks.
func (x *objectIndex) check(chunk int, b []byte) error {
	if err := index.Check(b, x.marks[chunk], x.marks[chunk+1]); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return nil
}

// overlapping returns the aborted transactions that overlap the offsets [from, to). Earlier transactions must be left
// out: a client would never read their abort markers, and so would drop the later records of their producers.
func (x *objectIndex) overlapping(from, to int64) (list []index.Aborted) {
	for _, a := range x.aborted {
		if a.Last >= from && a.First < to {
			list = append(list, a)
		}
	}
	return list
}

// Load returns all bytes of an object with records, after it has checked them.
func Load(ctx context.Context, s objstore.Store, f Folder, o Object) ([]byte, error) {
	return get(ctx, s, f.Key(o.Name()), 0, o.Bytes+o.TailBytes, func(data []byte) ([]byte, error) {
		return data, o.checkAll(data)
	})
}

// checkAll verifies the index and all chunks of an object with records.
func (o Object) checkAll(data []byte) error {
	tailStart := min(o.Bytes, int64(len(data))) // The object may be truncated.
	x, err := o.decodeIndex(data[tailStart:])
	if err != nil {
		return err
	}

	for i := range x.chunks() {
		chunk := data[x.marks[i].Pos:x.marks[i+1].Pos]
		if err := x.check(i, chunk); err != nil {
			return err
		}
	}
	return nil
}
