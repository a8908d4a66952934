package schema

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// maxTreeDepth bounds the levels of JSON. A nested Avro record takes three or four.
const maxTreeDepth = 4 * maxNesting

// tree is JSON that keeps the order of keys and the digits of numbers. nil is a missing value.
type tree struct {
	kind  byte   // the first byte of the JSON, and '0' for all numbers
	text  string // a string's content, or the JSON of a number or a literal
	keys  []string
	items []*tree        // the items of an array, or an object's values in the order of keys
	index map[string]int // each key's position plus 1; nil if there are few keys
}

func (t *tree) is(kind byte) bool { return t != nil && t.kind == kind }

func (t *tree) indexOf(key string) int {
	if t.index != nil {
		return t.index[key] - 1
	}
	return slices.Index(t.keys, key)
}

func (t *tree) get(key string) *tree {
	if i := t.indexOf(key); i >= 0 {
		return t.items[i]
	}
	return nil
}

// str returns the string under a key, empty if there is none.
func (t *tree) str(key string) string {
	if v := t.get(key); v.is('"') {
		return v.text
	}
	return ""
}

// set adds a key unless v is nil. A repeated key keeps its first position and its last value.
func (t *tree) set(key string, v *tree) {
	if v == nil {
		return
	}
	if i := t.indexOf(key); i >= 0 {
		t.items[i] = v
		return
	}
	t.keys, t.items = append(t.keys, key), append(t.items, v)
	if len(t.keys) == 16 {
		t.index = map[string]int{}
	}
	for i := len(t.index); t.index != nil && i < len(t.keys); i++ {
		t.index[t.keys[i]] = i + 1
	}
}

func textTree(s string) *tree { return &tree{kind: '"', text: s} }

func parseTree(text string) (*tree, error) {
	in := jsontext.NewDecoder(bytes.NewBufferString(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	t, err := readTree(in, text)
	if err == nil && strings.TrimLeft(text[in.InputOffset():], " \t\r\n") != "" {
		return nil, errors.New("invalid JSON: there is more text after the value")
	}
	if err == io.EOF {
		return nil, errors.New("invalid JSON: it is empty")
	}
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return nil, fmt.Errorf("invalid JSON: %w, at byte %d", syntax.Err, syntax.ByteOffset)
	}
	return t, err
}

// readTree reads the next value from a decoder of text.
func readTree(in *jsontext.Decoder, text string) (t *tree, err error) {
	t = &tree{kind: byte(in.PeekKind())}
	if t.kind != '{' && t.kind != '[' {
		t.text, err = readScalar(in, text)
		return t, err
	}
	if in.StackDepth() >= maxTreeDepth {
		return nil, fmt.Errorf("the JSON is nested deeper than %d levels", maxTreeDepth)
	}

	_, _ = in.ReadToken() // PeekKind has seen the bracket.
	for in.PeekKind() != '}' && in.PeekKind() != ']' {
		var key string
		if t.kind == '{' {
			if key, err = readScalar(in, text); err != nil {
				return nil, err
			}
		}

		v, err := readTree(in, text)
		if err != nil {
			return nil, err
		}
		if t.kind == '{' {
			t.set(key, v)
		} else {
			t.items = append(t.items, v)
		}
	}
	_, err = in.ReadToken()
	return t, err
}

// readScalar returns the content of a string, or the JSON of a number or a literal. A string without escapes is a part
// of text, and keeps bytes that are not UTF-8.
func readScalar(in *jsontext.Decoder, text string) (string, error) {
	raw, err := in.ReadValue()
	if err != nil {
		return "", err
	}
	end := int(in.InputOffset())
	s := text[end-len(raw) : end]

	switch {
	case s[0] == '"' && strings.Contains(s, `\`):
		content, _ := jsontext.AppendUnquote(nil, raw) // It replaces invalid characters.
		return string(content), nil
	case s[0] == '"':
		return s[1 : len(s)-1], nil
	case raw.Kind() == '0':
		_, exponent, _ := strings.Cut(strings.ToLower(s), "e")
		if len(s) > 2*maxScale || len(strings.TrimLeft(exponent, "+-0")) > 3 {
			return "", errors.New("a number has more than 2,000 digits, or an exponent beyond 999")
		}
	}
	return s, nil
}

// document returns the value in the types that the JSON Schema library works with.
func (t *tree) document() any {
	switch t.kind {
	case '{':
		object := make(map[string]any, len(t.keys))
		for i, key := range t.keys {
			object[asUTF8(key)] = t.items[i].document()
		}
		return object
	case '[':
		array := make([]any, len(t.items))
		for i, item := range t.items {
			array[i] = item.document()
		}
		return array
	case '"':
		return asUTF8(t.text)
	case '0':
		return json.Number(t.text)
	case 'n':
		return nil
	}
	return t.kind == 't'
}

// asUTF8 replaces each byte that is not UTF-8, as appendText does.
func asUTF8(s string) string {
	if utf8.ValidString(s) {
		return s
	}
	return string([]rune(s))
}

// style says how a tree is written: with sorted keys, and with fractions as Java writes a double. With byValue, equal
// numbers are written alike, in a form that is only for hashing.
type style struct{ sorted, doubles, byValue bool }

// append appends the JSON without spaces.
func (t *tree) append(b []byte, s style) []byte {
	switch {
	case t.kind == '"':
		return appendText(b, t.text)
	case t.kind == '[':
		b = append(b, '[')
		for i, item := range t.items {
			b = item.append(appendComma(b, i), s)
		}
		return append(b, ']')
	case t.kind == '{':
		keys := t.keys
		if s.sorted {
			keys = slices.Sorted(slices.Values(keys))
		}
		b = append(b, '{')
		for i, key := range keys {
			b = t.get(key).append(appendName(b, i, key), s)
		}
		return append(b, '}')
	case t.kind == '0' && s.byValue:
		return appendKey(b, json.Number(t.text))
	case t.kind == '0' && s.doubles && strings.ContainsAny(t.text, ".eE"):
		v, _ := strconv.ParseFloat(t.text, 64) // too large a number is infinite
		return appendJavaDouble(b, v)
	}
	return append(b, t.text...)
}

func appendComma(b []byte, i int) []byte {
	if i > 0 {
		return append(b, ',')
	}
	return b
}

func appendName(b []byte, i int, name string) []byte {
	return append(appendText(appendComma(b, i), name), ':')
}

// appendText appends a string of JSON, with the escapes that Java's libraries choose.
func appendText(b []byte, s string) []byte {
	b = append(b, '"')
	for _, c := range s {
		if c >= ' ' && c != '"' && c != '\\' {
			b = append(b, string(c)...)
		} else if i := strings.IndexRune("\"\\\b\t\n\f\r", c); i >= 0 {
			b = append(b, '\\', `"\btnfr`[i])
		} else {
			b = fmt.Appendf(b, `\u%04X`, c)
		}
	}
	return append(b, '"')
}

// appendFloat appends a number as JavaScript formats it. NaN and the infinities, which JSON lacks, become strings.
func appendFloat(b []byte, v float64, bits int) []byte {
	switch size := math.Abs(v); {
	case math.IsNaN(v) || math.IsInf(v, 0):
		return appendText(b, strconv.FormatFloat(v, 'g', -1, bits))
	case size != 0 && (size < 1e-6 || size >= 1e21):
		return strconv.AppendFloat(b, v, 'e', -1, bits)
	}
	return strconv.AppendFloat(b, v, 'f', -1, bits)
}

func appendJavaDouble(b []byte, v float64) []byte {
	if math.IsInf(v, 0) {
		return appendText(b, strings.TrimPrefix(fmt.Sprint(v), "+")+"inity")
	}
	form := byte('f')
	if size := math.Abs(v); size != 0 && (size < 1e-3 || size >= 1e7) {
		form = 'E'
	}
	digits, exponent, _ := strings.Cut(strconv.FormatFloat(v, form, -1, 64), "E")
	if b = append(b, digits...); !strings.Contains(digits, ".") {
		b = append(b, ".0"...)
	}
	if n, err := strconv.Atoi(exponent); err == nil {
		b = fmt.Appendf(b, "E%d", n)
	}
	return b
}
