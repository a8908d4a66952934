package typed

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"uuid"

	"github.com/twmb/avro"

	"github.com/chronik-go/chronik/internal/schema"
)

// avroNode is a compiled Avro type. read gets a value that is marked as set.
type avroNode struct {
	of   *Type
	read func(d *Decoder, v *Value)
}

func (n *avroNode) decode(d *Decoder, v *Value) {
	v.Set = true
	v.written = true
	n.read(d, v)
}

var avroPrimitives = map[string]struct {
	kind Kind
	read func(d *Decoder, v *Value)
}{
	"null":    {String, func(_ *Decoder, v *Value) { v.Set = false }},
	"boolean": {Bool, readAvroBool},
	"int":     {Int, readAvroInt},
	"long":    {Long, func(d *Decoder, v *Value) { v.N = d.long() }},
	"float":   {Float, func(d *Decoder, v *Value) { v.setFloat(float64(math.Float32frombits(uint32(d.bits(4))))) }},
	"double":  {Double, func(d *Decoder, v *Value) { v.N = int64(d.bits(8)) }},
	"bytes":   {Binary, func(d *Decoder, v *Value) { v.Bytes = d.take(d.long()) }},
	"string":  {String, readAvroString},
}

// avroCompiler has the types that are compiled or being compiled.
type avroCompiler map[*schema.Outline]*avroNode

func compileAvro(o *schema.Outline) *Format {
	c := avroCompiler{}
	root := c.compile(o)
	f := &Format{Type: root.of, read: func(d *Decoder, b []byte, v *Value) {
		d.rest = b
		root.decode(d, v)
		if len(d.rest) > 0 {
			d.fail(fmt.Errorf("%d bytes are left over, so it was written with another schema", len(d.rest)))
		}
	}}
	for part := range c {
		f.Memory += outlineMemory(part)
	}
	return f
}

func (c avroCompiler) compile(o *schema.Outline) *avroNode {
	if n := c[o]; n != nil {
		return n
	}
	n := &avroNode{of: &Type{}}
	c[o] = n
	switch o.Kind {
	case "record":
		c.record(n, o)
	case "array":
		item := c.compile(o.Item)
		*n.of = Type{Kind: List, Item: item.of}
		n.read = func(d *Decoder, v *Value) { d.avroItems(item, v) }
	case "map":
		c.mapOf(n, o)
	case "union":
		c.union(n, o)
		return n
	case "enum":
		n.of.Kind = String
		n.read = avroEnum(o.Symbols)
	case "fixed":
		size := int64(number(o.Attribute("size")))
		n.of.Kind = Binary
		n.read = func(d *Decoder, v *Value) { v.Bytes = d.take(size) }
	default:
		n.of.Kind = avroPrimitives[o.Kind].kind
		n.read = avroPrimitives[o.Kind].read
	}
	if t := avroLogical(o, n.of); t != n.of {
		readWire := n.read
		n.of = t
		n.read = func(d *Decoder, v *Value) {
			readWire(d, v)
			d.convert(t, v)
		}
	}
	return n
}

func (c avroCompiler) record(n *avroNode, o *schema.Outline) {
	n.of.Kind = Struct
	var fields []*avroNode
	for _, f := range o.Fields {
		field := c.compile(f.Type)
		fields = append(fields, field)
		n.of.Fields = append(n.of.Fields, Field{f.Name, field.of})
	}
	n.read = func(d *Decoder, v *Value) {
		if !d.enter() {
			return
		}
		items := d.grow(v, len(fields))
		for i, field := range fields {
			field.decode(d, &items[i])
		}
		d.leave()
	}
}

func (c avroCompiler) mapOf(n *avroNode, o *schema.Outline) {
	key := &avroNode{&Type{Kind: String}, readAvroString}
	value := c.compile(o.Item)
	entry := &avroNode{Entry(key.of, value.of), func(d *Decoder, v *Value) {
		pair := d.grow(v, 2)
		key.decode(d, &pair[0])
		value.decode(d, &pair[1])
	}}
	*n.of = Type{Kind: Map, Item: entry.of}
	n.read = func(d *Decoder, v *Value) {
		d.avroItems(entry, v)
		sortEntries(v)
	}
}

// union compiles a union. With only one branch beside null, it has that branch's type.
func (c avroCompiler) union(n *avroNode, o *schema.Outline) {
	count := len(o.Branches)
	null := slices.IndexFunc(o.Branches, func(b *schema.Outline) bool { return b.Kind == "null" })
	var branches []*avroNode
	for i, b := range o.Branches {
		if i != null {
			branch := c.compile(b)
			branches = append(branches, branch)
			n.of.Fields = append(n.of.Fields, Field{b.Name, branch.of})
		}
	}
	n.of.Kind = Union
	n.of.ambiguous = lookAlike(n.of.Fields)
	if len(branches) == 1 {
		n.of = branches[0].of
	}
	n.read = func(d *Decoder, v *Value) {
		i, ok := d.choice(count)
		switch {
		case !ok || i == null:
			v.Set = false
		case len(branches) == 1:
			branches[0].read(d, v)
		default:
			if null >= 0 && i > null {
				i--
			}
			v.N = int64(i)
			branches[i].decode(d, &d.grow(v, 1)[0])
		}
	}
}

func avroEnum(names []string) func(*Decoder, *Value) {
	var symbols [][]byte
	for _, name := range names {
		symbols = append(symbols, []byte(name))
	}
	return func(d *Decoder, v *Value) {
		if i, ok := d.choice(len(symbols)); ok {
			v.Bytes = symbols[i]
		}
	}
}

// avroLogical returns the logical type of o, or wire if it has no valid one.
func avroLogical(o *schema.Outline, wire *Type) *Type {
	parameter := func(name string) string { return o.Attribute("connect.parameters", name) }
	if t := named(o.Attribute("connect.name"), wire, parameter); t != wire {
		return t
	}
	name := o.Attribute("logicalType")
	switch {
	case name == "decimal" && wire.Kind == Binary:
		return decimalType(wire, number(o.Attribute("precision")), number(o.Attribute("scale")))
	case name == "big-decimal" && o.Kind == "bytes":
		return logical(String, wire, func(d *Decoder, v *Value) fit {
			inner := Decoder{rest: v.Bytes}
			unscaled := inner.take(inner.long())
			scale := inner.long()
			if inner.err != nil || len(inner.rest) > 0 {
				return unfit
			}
			return d.setDecimalText(v, unscaled, scale)
		})
	case name == "uuid" && o.Kind == "fixed" && o.Attribute("size") == "16":
		return logical(String, wire, func(d *Decoder, v *Value) fit {
			v.Bytes = d.keep(append(d.text, uuid.UUID(v.Bytes).String()...))
			return exact
		})
	case name == "duration" && o.Kind == "fixed" && o.Attribute("size") == "12":
		return logical(String, wire, func(d *Decoder, v *Value) fit {
			v.Bytes = d.keep(append(d.text, avro.DurationFromBytes(v.Bytes).String()...))
			return exact
		})
	}
	return named(name, wire, parameter)
}

func readAvroBool(d *Decoder, v *Value) {
	v.N = int64(d.bits(1))
	if v.N > 1 {
		d.fail(errOtherSchema)
	}
}

func readAvroInt(d *Decoder, v *Value) {
	v.N = d.long()
	if v.N != int64(int32(v.N)) {
		d.fail(errOtherSchema)
	}
}

func readAvroString(d *Decoder, v *Value) { v.Bytes = d.utf8(d.take(d.long())) }

// avroItems reads the blocks of an array or a map.
func (d *Decoder) avroItems(item *avroNode, v *Value) {
	if !d.enter() {
		return
	}
	for count := d.long(); count != 0; count = d.long() {
		if count < 0 { // The block's size follows.
			count = -count
			d.long()
		}
		for ; count != 0 && d.err == nil; count-- {
			item.decode(d, &d.grow(v, 1)[0])
		}
	}
	d.leave()
}

func (d *Decoder) long() int64 {
	n, size := binary.Varint(d.rest)
	if size <= 0 {
		d.fail(errOtherSchema)
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

func (d *Decoder) take(n int64) []byte {
	if n < 0 || n > int64(len(d.rest)) {
		d.fail(errOtherSchema)
		return nil
	}
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}

// bits reads a little-endian number of n bytes.
func (d *Decoder) bits(n int64) uint64 {
	var b [8]byte
	copy(b[:], d.take(n))
	return binary.LittleEndian.Uint64(b[:])
}

// choice reads which of n symbols or branches a value has.
func (d *Decoder) choice(n int) (_ int, ok bool) {
	i := d.long()
	if i < 0 || i >= int64(n) {
		d.fail(errOtherSchema)
	}
	return int(i), d.err == nil
}
