package gateway

import (
	"bytes"
	"cmp"
	"encoding/base64"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

var (
	writeOptions = json.JoinOptions(jsonv1.DefaultOptionsV1(), jsontext.EscapeForHTML(false))

	// readOptions accept repeated names, and names in any case. They refuse unknown fields, because a misspelt "value"
	// must not become a tombstone. The errors of version 2 have the whole path, and need no separate pass over the text.
	readOptions = json.JoinOptions(jsonv1.DefaultOptionsV1(), json.RejectUnknownMembers(true), jsonv1.ReportErrorsWithLegacySemantics(false))
)

// jsonOf returns the JSON of a value. No type of this package fails to be encoded.
func jsonOf(v any) []byte {
	text, _ := json.Marshal(v, writeOptions)
	return text
}

// marshal returns a line of JSON.
func marshal(v any) []byte { return append(jsonOf(v), '\n') }

// innerJSON returns the JSON of an object, a list or a string without its brackets or quotes.
func innerJSON(v any) []byte {
	text := jsonOf(v)
	return text[1 : len(text)-1]
}

// reserveParser reserves the memory for parsing a JSON body: a value without its escapes, as a string, and as bytes.
// The caller calls done afterwards.
func (x *exchange) reserveParser(body []byte) (done func(), err error) {
	size := 3 * len(body)
	return func() { x.workMemory.reuse(size) }, x.workMemory.add(x.ctx, size)
}

// jsonDecoder returns a decoder that reads a body in place.
func jsonDecoder(body []byte) *jsontext.Decoder {
	return jsontext.NewDecoder(bytes.NewBuffer(body), readOptions)
}

// jsonSpace has the bytes that may stand between tokens.
const jsonSpace = " \t\r\n"

// more reports whether anything but a closing bracket or the end of the body follows.
func more(from *jsontext.Decoder) bool {
	from.PeekKind() // This fills the buffer. Its result does not tell the end from a syntax error.
	rest := bytes.TrimLeft(from.UnreadBuffer(), jsonSpace)
	return len(rest) > 0 && rest[0] != ']' && rest[0] != '}'
}

func nextIs(from *jsontext.Decoder, want jsontext.Kind) bool {
	got, _ := from.ReadToken()
	return got.Kind() == want
}

// expectEnd returns an error if a body has more than spaces after what the decoder has read.
func expectEnd(from *jsontext.Decoder, body []byte) error {
	if rest := bytes.TrimLeft(body[from.InputOffset():], jsonSpace); len(rest) > 0 {
		return malformed("unexpected data after the JSON body, at byte %d", len(body)-len(rest))
	}
	return nil
}

// pathToRecord matches the part of a JSON pointer that is not within a record.
var pathToRecord = regexp.MustCompile(`^(/records/\d+)?/?`)

var kindNames = map[jsontext.Kind]string{'"': "string", '0': "number", 't': "bool", 'f': "bool", '[': "array", '{': "object"}

// explainJSON restates an error from decoding a record without Go's types. It returns other errors unchanged.
func explainJSON(err error) error {
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return syntax.Err
	}
	wrong, ok := errors.AsType[*json.SemanticError](err)
	if !ok {
		return err
	}
	if errors.Is(err, json.ErrUnknownName) {
		return fmt.Errorf("unknown field %.100q", wrong.JSONPointer.LastToken())
	}

	path := pathToRecord.ReplaceAllString(string(wrong.JSONPointer), "")
	field := cmp.Or(strings.ReplaceAll(path, "/", "."), "it")
	switch {
	case errors.As(err, new(base64.CorruptInputError)):
		return fmt.Errorf("%s must be base64: %w", field, wrong.Err)
	case errors.Is(err, strconv.ErrSyntax), errors.Is(err, strconv.ErrRange):
		return fmt.Errorf("%s can't be a JSON number %.40s in this format", field, []byte(wrong.JSONValue))
	case wrong.Err == nil:
		return fmt.Errorf("%s can't be a JSON %s in this format", field, kindNames[wrong.JSONKind])
	}
	return wrong.Err
}

// maxItems bounds the headers of a record, and the jobs or receipts of a request.
const maxItems = 1000

// short is a JSON array of up to maxItems elements. A longer one is refused before it takes memory.
type short[T any] []T

// UnmarshalJSON implements json.Unmarshaler.
func (s *short[T]) UnmarshalJSON(text []byte) error {
	if len(text) > 2*maxItems {
		var counted []struct{}
		_ = jsonv1.Unmarshal(text, &counted) // Elements of other types count too.
		if len(counted) > maxItems {
			return fmt.Errorf("a list has %d elements, but the limit is %d", len(counted), maxItems)
		}
	}
	return json.Unmarshal(text, (*[]T)(s), readOptions)
}
