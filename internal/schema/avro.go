package schema

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"math/big"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/avro"
	"github.com/twmb/avro/ocf"
)

func parseAvro(text string, imports []Import) (*Schema, error) {
	var known avro.SchemaCache
	for _, i := range imports {
		if _, err := known.Parse(i.Text); err != nil {
			return nil, fmt.Errorf("%s: %w", i.Name, err)
		}
	}
	s, err := known.Parse(text)
	if err != nil {
		return nil, err
	}
	w := newAvroWriter(s)
	most := w.mostBytes()
	return &Schema{decode: func(value []byte, _ []int) ([]byte, error) {
		if len(value) > most {
			return nil, errTooLarge
		}
		var v any
		rest, err := value, error(nil)
		if _, _, framed := avro.SingleObjectFingerprint(value); framed == nil {
			rest, err = s.DecodeSingleObject(value, &v, avro.TaggedUnions())
		} else {
			rest, err = s.Decode(value, &v, avro.TaggedUnions())
		}
		if err == nil && len(rest) > 0 {
			err = fmt.Errorf("%d bytes are left over, so it was written with another schema", len(rest))
		}
		if err != nil {
			return nil, err
		}
		if out := w.append(nil, w.root, "", v); len(out) <= maxJSON {
			return out, nil
		}
		return nil, errTooLarge
	}}, nil
}

// maxContained bounds how many objects of a container are shown.
const maxContained = 1000

// Contained returns the objects in a value that is one of Avro's object container files, which have
// their schema with them, as JSON. ok is false for other values.
func Contained(value []byte) (out []byte, ok bool, err error) {
	if !bytes.HasPrefix(value, []byte("Obj\x01")) {
		return nil, false, nil
	}
	decoding.Lock()
	defer decoding.Unlock()
	head, err := ocf.NewReader(bytes.NewReader(value))
	if err != nil {
		return nil, true, err
	}
	defer head.Close()
	w := newAvroWriter(head.Schema())
	most := int64(w.mostBytes())
	if most <= 0 {
		return nil, true, errTooLarge
	}
	r, err := ocf.NewReader(bytes.NewReader(value), ocf.WithDecodeOpts(avro.TaggedUnions()),
		ocf.WithMaxBlockBytes(most), ocf.WithMaxDecompressedBlockBytes(most))
	if err != nil {
		return nil, true, err
	}
	defer r.Close()
	out = []byte{'['}
	for n := 0; n < maxContained; n++ {
		var v any
		err := r.Decode(&v)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, true, err
		}
		if n > 0 {
			out = append(out, ',')
		}
		if out = w.append(out, w.root, "", v); len(out) > maxJSON {
			return nil, true, errTooLarge
		}
	}
	return append(out, ']'), true, nil
}

// avroWriter writes decoded values as JSON: fields in the order of the schema, numbers exactly,
// times and decimals as people read them.
type avroWriter struct {
	root  *avro.SchemaNode
	named map[string]*avro.SchemaNode
}

func newAvroWriter(s *avro.Schema) *avroWriter {
	w := &avroWriter{root: s.Root(), named: map[string]*avro.SchemaNode{}}
	w.name(w.root)
	return w
}

func fullName(n *avro.SchemaNode) string {
	if n.Namespace != "" {
		return n.Namespace + "." + n.Name
	}
	return n.Name
}

// name remembers the types that have names below a node.
func (w *avroWriter) name(n *avro.SchemaNode) {
	if n == nil {
		return
	}
	switch n.Type {
	case "record", "error", "enum", "fixed":
		w.named[fullName(n)] = n
	}
	for i := range n.Fields {
		w.name(&n.Fields[i].Type)
	}
	for i := range n.Branches {
		w.name(&n.Branches[i])
	}
	w.name(n.Items)
	w.name(n.Values)
}

// of returns the definition of a node that only names a type. space is the namespace of the type
// around it, which a short name is of.
func (w *avroWriter) of(n *avro.SchemaNode, space string) *avro.SchemaNode {
	return cmp.Or(w.named[space+"."+n.Type], w.named[n.Type], n)
}

// maxEmptyItems is how many items without bytes package avro accepts in one array.
const maxEmptyItems = 4096

// mostBytes returns the size up to which a value has about maxParts parts at most. It is negative
// if even an empty value may have more: nulls and records take no bytes of their own.
func (w *avroWriter) mostBytes() int {
	type least struct{ parts, bytes int64 } // of a value without its items and branches
	known := map[*avro.SchemaNode]least{}
	perByte := int64(1)
	var measure func(n *avro.SchemaNode, space string) least
	// repeated takes a type whose values may occur a number of times for one byte.
	repeated := func(l least, times int64) {
		if l.bytes == 0 {
			perByte = max(perByte, l.parts*times)
		} else {
			perByte = max(perByte, (l.parts+l.bytes-1)/l.bytes)
		}
	}
	measure = func(n *avro.SchemaNode, space string) least {
		if n = w.of(n, space); n.Name != "" {
			space = n.Namespace
		}
		l, ok := known[n]
		if ok {
			return l
		}
		l = least{1, 1}
		known[n] = l // a type contains itself only behind a union, an array or a map
		switch {
		case n.Type == "null", n.Type == "fixed" && n.Size == 0:
			l.bytes = 0
		case n.Type == "record", n.Type == "error":
			l.bytes = 0
			for i := range n.Fields {
				f := measure(&n.Fields[i].Type, space)
				l = least{min(l.parts+f.parts, maxParts+1), min(l.bytes+f.bytes, maxValue)}
			}
		case n.Items != nil:
			repeated(measure(n.Items, space), maxEmptyItems)
		case n.Values != nil:
			repeated(measure(n.Values, space), 1)
		}
		for i := range n.Branches {
			repeated(measure(&n.Branches[i], space), 1)
		}
		known[n] = l
		return l
	}
	repeated(measure(w.root, ""), 1)
	for _, l := range known { // a type that contains itself was not yet measured at that place
		repeated(l, 1)
	}
	if perByte > maxParts {
		return -1
	}
	return int(min(maxParts/perByte, maxValue))
}

// append appends a value as JSON. It leaves out the rest once b has more than maxJSON bytes.
func (w *avroWriter) append(b []byte, n *avro.SchemaNode, space string, v any) []byte {
	if len(b) > maxJSON {
		return b
	}
	if n = w.of(n, space); n.Name != "" {
		space = n.Namespace
	}
	if len(n.Branches) > 0 {
		tagged, _ := v.(map[string]any) // the name of the branch, and the value
		for name, inner := range tagged {
			for i := range n.Branches {
				if d := w.of(&n.Branches[i], space); d.Type == name || fullName(d) == name {
					return w.append(b, d, space, inner)
				}
			}
		}
		return append(b, "null"...)
	}
	switch v := v.(type) {
	case []any:
		b = append(b, '[')
		for i, item := range v {
			if i > 0 {
				b = append(b, ',')
			}
			b = w.append(b, n.Items, space, item)
		}
		return append(b, ']')
	case map[string]any:
		b = append(b, '{')
		if n.Values != nil {
			for i, name := range slices.Sorted(maps.Keys(v)) {
				b = w.append(appendName(b, i, name), n.Values, space, v[name])
			}
		}
		for i := 0; i < len(n.Fields) && len(b) <= maxJSON; i++ {
			b = w.append(appendName(b, i, n.Fields[i].Name), &n.Fields[i].Type, space, v[n.Fields[i].Name])
		}
		return append(b, '}')
	}
	return appendLeaf(b, n, v)
}

func appendName(b []byte, i int, name string) []byte {
	if i > 0 {
		b = append(b, ',')
	}
	return append(appendText(b, name), ':')
}

func appendText(b []byte, s string) []byte {
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	_ = e.Encode(s) // texts always have a form
	return append(b, bytes.TrimSuffix(out.Bytes(), []byte("\n"))...)
}

func appendLeaf(b []byte, n *avro.SchemaNode, v any) []byte {
	switch v := v.(type) {
	case nil:
		return append(b, "null"...)
	case bool:
		return strconv.AppendBool(b, v)
	case int32:
		return strconv.AppendInt(b, int64(v), 10)
	case int64:
		return strconv.AppendInt(b, v, 10)
	case float32:
		return appendFloat(b, float64(v), 32)
	case float64:
		return appendFloat(b, v, 64)
	case time.Time:
		if n.LogicalType == "date" {
			return appendText(b, v.Format(time.DateOnly))
		}
		return appendText(b, v.Format(time.RFC3339Nano))
	case time.Duration: // since midnight
		return appendText(b, time.Time{}.Add(v).Format("15:04:05.999999"))
	case *big.Rat:
		digits, _ := v.FloatPrec()
		return append(b, v.FloatString(max(digits, min(n.Scale, 38)))...)
	case []byte:
		return appendText(b, base64.StdEncoding.EncodeToString(v))
	case [16]byte:
		return appendText(b, fmt.Sprintf("%x-%x-%x-%x-%x", v[:4], v[4:6], v[6:8], v[8:10], v[10:]))
	case string:
		return appendText(b, v)
	}
	return appendText(b, fmt.Sprint(v))
}

// appendFloat writes values for which JSON has no number as a text.
func appendFloat(b []byte, v float64, bits int) []byte {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return appendText(b, strconv.FormatFloat(v, 'g', -1, bits))
	}
	return strconv.AppendFloat(b, v, 'g', -1, bits)
}
