package schema

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"uuid"

	"github.com/twmb/avro"
)

const (
	// maxScale bounds a decimal's digits after the point, and its bytes.
	maxScale = 1000
	// recordParts is the extra cost of a record against maxParts, because a record may take no input bytes.
	recordParts = 5
)

var errOtherSchema = errors.New("it is incomplete, or was written with another schema")

func (t *avroType) decode(value []byte, _ []int) ([]byte, error) {
	if print, rest, err := avro.SingleObjectFingerprint(value); err == nil {
		own := avro.NewRabin()
		own.Write(avroPrinter{bare: true}.print(t))
		if own.Sum64() == binary.LittleEndian.Uint64(print[:]) { // otherwise the marker bytes are the number -98
			value = rest
		}
	}
	in := &avroInput{rest: value}
	out := in.append(nil, t, 0)
	if len(in.rest) > 0 {
		in.fail(fmt.Errorf("%d bytes are left over, so it was written with another schema", len(in.rest)))
	}
	if in.err != nil {
		return nil, in.err
	}
	return out, nil
}

// avroInput reads Avro's binary encoding. After the first error it has no more bytes.
type avroInput struct {
	rest  []byte
	parts int
	err   error
	trial avroOutput // re-encodes union values to find out whether their JSON is ambiguous
}

func (in *avroInput) fail(err error) { in.rest, in.err = nil, cmp.Or(in.err, err) }

func (in *avroInput) long() int64 {
	v, n := binary.Varint(in.rest)
	if n <= 0 {
		in.fail(errOtherSchema)
		return 0
	}
	in.rest = in.rest[n:]
	return v
}

func (in *avroInput) take(n int64) (b []byte) {
	if n < 0 || n > int64(len(in.rest)) {
		in.fail(errOtherSchema)
		return nil
	}
	b, in.rest = in.rest[:n], in.rest[n:]
	return b
}

// bits reads a little-endian number of n bytes.
func (in *avroInput) bits(n int64) uint64 {
	var b [8]byte
	copy(b[:], in.take(n))
	return binary.LittleEndian.Uint64(b[:])
}

// choice reads which of n symbols or branches a value has.
func (in *avroInput) choice(n int) (i int64, ok bool) {
	if i = in.long(); i < 0 || i >= int64(n) {
		in.fail(errOtherSchema)
	}
	return i, in.err == nil
}

// items yields the index of each item of an array or a map. The caller reads the item itself.
func (in *avroInput) items(yield func(int) bool) {
	for i, count := 0, in.long(); count != 0; count = in.long() {
		if count < 0 { // the block's size follows
			count = -count
			in.long()
		}
		for ; count > 0; count, i = count-1, i+1 {
			if in.err != nil || !yield(i) {
				return
			}
		}
	}
}

// append decodes a value of type t at the given nesting depth, and appends it as JSON. Fields are in schema order,
// numbers are exact, and times and decimals are in human-readable form.
func (in *avroInput) append(b []byte, t *avroType, depth int) []byte {
	if in.parts++; in.parts > maxParts || len(b) > maxJSON {
		in.fail(errTooLarge)
	} else if depth > maxNesting {
		in.fail(errTooDeep)
	}
	if in.err != nil {
		return b
	}
	switch t.kind {
	case "null":
		return append(b, "null"...)
	case "boolean":
		return strconv.AppendBool(b, in.bits(1) == 1)
	case "int", "long":
		v := in.long()
		if t.kind == "int" && v != int64(int32(v)) {
			in.fail(errOtherSchema)
		}
		if text, ok := t.formatTime(v); ok {
			return appendText(b, text)
		}
		return strconv.AppendInt(b, v, 10)
	case "float":
		return appendFloat(b, float64(math.Float32frombits(uint32(in.bits(4)))), 32)
	case "double":
		return appendFloat(b, math.Float64frombits(in.bits(8)), 64)
	case "string":
		return appendText(b, string(in.take(in.long())))
	case "bytes":
		return in.appendBytes(b, t, in.take(in.long()))
	case "fixed":
		return in.appendBytes(b, t, in.take(int64(t.size)))
	case "enum":
		if i, ok := in.choice(len(t.symbols)); ok {
			return appendText(b, t.symbols[i])
		}
	case "union":
		if i, ok := in.choice(len(t.branches)); ok {
			return in.appendUnion(b, t, i, depth)
		}
	case "record":
		in.parts += recordParts
		b = append(b, '{')
		for i := 0; i < len(t.fields) && in.err == nil; i++ {
			b = in.append(appendName(b, i, t.fields[i].name), t.fields[i].of, depth+1)
		}
		return append(b, '}')
	case "array":
		b = append(b, '[')
		for i := range in.items {
			b = in.append(appendComma(b, i), t.item, depth+1)
		}
		return append(b, ']')
	case "map":
		return in.appendMap(b, t.item, depth+1)
	}
	return b
}

// appendMap decodes a map and appends it as JSON. It sorts the keys, so that equal maps look alike.
func (in *avroInput) appendMap(b []byte, of *avroType, depth int) []byte {
	start, spans := len(b), map[string][2]int{}
	for range in.items {
		key, from := string(in.take(in.long())), len(b)
		b = in.append(b, of, depth)
		spans[key] = [2]int{from - start, len(b) - start}
	}
	if in.err != nil {
		return b
	}
	values := bytes.Clone(b[start:])
	b = append(b[:start], '{')
	for i, key := range slices.Sorted(maps.Keys(spans)) {
		b = append(appendName(b, i, key), values[spans[key][0]:spans[key][1]]...)
	}
	return append(b, '}')
}

func (in *avroInput) appendBytes(b []byte, t *avroType, v []byte) []byte {
	scale, _ := t.number("scale")
	switch {
	case t.logical == "big-decimal": // the scale follows the bytes of the number
		inner := avroInput{rest: v}
		if v, scale = inner.take(inner.long()), int(inner.long()); inner.err != nil {
			in.fail(inner.err)
		}
		fallthrough
	case t.logical == "decimal":
		if scale > maxScale || scale < -maxScale || len(v) > maxScale {
			in.fail(errTooLarge)
			return b
		}
		return append(b, avro.RatFromBytes(v, scale).FloatString(max(scale, 0))...)
	case t.isUUID() && in.err == nil:
		return appendText(b, uuid.UUID(v).String())
	case t.isDuration():
		return appendText(b, avro.DurationFromBytes(v).String())
	}
	return appendText(b, base64.StdEncoding.EncodeToString(v))
}
