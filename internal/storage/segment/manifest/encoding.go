package manifest

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

const version = 1

// ErrMalformed is matched by the errors of Decode.
var ErrMalformed = errors.New("the manifest of a replica's files is malformed")

// Append appends the manifest's encoding to b. A field with a star has 8 bytes and is big-endian.
// Every other field is a signed varint of encoding/binary. A list is its length and its elements.
// Flags are the bits of one field, from the lowest on.
//
//	manifest  version (1), Generation*, BlockBytes, PageEntries, Start, LastNumber,
//	          flags (Diverged, Doubtful), Holes, Horizon, Clean, DeleteAt, list of epoch, list of row
//	epoch     Epoch, Start
//	row       ID*, Base, Number, First, Written, Aborts,
//	          flags (Closed, Shared, Damaged, WrongTimes, Unindexed), unindexed, mark End, page Tail
//	unindexed only with its flag: flags (Summed, MayAbort), LostFrom, LostTo
//	page      Number, AbortsFrom, mark From, list of mark, list of abort
//	mark      Pos, Offset, Time, Sum*; the first three less those of the mark before it in the row
//	abort     ProducerID, First, Last, Stable
//
// A closed segment takes about 70 bytes. The active one takes about 15 more for each block of its
// unfinished page.
func (m *Manifest) Append(b []byte) []byte {
	c := codec{b: binary.AppendVarint(b, version)}
	c.manifest(m)
	return c.b
}

// Decode decodes the result of Append, and keeps no reference to b.
func Decode(b []byte) (*Manifest, error) {
	c := codec{b: b, decoding: true}
	stored := c.value(0)
	if !c.bad && stored != version {
		return nil, fmt.Errorf("%w: it has version %d; start the release that wrote it", ErrMalformed, stored)
	}

	m := new(Manifest)
	c.manifest(m)
	if c.bad || len(c.b) > 0 {
		return nil, fmt.Errorf("%w: at byte %d of %d", ErrMalformed, len(b)-len(c.b), len(b))
	}

	if err := m.check(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return m, nil
}

// codec encodes or decodes, so that the order of the fields is written down once. Encoding changes
// no field, because a log shares its slices with its manifests.
type codec struct {
	b        []byte // the output so far, or the rest of the input
	decoding bool
	bad      bool // the input is malformed, and no more of it is taken
}

func (c *codec) manifest(m *Manifest) {
	c.word(&m.Generation)
	c.ints(&m.Geometry.BlockBytes, &m.Geometry.PageEntries, &m.Start, &m.LastNumber)
	c.flags(&m.Diverged, &m.Doubtful)
	c.ints(&m.Cleaning.Holes, &m.Cleaning.Horizon, &m.Cleaning.Clean, &m.Cleaning.DeleteAt)
	list(c, &m.Epochs, c.epoch)
	list(c, &m.Rows, c.row)
}

func (c *codec) epoch(e *EpochStart) {
	epoch := c.value(int64(e.Epoch))
	set(c, &e.Epoch, int32(epoch))
	if int64(e.Epoch) != epoch {
		c.bad = true // The value does not fit into 32 bits.
	}
	c.ints(&e.Start)
}

func (c *codec) row(r *Row) {
	if r.Salvaged != nil {
		r = &r.Salvaged.Stored
	}

	c.word(&r.ID)
	c.ints(&r.Base, &r.Number, &r.First, &r.Written, &r.Aborts)

	unindexed := r.Unindexed != nil
	c.flags(&r.Closed, &r.Shared, &r.Damaged, &r.WrongTimes, &unindexed)
	if unindexed {
		set(c, &r.Unindexed, new(Unindexed))
		c.flags(&r.Unindexed.Summed, &r.Unindexed.MayAbort)
		c.ints(&r.Unindexed.LostFrom, &r.Unindexed.LostTo)
	}

	// A mark is stored as its difference from the previous one, which keeps the varints short.
	var previous index.Mark
	mark := func(m *index.Mark) {
		c.delta(&m.Pos, previous.Pos)
		c.delta(&m.Offset, previous.Offset)
		c.delta(&m.Time, previous.Time)
		c.word(&m.Sum)
		previous = *m
	}

	mark(&r.End)
	c.ints(&r.Tail.Number, &r.Tail.AbortsFrom)
	mark(&r.Tail.From)
	list(c, &r.Tail.Blocks, mark)
	list(c, &r.Tail.Aborts, func(txn *index.Aborted) { c.ints(&txn.ProducerID, &txn.First, &txn.Last, &txn.Stable) })
}

// set stores a decoded value. When encoding, it does nothing.
func set[T any](c *codec, field *T, v T) {
	if c.decoding {
		*field = v
	}
}

// value encodes and returns v, or returns the next varint of the input.
func (c *codec) value(v int64) int64 {
	if !c.decoding {
		c.b = binary.AppendVarint(c.b, v)
		return v
	}

	v, n := binary.Varint(c.b)
	if c.bad || n <= 0 {
		c.bad = true
		return 0
	}
	c.b = c.b[n:]
	return v
}

// delta encodes or decodes a field as its difference from base.
func (c *codec) delta(field *int64, base int64) {
	difference := c.value(*field - base)
	set(c, field, base+difference)
}

// ints encodes or decodes each field as a varint.
func (c *codec) ints(fields ...*int64) {
	for _, f := range fields {
		set(c, f, c.value(*f))
	}
}

// word encodes or decodes a field as 8 big-endian bytes.
func (c *codec) word(field *uint64) {
	switch {
	case !c.decoding:
		c.b = binary.BigEndian.AppendUint64(c.b, *field)
	case c.bad || len(c.b) < 8:
		c.bad = true
	default:
		*field = binary.BigEndian.Uint64(c.b)
		c.b = c.b[8:]
	}
}

// flags encodes or decodes the fields as the bits of one varint. An unknown bit makes the input malformed.
func (c *codec) flags(fields ...*bool) {
	var bits int64
	for i, f := range fields {
		if *f {
			bits |= 1 << i
		}
	}

	bits = c.value(bits)

	for i, f := range fields {
		set(c, f, (bits>>i)&1 == 1)
	}
	if bits>>len(fields) != 0 {
		c.bad = true
	}
}

// list encodes or decodes a slice. When decoding, it grows the slice one element at a time, so that a corrupt length
// can't cause a large allocation.
func list[S ~[]T, T any](c *codec, field *S, element func(*T)) {
	n := c.value(int64(len(*field)))
	if n < 0 {
		c.bad = true
	}

	for i := int64(0); i < n && !c.bad; i++ {
		if c.decoding {
			*field = append(*field, *new(T))
		}
		element(&(*field)[i])
	}
}
