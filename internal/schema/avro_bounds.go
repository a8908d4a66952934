package schema

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/avro"
)

const (
	// maxAvroName bounds a name or a namespace in bytes. Each type inside a namespace has a copy.
	maxAvroName = 500
	// maxScale bounds a decimal's digits after the point. Zeros there take memory too.
	maxScale = 1000
	// mapParts is how many more parts a record counts for, because it is decoded into a Go map.
	mapParts = 5
)

// parseBounded parses a schema unless that could take much more memory than its text has.
func parseBounded(known *avro.SchemaCache, text string) (*avro.Schema, error) {
	if len(text) > MaxText {
		return nil, fmt.Errorf("the schema has %d bytes, and %d at most are taken", len(text), MaxText)
	}
	var tree any
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	// Unmarshal also refuses text after the schema.
	if err := cmp.Or(json.Unmarshal([]byte(text), new(json.RawMessage)), d.Decode(&tree)); err != nil {
		return nil, fmt.Errorf("invalid schema: %w", err)
	}
	if prune(tree) > maxAvroName {
		return nil, fmt.Errorf("the schema has a name with more than %d bytes", maxAvroName)
	}
	pruned, err := json.Marshal(tree)
	if err != nil {
		return nil, err
	}
	return known.Parse(string(pruned))
}

// prune removes the defaults from a schema's JSON, and returns the bytes of its longest name or
// namespace. Decoding needs no defaults, and package avro would expand those of nested records,
// which can double with each level.
func prune(tree any) (longest int) {
	switch tree := tree.(type) {
	case []any:
		for _, v := range tree {
			longest = max(longest, prune(v))
		}
	case map[string]any:
		for key, v := range tree {
			switch name, isText := v.(string); {
			case strings.EqualFold(key, "default"):
				delete(tree, key)
			case isText && (strings.EqualFold(key, "name") || strings.EqualFold(key, "namespace")):
				longest = max(longest, len(name))
			default:
				longest = max(longest, prune(v))
			}
		}
	}
	return longest
}

var errOtherSchema = errors.New("it is incomplete, or was written with another schema")

// avroInput reads Avro's binary encoding. After the first error it has no more bytes.
type avroInput struct {
	rest  []byte
	parts int // counted by measure
	err   error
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

// check returns an error unless b begins with a whole value within maxParts, maxNesting and
// maxScale. Package avro would allocate the items that each array claims, before it has read them.
func (w *avroWriter) check(b []byte) error {
	in := &avroInput{rest: b}
	w.measure(in, w.root, "", 0)
	return in.err
}

// measure skips a value of the type n that lies inside depth records, arrays and maps.
func (w *avroWriter) measure(in *avroInput, n *avro.SchemaNode, space string, depth int) {
	if in.parts++; in.parts > maxParts {
		in.fail(errTooLarge)
	} else if depth > maxNesting {
		in.fail(errTooDeep)
	}
	if in.err != nil {
		return
	}
	switch n = w.of(n, space); n.Type {
	case "null":
	case "boolean":
		in.take(1)
	case "int", "long", "enum":
		in.long()
	case "float":
		in.take(4)
	case "double":
		in.take(8)
	case "bytes", "string":
		in.checkScale(n, in.take(in.long()))
	case "fixed":
		if n.Size == 0 { // in a union, each byte of the value would become a Go map
			in.parts += mapParts
		}
		in.checkScale(n, in.take(int64(n.Size)))
	case "record", "error":
		in.parts += mapParts
		for i := range n.Fields {
			w.measure(in, &n.Fields[i].Type, n.Namespace, depth+1)
		}
	case "array", "map":
		w.measureBlocks(in, n, space, depth+1)
	default:
		if i := in.long(); i >= 0 && i < int64(len(n.Branches)) {
			w.measure(in, &n.Branches[i], space, depth)
		} else {
			in.fail(errOtherSchema)
		}
	}
}

// measureBlocks skips the items of an array or a map.
func (w *avroWriter) measureBlocks(in *avroInput, n *avro.SchemaNode, space string, depth int) {
	item := n.Items
	if n.Type == "map" {
		item = n.Values
	}
	if item == nil {
		in.fail(errOtherSchema)
	}
	for count := in.long(); count != 0; count = in.long() {
		if count < 0 { // the block's size follows
			count = -count
			in.long()
		}
		for ; count > 0 && in.err == nil; count-- {
			if n.Type == "map" {
				in.take(in.long())
			}
			w.measure(in, item, space, depth)
		}
	}
}

// checkScale applies maxScale to a value b, if its type n is a decimal.
func (in *avroInput) checkScale(n *avro.SchemaNode, b []byte) {
	var scale int64
	switch n.LogicalType {
	case "decimal":
		scale = int64(n.Scale)
	case "big-decimal": // the scale follows the bytes of the number
		value := avroInput{rest: b}
		value.take(value.long())
		scale = value.long()
	}
	if scale > maxScale || scale < -maxScale {
		in.fail(errTooLarge)
	}
	in.parts += int(max(scale, -scale)) / 40 // so many digits take as much memory as a small part
}
