package search

import (
	"bytes"
	"iter"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/schema/connect"
)

// Kafka Connect's JsonConverter writes decimals in base64 and times as counts, and names their logical types in the schema
// beside the payload. This file finds such values, and logical.go converts them to their readable form.

const (
	// maxConverted is the size of the largest key or value that is converted, in bytes.
	maxConverted = 1 << 20
	// maxSchemaDepth bounds the time for a record, because each level scans its content again.
	maxSchemaDepth = 16
)

// Readable returns a copy of r in which the values of Connect's logical types are numbers, dates and times. All other
// bytes stay as they are. It returns r itself if there is nothing to convert.
func Readable(r *kgo.Record) *kgo.Record {
	return new(converter).readable(r)
}

// converter remembers the last schemas, which most records of a topic repeat. It is safe for concurrent use.
type converter struct{ keys, values lastSchema }

func (c *converter) readable(r *kgo.Record) *kgo.Record {
	key, keyChanged := c.keys.convert(r.Key)
	value, valueChanged := c.values.convert(r.Value)
	if !keyChanged && !valueChanged {
		return r
	}

	converted := *r
	converted.Key = key
	converted.Value = value
	return &converted
}

type lastSchema struct{ atomic.Pointer[parsedSchema] }

type parsedSchema struct {
	text []byte
	root *connectType
}

// convert returns the readable form of a key or a value.
func (last *lastSchema) convert(b []byte) (_ []byte, changed bool) {
	if len(b) > maxConverted || !connect.MayHaveLogicalTypes(b) {
		return b, false
	}

	schema, payload := connect.LenientEnvelope(b)
	if payload == nil && lookup(b, []string{"specversion"}).kind != absent {
		schema, payload = connect.LenientEnvelope(rawMember(b, "data"))
	}
	if payload == nil {
		return b, false
	}

	parsed := last.Load()
	if parsed == nil || !bytes.Equal(parsed.text, schema) {
		parsed = &parsedSchema{bytes.Clone(schema), parseConnectType(schema, 0)}
		last.Store(parsed)
	}

	w := rewriter{rest: b}
	w.visit(parsed.root, payload)
	if w.done == nil {
		return b, false
	}
	return append(w.done, w.rest...), true
}

// connectType is a schema that is reduced to its logical types. It is nil if it has none.
type connectType struct {
	convert      conversion              // of a logical type
	fields       map[string]*connectType // of a struct
	items        *connectType            // of an array
	keys, values *connectType            // of a map
}

func parseConnectType(schema []byte, depth int) *connectType {
	if depth > maxSchemaDepth || !connect.MayHaveLogicalTypes(schema) {
		return nil
	}

	t := &connectType{}
	for name, raw := range members(schema) {
		switch string(name) {
		case "items":
			t.items = parseConnectType(raw, depth+1)
		case "keys":
			t.keys = parseConnectType(raw, depth+1)
		case "values":
			t.values = parseConnectType(raw, depth+1)
		case "fields":
			t.fields = parseConnectFields(raw, depth+1)
		}
	}
	t.convert = conversionOf(schema)
	return t
}

func parseConnectFields(list []byte, depth int) map[string]*connectType {
	fields := map[string]*connectType{}
	for _, schema := range elements(list) {
		if t := parseConnectType(schema, depth); t != nil {
			name := decode(rawMember(schema, "field")).text
			fields[string(name)] = t
		}
	}
	return fields
}

// rewriter copies a text from left to right, and replaces parts of it.
type rewriter struct {
	done []byte // nil until the first replacement
	rest []byte
}

// replace writes text in place of part, which must be a slice of w.rest.
func (w *rewriter) replace(part []byte, text string) {
	start := cap(w.rest) - cap(part) // The capacities of both slices end at the same byte.
	w.done = append(w.done, w.rest[:start]...)
	w.done = append(w.done, text...)
	w.rest = w.rest[start+len(part):]
}

// visit converts the logical values within raw. Those that do not fit their type stay as they are.
func (w *rewriter) visit(t *connectType, raw []byte) {
	switch {
	case t == nil:
	case t.convert != nil:
		if text, ok := t.convert(raw); ok {
			w.replace(raw, text)
		}
	case t.fields != nil:
		for name, content := range members(raw) {
			w.visit(t.fields[string(name)], content)
		}
	case t.items != nil:
		for _, item := range elements(raw) {
			w.visit(t.items, item)
		}
	default:
		w.visitMap(t, raw)
	}
}

// visitMap visits a map, which is an object if its keys are strings, and otherwise an array of pairs.
func (w *rewriter) visitMap(t *connectType, raw []byte) {
	for _, content := range members(raw) {
		w.visit(t.values, content)
	}

	for _, entry := range elements(raw) {
		for i, content := range elements(entry) {
			if i == 0 {
				w.visit(t.keys, content)
			} else {
				w.visit(t.values, content)
			}
		}
	}
}

// rawMember returns the part of a JSON object that is the value of a member, or nil.
func rawMember(object []byte, wanted string) []byte {
	for name, raw := range members(object) {
		if string(name) == wanted {
			return raw
		}
	}
	return nil
}

// elements yields the indexes and the raw values of the JSON array in b, and nothing for other bytes.
func elements(b []byte) iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		if len(b) == 0 || b[0] != '[' {
			return
		}

		i := 0
		for _, raw := range connect.Container(b).Parts {
			if !yield(i, raw) {
				return
			}
			i++
		}
	}
}
