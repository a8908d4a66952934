package objformat

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// ErrDamaged is matched by the errors for corrupt objects.
var ErrDamaged = errors.New("the object is corrupt")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func appendInts(b []byte, all ...int64) []byte {
	for _, v := range all {
		b = binary.AppendVarint(b, v)
	}
	return b
}

func appendFields(b []byte, fields []*int64) []byte {
	for _, f := range fields {
		b = appendInts(b, *f)
	}
	return b
}

func appendObjects(b []byte, all []Object) []byte {
	b = appendInts(b, int64(len(all)))
	for i := range all {
		b = appendFields(b, all[i].fields())
	}
	return b
}

// decoder reads varints. After an error it returns zeros.
type decoder struct {
	b   []byte
	err error
}

func (d *decoder) require(ok bool) bool {
	if !ok && d.err == nil {
		d.b, d.err = nil, fmt.Errorf("%w: it is truncated or inconsistent", ErrDamaged)
	}
	return d.err == nil
}

func (d *decoder) int() int64 {
	v, n := binary.Varint(d.b)
	if d.require(n > 0) {
		d.b = d.b[n:]
	}
	return v
}

// count reads the length of a sequence.
func (d *decoder) count() int64 {
	if n := d.int(); d.require(n >= 0 && n <= int64(len(d.b))) {
		return n
	}
	return 0
}

func (d *decoder) fields(fields []*int64) {
	for _, f := range fields {
		*f = d.int()
	}
}

func (d *decoder) objects() (all []Object) {
	for i := range d.count() {
		var o Object
		d.fields(o.fields())
		if !d.require(o.From < o.To && min(o.From, o.Level, o.Bytes, o.TailBytes-1) >= 0 && (i == 0 || o.From == all[i-1].To)) {
			return nil
		}
		all = append(all, o)
	}
	return all
}

// rereads is the number of attempts to read bytes that fail verification. They may have been
// corrupted in transit.
const rereads = 3

// get reads size bytes of an object from a position on, and returns what decode makes of them. It reads them again if
// decode fails.
func get[T any](ctx context.Context, s objstore.Store, key string, from, size int64, decode func([]byte) (T, error)) (T, error) {
	var none T
	var decodeErr error
	for range rereads {
		b, err := s.Get(ctx, key, from, size)
		if err != nil {
			return none, err
		}

		value, err := decode(b)
		if err == nil {
			return value, nil
		}
		decodeErr = err
	}
	return none, fmt.Errorf("reading %s: %w", key, decodeErr)
}

// Put stores a document: a line of JSON, and a line with its CRC-32C.
func Put(ctx context.Context, s objstore.Store, key string, document any) error {
	b, err := json.Marshal(document)
	if err != nil {
		return err
	}
	return s.Put(ctx, key, append(b, "\n"+crcLine(b)...))
}

func crcLine(b []byte) string { return fmt.Sprintln(crc32.Checksum(b, castagnoli)) }

// Get reads a document that Put has stored.
func Get[T any](ctx context.Context, s objstore.Store, key string) (document T, err error) {
	_, err = get(ctx, s, key, 0, objstore.Whole, func(b []byte) (any, error) {
		text, sum, _ := bytes.Cut(b, []byte("\n"))
		if string(sum) != crcLine(text) {
			return nil, ErrDamaged
		}
		return nil, json.Unmarshal(text, &document)
	})
	return document, err
}

// MarshalText implements encoding.TextMarshaler.
func (l List) MarshalText() ([]byte, error) {
	return base64.StdEncoding.AppendEncode(nil, l.Append(nil)), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (l *List) UnmarshalText(text []byte) error {
	b, err := base64.StdEncoding.AppendDecode(nil, text)
	if err == nil {
		*l, _, err = DecodeList(b)
	}
	return err
}
