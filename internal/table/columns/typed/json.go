package typed

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"math"
	"strconv"

	"github.com/chronik-go/chronik/internal/schema/connect"
)

var (
	errNotJSON  = errors.New("it is not valid JSON")
	errRepeated = errors.New("an object has the same name twice")
	errMismatch = errors.New("it does not have the type of its schema")
)

// jsonFormat returns the Format of JSON values with a type.
func jsonFormat(t *Type, memory int) *Format {
	return &Format{Type: t, Memory: memory, read: func(d *Decoder, b []byte, v *Value) {
		if !d.hasRoom(nil, b) {
			return
		}
		if !json.Valid(d.utf8(b)) {
			d.fail(errNotJSON)
			return
		}
		d.readJSON(t, bytes.TrimSpace(b), v)
		if t.Kind == Struct && replaced(t, v) {
			d.fail(errMismatch)
		}
	}}
}

// addProperty adds a field to a Struct that is read from JSON.
func (t *Type) addProperty(name string, of *Type) {
	if t.indexes == nil {
		t.indexes = map[string]int{}
	}
	t.indexes[name] = len(t.Fields)
	t.Fields = append(t.Fields, Field{name, of})
}

// readJSON reads one valid JSON value. If it does not have the type, it becomes an extra.
func (d *Decoder) readJSON(t *Type, text []byte, v *Value) {
	v.written = true
	if text[0] == 'n' || d.err != nil {
		return
	}
	v.Set = true
	result := d.parseJSON(t, text, v)
	if result == unfit {
		v.Set = false
		v.Items = nil
	}
	if result != exact {
		*d.extraOf(v) = d.keep(connect.AppendCompact(d.text, text))
	}
}

func (d *Decoder) parseJSON(t *Type, text []byte, v *Value) fit {
	if t.wire != nil {
		return d.parseLogical(t, text, v)
	}
	switch t.Kind {
	case Bool:
		if text[0] == 't' {
			v.N = 1
		}
		return exactIf(text[0] == 't' || text[0] == 'f')
	case Int, Long:
		return parseInteger(t, text, v)
	case Float, Double:
		return parseFloat(t, text, v)
	case String:
		content, ok := unquote(text)
		v.Bytes = content
		return exactIf(ok)
	case Binary:
		content, ok := unquote(text)
		decoded, err := base64.StdEncoding.AppendDecode(d.text, content)
		v.Bytes = d.keep(decoded)
		return exactIf(ok && err == nil)
	case JSON:
		v.Bytes = d.keep(connect.AppendCompact(d.text, text))
		return exact
	}
	return d.parseNested(t, text, v)
}

func (d *Decoder) parseLogical(t *Type, text []byte, v *Value) fit {
	if t.wire.Kind == Binary && isNumber(text) { // Kafka Connect can write a decimal as a number.
		unscaled := parseScaled(text, t.Scale)
		if unscaled == nil {
			return unfit
		}
		v.Bytes = d.keep(append(d.text, fromBig(unscaled)...))
		return exactIf(t.convert(d, v) == exact)
	}
	d.readJSON(t.wire, text, v)
	d.convert(t, v)
	return exact
}

func (d *Decoder) parseNested(t *Type, text connect.Container, v *Value) fit {
	opening := byte('{')
	if t.Kind == List || t.tuple {
		opening = '['
	}
	if text[0] != opening || !d.enter() {
		return unfit
	}
	defer d.leave()
	switch {
	case t.Kind == Map:
		return d.parseMap(t.Item, text, v)
	case t.tuple:
		return d.parseTuple(t, text, v)
	case t.Kind == Struct:
		d.parseStruct(t, text, v)
		return exact
	}
	for _, element := range text.Parts {
		d.readJSON(t.Item, element, &d.grow(v, 1)[0])
		if d.err != nil {
			break
		}
	}
	return exact
}

func (d *Decoder) parseStruct(t *Type, text connect.Container, v *Value) {
	fields := d.grow(v, len(t.Fields))
	for quoted, value := range text.Parts {
		name, ok := unquote(quoted)
		i, declared := t.indexes[string(name)]
		switch {
		case !ok || !declared:
			members := d.extraOf(v)
			*members = append(appendComma(*members), quoted...)
			*members = connect.AppendCompact(append(*members, ':'), value)
		case fields[i].written:
			d.fail(errRepeated)
			return
		default:
			d.readJSON(t.Fields[i].Type, value, &fields[i])
		}
	}
}

func (d *Decoder) parseTuple(t *Type, text connect.Container, v *Value) fit {
	for _, element := range text.Parts {
		i := len(v.Items)
		if i == len(t.Fields) {
			return unfit
		}
		d.readJSON(t.Fields[i].Type, element, &d.grow(v, 1)[0])
	}
	return exactIf(len(v.Items) == len(t.Fields))
}

func (d *Decoder) parseMap(entryType *Type, text connect.Container, v *Value) fit {
	for name, value := range text.Parts {
		entry := &d.grow(v, 1)[0]
		entry.Set = true
		pair := d.grow(entry, 2)
		d.readJSON(entryType.Fields[0].Type, name, &pair[0])
		d.readJSON(entryType.Fields[1].Type, value, &pair[1])
		if !pair[0].Set {
			return unfit
		}
	}
	written := len(v.Items)
	sortEntries(v)
	if len(v.Items) < written {
		return rounded
	}
	return exact
}

func isNumber(text []byte) bool { return text[0] == '-' || text[0] >= '0' && text[0] <= '9' }

func parseInteger(t *Type, text []byte, v *Value) fit {
	if !isNumber(text) {
		return unfit
	}
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil { // 1.0 and 1e3 are integers too.
		large := parseScaled(text, 0)
		if large == nil || !large.IsInt64() {
			return unfit
		}
		n = large.Int64()
	}
	v.N = n
	return exactIf(t.Kind == Long || n == int64(int32(n)))
}

func parseFloat(t *Type, text []byte, v *Value) fit {
	bits, safeDigits := 64, 15
	if t.Kind == Float {
		bits, safeDigits = 32, 6
	}
	switch string(text) {
	case `"NaN"`, `"Infinity"`, `"-Infinity"`: // Java's libraries write these.
		text = text[1 : len(text)-1]
	}
	f, err := strconv.ParseFloat(string(text), bits)
	if err != nil {
		return unfit
	}
	v.setFloat(f)
	if len(text) <= safeDigits && !bytes.ContainsAny(text, "eE") || math.IsInf(f, 0) {
		return exact
	}
	digits := significant(text)
	printsAlike := func(precision int) bool {
		var buffer [32]byte
		return bytes.Equal(digits, significant(strconv.AppendFloat(buffer[:0], f, 'e', precision, bits)))
	}
	const javaDigits = 18 // Before version 19, Java prints some numbers with more digits than they need.
	if printsAlike(-1) || !t.anyDigits && len(digits) <= javaDigits && printsAlike(len(digits)-1) {
		return exact
	}
	return rounded
}

// significant returns the significant digits of a number.
func significant(text []byte) []byte {
	if e := bytes.IndexAny(text, "eE"); e >= 0 {
		text = text[:e]
	}
	return bytes.ReplaceAll(bytes.Trim(text, "-0."), []byte("."), nil)
}

// unquote returns the content of a valid JSON value. ok is false if it is no string, or has half of a surrogate pair.
func unquote(quoted []byte) (_ []byte, ok bool) {
	if quoted[0] != '"' {
		return nil, false
	}
	if bytes.IndexByte(quoted, '\\') < 0 {
		return quoted[1 : len(quoted)-1], true
	}
	content, err := jsontext.AppendUnquote(nil, quoted)
	return content, err == nil
}
