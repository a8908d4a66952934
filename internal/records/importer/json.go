package importer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/storage/notation"
)

// maxJSON bounds the text of one JSON value, in bytes. An escaped byte of a record takes six.
const maxJSON = 7 * MaxRecord

// lenient accepts repeated names, and the binary bytes that kcat writes into strings.
var lenient = jsonv2.JoinOptions(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

// CheckUnicode returns an error if decoding JSON would replace characters, so that two keys could become one. It leaves
// other faults of the JSON to the decoder.
func CheckUnicode(text jsontext.Value) error {
	if !utf8.Valid(text) {
		return errors.New("it is not UTF-8: " + nameTheEncoding)
	}
	escaped := bytes.Contains(text, []byte(`\u`))
	if escaped && !text.IsValid(jsontext.AllowDuplicateNames(true)) && text.IsValid(lenient) {
		return errors.New(`it has half of a surrogate pair, such as \udcfc, which is no character`)
	}
	return nil
}

// values sends a record for each JSON value of a text, or for each element if the value is an
// array. explain is the format of an error, for the value's number and the cause.
func (w *Reader) values(r io.Reader, convert func(json.RawMessage) (*kgo.Record, error), explain string) error {
	source := &stickyReader{in: r}
	limited := &io.LimitedReader{R: source}
	in := jsontext.NewDecoder(limited, lenient)
	for n := 1; ; n++ {
		limited.N = maxJSON
		raw, err := nextValue(in)

		var rec *kgo.Record
		syntax, malformed := errors.AsType[*jsontext.SyntacticError](err)
		switch {
		case limited.N == 0:
			err = errors.New("it is too large for a record")
		case err == io.EOF:
			return nil
		case source.err != nil && errors.Is(err, source.err):
			err = source.err // The decoder reports some read errors as syntax errors.
		case malformed && syntax.Err == io.ErrUnexpectedEOF && in.StackDepth() > 0:
			err = errors.New("the array does not end")
		case malformed && syntax.Err != io.ErrUnexpectedEOF && n == 1:
			err = fmt.Errorf("it is not JSON (%w): for a table, give --input csv, and for UTF-16, --encoding utf-16le", syntax.Err)
		case malformed:
			err = syntax.Err // The decoder only adds its name and an offset in the converted text.
		case err == nil && w.sent >= w.Skip:
			rec, err = convert(raw.Clone())
		}
		if err != nil {
			return fmt.Errorf(explain, n, err)
		}

		if err := w.send(rec); err != nil {
			return err
		}
	}
}

// nextValue returns the next value of a text, or the next element of an array at its top level. The result is valid
// until the next call.
func nextValue(in *jsontext.Decoder) (jsontext.Value, error) {
	for {
		bracket := jsontext.KindBeginArray
		if in.StackDepth() > 0 {
			bracket = jsontext.KindEndArray
		}
		if in.PeekKind() != bracket {
			return in.ReadValue()
		}

		if _, err := in.ReadToken(); err != nil {
			return nil, err
		}
	}
}

// object returns a record with a JSON value, which is put on one line if it has several.
func (w *Reader) object(raw json.RawMessage) (*kgo.Record, error) {
	rec := &kgo.Record{Key: w.key(), Value: raw}
	var short bytes.Buffer
	if bytes.ContainsAny(raw, "\r\n") && json.Compact(&short, raw) == nil {
		rec.Value = short.Bytes()
	}
	if w.KeyColumn != "" {
		key, err := field(rec.Value, w.KeyColumn)
		if err != nil {
			return nil, fmt.Errorf("--key-column: %w", err)
		}
		rec.Key = w.orNull(key)
	}
	if w.TimeColumn != "" {
		at, err := field(raw, w.TimeColumn)
		if err == nil {
			rec.Timestamp, err = w.timeOf(string(at))
		}
		if err != nil {
			return nil, fmt.Errorf("--time-column: %w", err)
		}
	}
	return rec, nil
}

// field returns the content of a field, whose name may be a path such as customer.id.
func field(object json.RawMessage, name string) ([]byte, error) {
	var fields map[string]json.RawMessage
	if json.Unmarshal(object, &fields) != nil {
		return nil, fmt.Errorf("%.40s is not a JSON object with a field %q (for a table, give --input csv)", object, name)
	}
	if raw, ok := fields[name]; ok {
		return content(raw), CheckUnicode(raw)
	}
	if outer, inner, ok := strings.Cut(name, "."); ok && fields[outer] != nil {
		return field(fields[outer], inner)
	}
	return nil, fmt.Errorf("there is no field %q; the fields are %.200s", name, strings.Join(slices.Sorted(maps.Keys(fields)), ", "))
}

// content returns the bytes of a valid JSON string, nil for null, and other values as they are.
// kcat writes binary bytes into strings unescaped, and package json would replace those.
func content(raw json.RawMessage) []byte {
	if len(raw) == 0 || string(raw) == "null" {
		return nil
	}
	if raw[0] != '"' {
		return raw
	}
	out := []byte{}
	for rest := raw[1 : len(raw)-1]; len(rest) > 0; {
		n := slices.IndexFunc(rest, func(c byte) bool { return c >= utf8.RuneSelf })
		if n == 0 {
			out, rest = append(out, rest[0]), rest[1:]
			continue
		} else if n < 0 {
			n = len(rest)
		}
		out, _ = jsontext.AppendUnquote(out, slices.Concat(raw[:1], rest[:n], raw[:1])) // no escape is cut
		rest = rest[n:]
	}
	return out
}

// knownFields refuses unknown fields, because a misspelt "value" must not become a tombstone.
var knownFields = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsonv2.RejectUnknownMembers(true))

// printed returns a record that chronik consume -o json or kcat -J has printed.
func printed(raw json.RawMessage) (*kgo.Record, error) {
	var own notation.RecordInput
	err := jsonv2.Unmarshal(raw, &own, knownFields)
	if err == nil {
		if err := CheckUnicode(raw); err != nil {
			return nil, err
		}
		return toProduce(&own)
	}
	if k, ok := asKcat(raw); ok {
		return k.record()
	}
	if err.Error() == `json: unknown field "key"` { // as rpk prints headers
		return nil, fmt.Errorf(`%w: a header has "name" and "value"`, err)
	}
	return nil, fmt.Errorf("%w (to write each object as a value, give --input objects)", err)
}

// toProduce returns the record that a line of chronik consume -o json stands for.
func toProduce(in *notation.RecordInput) (*kgo.Record, error) {
	m, err := in.ToProduce()
	if err != nil {
		return nil, err
	}

	r := &kgo.Record{Partition: m.Partition, Timestamp: m.Timestamp, Key: m.Key, Value: m.Value}
	for _, h := range m.Headers {
		r.Headers = append(r.Headers, kgo.RecordHeader(h))
	}
	return r, nil
}

// kcatRecord is a line of kcat -J.
type kcatRecord struct {
	Topic        *string
	Offset, TS   *int64
	Partition    int32
	Key, Payload json.RawMessage
	Headers      []json.RawMessage // names and values in turn
	KeyError     string            `json:"key_error"`
	PayloadError string            `json:"payload_error"`
}

func asKcat(raw []byte) (k kcatRecord, ok bool) {
	err := json.Unmarshal(raw, &k)
	return k, err == nil && k.Topic != nil && k.Offset != nil && k.Payload != nil
}

func (k kcatRecord) record() (*kgo.Record, error) {
	if cause := cmp.Or(k.KeyError, k.PayloadError); cause != "" {
		return nil, fmt.Errorf("kcat could not decode it (%.200q): run kcat without -s", cause)
	}
	rec := &kgo.Record{Partition: k.Partition, Key: content(k.Key), Value: content(k.Payload)}
	if k.TS != nil {
		rec.Timestamp = time.UnixMilli(*k.TS)
	}
	for h := range slices.Chunk(k.Headers, 2) {
		if len(h) < 2 || h[0][0] != '"' {
			return nil, errors.New("its headers are not names and values in turn, as kcat prints them")
		}
		rec.Headers = append(rec.Headers, kgo.RecordHeader{Key: string(content(h[0])), Value: content(h[1])})
	}
	return rec, nil
}
