package schema

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/big"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/avro"
)

func parseAvro(text string, imports []Import) (*Schema, error) {
	var known avro.SchemaCache
	for _, i := range imports {
		if _, err := parseBounded(&known, i.Text); err != nil {
			return nil, fmt.Errorf("%s: %w", i.Name, err)
		}
	}
	s, err := parseBounded(&known, text)
	if err != nil {
		return nil, err
	}
	w := newAvroWriter(s)
	return &Schema{decode: func(value []byte, _ []int) ([]byte, error) {
		body, decode := value, s.Decode
		if _, rest, err := avro.SingleObjectFingerprint(value); err == nil {
			body, decode = rest, s.DecodeSingleObject
		}
		if err := w.check(body); err != nil {
			return nil, err
		}
		var v any
		rest, err := decode(value, &v, avro.TaggedUnions())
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
	switch n.Type { // a named type may be called like one of these, and does not hide it
	case "null", "boolean", "int", "long", "float", "double", "bytes", "string":
		return n
	case "record", "error", "enum", "fixed", "array", "map", "union":
		if n.Name != "" || n.Items != nil || n.Values != nil || len(n.Branches) > 0 {
			return n
		}
	}
	return cmp.Or(w.named[space+"."+n.Type], w.named[n.Type], n)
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
