package schema

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"uuid"
)

var errTooComplex = errors.New("the value is too large or too complex to be fitted to the schema")

func (t *avroType) encode(b, value []byte) ([]byte, error) {
	return new(avroOutput).appendJSON(b, t, value)
}

func (t *avroType) encodeStandard(b, value []byte) ([]byte, error) {
	return (&avroOutput{standard: true}).appendJSON(b, t, value)
}

func (o *avroOutput) appendJSON(b []byte, t *avroType, value []byte) ([]byte, error) {
	v, err := parseTree(string(value))
	if err != nil {
		return nil, err
	}
	return o.append(b, t, v, 0)
}

// avroOutput encodes JSON, in the form that avroInput produces, in Avro's binary encoding.
type avroOutput struct {
	steps int
	// inDefault is set inside a field's default, where each character of a string is one byte.
	inDefault bool
	// standard is set for the specification's JSON encoding, which has such strings everywhere, and names union branches.
	standard bool
}

func appendSized[T string | []byte](b []byte, v T) []byte {
	return append(binary.AppendVarint(b, int64(len(v))), v...)
}

// typeMismatch says that a value does not match a type. Its message is built only if no other branch matches.
type typeMismatch struct {
	t *avroType
	v *tree
}

func (m typeMismatch) Error() string {
	want := []string{strings.TrimSpace(m.t.describe() + " " + m.t.logical)}
	if len(m.t.branches) > 0 {
		want = nil
	}
	for _, branch := range m.t.branches {
		want = append(want, strings.TrimSpace(branch.label()+" "+branch.logical))
	}
	return fmt.Sprintf("%.60s does not fit the type %.200s", m.v.append(nil, style{}), strings.Join(want, " or "))
}

// nestedError is an error in a field or an item.
type nestedError struct {
	name string
	err  error
}

func (e nestedError) Error() string { return fmt.Sprintf("%.100s: %v", e.name, e.err) }

func (o *avroOutput) append(b []byte, t *avroType, v *tree, depth int) (_ []byte, err error) {
	switch o.steps += 1 + len(v.text)/256 + len(v.keys)/16; {
	case o.steps > maxParts || len(b) > maxJSON:
		return nil, errTooComplex
	case depth > maxNesting:
		return nil, errTooDeep
	case t.kind == "union":
		return o.union(b, t, v, depth)
	case t.kind == "record" && v.is('{'):
		return o.record(b, t, v, depth+1)
	case t.kind == "array" && v.is('['), t.kind == "map" && v.is('{'):
		if len(v.items) > 0 {
			b = binary.AppendVarint(b, int64(len(v.items)))
		}
		for i, item := range v.items {
			name := strconv.Itoa(i)
			if t.kind == "map" {
				name, b = v.keys[i], appendSized(b, v.keys[i])
			}
			if b, err = o.append(b, t.item, item, depth+1); err != nil {
				return nil, nestedError{name, err}
			}
		}
		return append(b, 0), nil
	}
	if b, ok := o.leaf(b, t, v); ok {
		return b, nil
	}
	return nil, typeMismatch{t, v}
}

// union encodes a value as the first branch that fits it. A value may also name its branch, as in the specification's
// JSON encoding: {"string": "x"}. If a value could fit several branches, the named branch is tried first.
func (o *avroOutput) union(b []byte, t *avroType, v *tree, depth int) ([]byte, error) {
	why := error(typeMismatch{t, v})
	nameFirst := (t.overlaps || o.standard) && !o.inDefault
	for _, named := range []bool{nameFirst, !nameFirst} {
		for i, branch := range t.branches {
			inner := v
			if named {
				if len(v.keys) != 1 || v.keys[0] != branch.label() {
					continue
				}
				inner = v.items[0]
			} else if o.losesPrecision(branch, t, v) {
				continue
			}
			out, err := o.append(binary.AppendVarint(b, int64(i)), branch, inner, depth)
			if err == nil || o.steps > maxParts {
				return out, err
			}
			if _, other := err.(typeMismatch); !other && (!nameFirst || named || namedBranch(t, v) < 0) {
				why = err
			}
		}
	}
	return nil, why
}

// losesPrecision reports whether a branch would round a number that another branch of the union stores more precisely.
func (o *avroOutput) losesPrecision(branch, union *avroType, v *tree) bool {
	bits := map[string]int{"float": 32, "double": 64}[branch.kind]
	if bits == 0 || !v.is('0') {
		return false
	}
	_, fraction, _ := strings.Cut(v.text, ".")
	if n, _ := strconv.ParseFloat(v.text, bits); strconv.FormatFloat(n, 'f', len(fraction), bits) == v.text {
		return false
	}
	return slices.ContainsFunc(union.branches, func(other *avroType) bool {
		o.steps += 1 + len(v.text)/256
		_, fits := o.leaf(nil, other, v)
		return fits && other != branch && other.kind != "float"
	})
}

var (
	errNoField = errors.New("the schema has no such field")
	errMissing = errors.New("the field is missing, and has no default")
)

func (o *avroOutput) record(b []byte, t *avroType, v *tree, depth int) (_ []byte, err error) {
	outer := o.inDefault
	for _, key := range v.keys {
		if _, ok := t.indexes[key]; !ok && !outer {
			return nil, nestedError{key, errNoField}
		}
	}
	for _, f := range t.fields {
		value := v.get(f.name)
		given := value != nil
		if !given {
			value = f.source.get("default")
		}
		if value == nil {
			return nil, nestedError{f.name, errMissing}
		}
		o.inDefault = outer || !given
		b, err = o.append(b, f.of, value, depth)
		if o.inDefault = outer; err != nil {
			return nil, nestedError{f.name, err}
		}
	}
	return b, nil
}

// leaf encodes a value of a primitive, enum or fixed type. ok is false if the value does not fit the type.
func (o *avroOutput) leaf(b []byte, t *avroType, v *tree) (_ []byte, ok bool) {
	switch t.kind {
	case "null":
		return b, v.is('n')
	case "boolean":
		if v.is('t') {
			return append(b, 1), true
		}
		return append(b, 0), v.is('f')
	case "int", "long":
		n, err := strconv.ParseInt(v.text, 10, 64)
		if ok = err == nil; v.is('"') {
			n, ok = t.parseTime(v.text)
		}
		return binary.AppendVarint(b, n), ok && (t.kind == "long" || n == int64(int32(n)))
	case "float", "double":
		ok = v.is('0') || o.inDefault || slices.Contains([]string{"NaN", "+Inf", "-Inf", "Infinity", "-Infinity"}, v.text)
		if t.kind == "float" {
			n, err := strconv.ParseFloat(v.text, 32)
			return binary.LittleEndian.AppendUint32(b, math.Float32bits(float32(n))), ok && err == nil
		}
		n, err := strconv.ParseFloat(v.text, 64)
		return binary.LittleEndian.AppendUint64(b, math.Float64bits(n)), ok && err == nil
	case "string":
		return appendSized(b, v.text), v.is('"')
	case "enum":
		i, ok := t.indexes[v.text]
		return binary.AppendVarint(b, int64(i)), ok && v.is('"')
	case "bytes":
		raw, ok := o.bytes(t, v)
		return appendSized(b, raw), ok
	case "fixed":
		raw, ok := o.bytes(t, v)
		return append(b, raw...), ok && len(raw) == t.size
	}
	return nil, false
}

func (o *avroOutput) bytes(t *avroType, v *tree) (raw []byte, ok bool) {
	switch decimal := t.logical == "decimal" || t.logical == "big-decimal"; {
	case (o.inDefault || o.standard) && v.is('"'):
		for _, c := range v.text {
			if c > math.MaxUint8 && !o.inDefault {
				return nil, false
			}
			raw = append(raw, byte(c))
		}
		return raw, true
	case decimal && v.is('0'):
		return t.parseDecimal(v.text)
	case decimal || !v.is('"'):
		return nil, false
	case t.isUUID():
		id, err := uuid.Parse(v.text)
		return id[:], err == nil
	case t.isDuration():
		return parseDuration(v.text)
	}
	raw, err := base64.StdEncoding.DecodeString(v.text)
	return raw, err == nil
}
