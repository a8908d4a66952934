// Package schema parses and prints Avro, JSON Schema and Protobuf schemas, checks their compatibility, and converts
// their values to JSON and back. All of that takes bounded time and memory, whatever the input is.
//
// A frame is the prefix of Confluent's wire format: a zero byte, the schema id and, for Protobuf, the message indexes.
//
// A value is the content of a record's key or value. An import is a schema that another schema refers to. In a
// compatibility check, the writer is the schema with which values were written, and the reader is the schema that must
// read them. A rule is a compiled JSON Schema or subschema, and admits the values that are valid under it. A step is
// the unit in which work is counted against a limit.
package schema

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
	"uuid"
)

const (
	// MaxText bounds the text of a schema, in bytes.
	MaxText = 1 << 20
	// maxValue bounds a value that is decoded. Each byte of the value can need a hundred bytes of memory.
	maxValue = 1 << 20
	// maxParts bounds the records, fields and items of a decoded Avro value, and maxJSON the bytes of any value's JSON.
	maxParts, maxJSON = 2 * maxValue, 16 << 20
	// maxDepth and maxName bound the nesting and the length of names in a .proto file, because each element's full name
	// repeats the names of all enclosing elements.
	maxDepth, maxName = 16, 200
	// maxNesting bounds the levels of a value, as Protobuf does for Java and C++.
	maxNesting = 100
	// maxImported bounds the texts that a schema imports, in bytes and together.
	maxImported = 4 * MaxText
)

var (
	errTooLarge = errors.New("the value is too large to be shown as JSON")
	errNotUTF8  = errors.New("it is not UTF-8")
	errTooDeep  = fmt.Errorf("the value is nested deeper than %d levels", maxNesting)
)

// decoding lets one value be decoded at a time, because of the memory that it takes.
var decoding sync.Mutex

// Type is a language of schemas, by the name that registries have for it.
type Type string

// The values of Type.
const (
	Avro     Type = "AVRO"
	JSON     Type = "JSON"
	Protobuf Type = "PROTOBUF"
)

// Schema is a parsed schema with its imports. It is safe for concurrent use.
type Schema struct {
	Type   Type
	format format
}

// format is a schema of one Type.
type format interface {
	print() (string, error)
	printNormalized() (string, error)
	// normal and looseForm return the canonical forms that Normal and LooseHash hash.
	normal() []byte
	looseForm() []byte
	// takes reports whether the named field accepts v, which is a string or null.
	takes(field string, v *tree) bool
	describes(record string) bool
	// compare notes why this schema can't read the values of another one of its Type.
	compare(c *comparison, writer format)
	// decode reads a value whose frame was removed. index is the path to the message type that the
	// frame names, nil if it names none.
	decode(value []byte, index []int) ([]byte, error)
	// encode appends what follows the id in a frame.
	encode(b, json []byte) ([]byte, error)
}

// Import is a schema that another one needs: a file that Protobuf imports by its name, a document that a $ref names, or
// Avro types.
type Import struct{ Name, Text string }

// Guess returns the Type that a text seems to have. A text that is valid as both Avro and JSON
// Schema, such as {"type": "string"}, is taken for Avro.
func Guess(text string) Type {
	if text = strings.TrimSpace(text); strings.IndexAny(text, `{["`) != 0 {
		return Protobuf
	}
	if t, err := parseTree(text[:min(len(text), MaxText)]); err == nil && t.is('{') {
		if kind := t.str("type"); t.get("$schema") != nil || kind == "" || kind == "object" || kind == "integer" || kind == "number" {
			return JSON
		}
	}
	return Avro
}

// Parse parses a schema of unknown type that a user has supplied. It calls Guess, ParseAs and then For with message.
func Parse(text, message string, imports ...Import) (*Schema, error) {
	s, err := ParseAs(Guess(text), text, imports...)
	if err != nil {
		return nil, err
	}
	return s.For(message)
}

// refusePanic turns a panic into an error. It is deferred around all work with a schema, because the libraries may
// panic on untrusted input.
func refusePanic(err *error) {
	if v := recover(); v != nil {
		*err = fmt.Errorf("the schema is not valid: %v", v)
	}
}

// Print returns the text that a registry stores. Texts that differ only in spaces, comments or the spelling of types
// are printed alike.
func (s *Schema) Print() (_ string, err error) {
	defer refusePanic(&err)
	return s.format.print()
}

// Normal returns a hash of the schema that ignores insignificant ordering: that of properties, aliases, imports and
// Protobuf fields.
func (s *Schema) Normal() [sha256.Size]byte { return sha256.Sum256(s.format.normal()) }

// LooseHash is like Normal, but also ignores how numbers are written, and the order of Protobuf's enums, oneofs and
// reservations.
func (s *Schema) LooseHash() [sha256.Size]byte { return sha256.Sum256(s.format.looseForm()) }

// ResolvedLooseHash is LooseHash with the imported Avro types written out.
func (s *Schema) ResolvedLooseHash() [sha256.Size]byte {
	if t, ok := s.format.(*avroType); ok {
		return sha256.Sum256(avroPrinter{sorted: true, resolved: true}.printIn(style{byValue: true}, t))
	}
	return s.LooseHash()
}

// PrintNormalized is Print with those parts sorted whose order has no meaning.
func (s *Schema) PrintNormalized() (_ string, err error) {
	defer refusePanic(&err)
	return s.format.printNormalized()
}

// Resolved returns an Avro schema with the imported types written out, and "" for others.
func (s *Schema) Resolved() string {
	t, ok := s.format.(*avroType)
	if !ok {
		return ""
	}
	return string(avroPrinter{resolved: true}.print(t))
}

// Describes reports whether serializers may give the schema's values this name when they derive a subject from it: the
// full name of an Avro type or of a message, or the title of a JSON Schema.
func (s *Schema) Describes(record string) bool { return s.format.describes(record) }

// Encode is the reverse of Decode. It returns the value in a frame with the schema's id.
func (s *Schema) Encode(id uint32, json []byte) (_ []byte, err error) {
	defer refusePanic(&err)
	return encodeFramed(id, json, s.format.encode)
}

// EncodeStandard is like Encode, but reads an Avro value in the JSON encoding of Avro's specification. There, bytes and
// decimals are strings with one character for each byte.
func (s *Schema) EncodeStandard(id uint32, json []byte) (_ []byte, err error) {
	defer refusePanic(&err)
	if t, ok := s.format.(*avroType); ok {
		return encodeFramed(id, json, t.encodeStandard)
	}
	return s.Encode(id, json)
}

// ValueMemory estimates the most bytes of memory that are in use while a value is encoded or decoded.
func ValueMemory(value []byte) int {
	if len(value) > maxValue {
		return 0 // It is rejected.
	}
	return 100 * len(value)
}

func encodeFramed(id uint32, json []byte, encode func(b, json []byte) ([]byte, error)) ([]byte, error) {
	if len(json) > maxValue {
		return nil, fmt.Errorf("values of more than %d bytes are not encoded", maxValue)
	}
	if !utf8.Valid(json) { // The encoders would replace the bytes.
		return nil, errNotUTF8
	}

	decoding.Lock()
	defer decoding.Unlock()
	return encode(binary.BigEndian.AppendUint32([]byte{0}, id), json)
}

// commentOrString matches the comments and string literals of a .proto file, whose braces are not syntax.
var commentOrString = regexp.MustCompile(`(?s)//[^\n]*|/\*.*?\*/|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'`)

// spacing matches what commentOrString does, and spaces.
var spacing = regexp.MustCompile(commentOrString.String() + `|\s+`)

// TokenHash returns a hash of a text, which need not be valid, without its comments and the spaces outside its strings.
func TokenHash(text string) [sha256.Size]byte {
	return sha256.Sum256(spacing.ReplaceAllFunc([]byte(text), func(found []byte) []byte {
		if found[0] == '"' || found[0] == '\'' {
			return found
		}
		return nil
	}))
}

// tooComplex says whether a .proto file could take much more memory than its text has.
func tooComplex(text string) bool {
	depth, inOption, name, dots := 0, 0, 0, 0
	last, gap := ' ', false
	for _, c := range commentOrString.ReplaceAllString(text, " ") {
		switch {
		case unicode.IsSpace(c) || c == '(' || c == ')': // these may stand around the dots of a name
			gap = true
			continue
		case c == '{':
			depth++
		case c == '}':
			depth--
		case c == '<': // an option's value may have these in place of braces
			inOption++
		case c == '>':
			inOption--
		}
		switch name++; {
		case c == '.':
			dots++
		case c != '_' && !unicode.IsLetter(c) && !unicode.IsDigit(c):
			name, dots = 0, 0
		case gap && last != '.':
			name, dots = 1, 0
		}
		last, gap = c, false
		if max(depth, inOption) > maxDepth || name > maxName || dots > 2*maxDepth {
			return true
		}
	}
	return false
}

// Decode returns a value as JSON. The value may begin with a schema registry's frame, or use Avro's single-object
// encoding.
func (s *Schema) Decode(value []byte) (_ []byte, err error) {
	defer refusePanic(&err)
	if len(value) > maxValue {
		return nil, fmt.Errorf("values of more than %d bytes are not decoded", maxValue)
	}
	decoding.Lock()
	defer decoding.Unlock()
	_, rest, framed := Frame(value)
	if !framed {
		return s.format.decode(value, nil)
	}
	var index []int
	if s.Type == Protobuf {
		index, rest, err = messageIndex(rest)
	}
	var out []byte
	if err == nil {
		out, err = s.format.decode(rest, index)
	}
	if err != nil { // the value may only happen to begin like a frame
		if plain, other := s.format.decode(value, nil); other == nil {
			return plain, nil
		}
	}
	return out, err
}

// Frame splits a value into its schema id and the rest. A producer that uses a schema registry begins each value with a
// zero byte and the four bytes of the id. ok is false without that prefix.
func Frame(value []byte) (id uint32, rest []byte, ok bool) {
	if len(value) < 5 || value[0] != 0 {
		return 0, value, false
	}
	return binary.BigEndian.Uint32(value[1:]), value[5:], true
}

// HeaderFrame reads a frame that a serializer has put into a record header: the byte 1, the schema's GUID, and any
// message indexes. It returns the GUID, and a copy of the value in the form that Decode takes.
func HeaderFrame(header, value []byte) (guid string, framed []byte, ok bool) {
	if value == nil || len(header) <= 16 || header[0] != 1 {
		return "", nil, false
	}
	return uuid.UUID(header[1:]).String(), slices.Concat(make([]byte, 5), header[17:], value), true
}

// messageIndex reads the path that identifies a value's message type in a Protobuf file. The path is encoded as its
// length, followed by the message's index at each nesting level. A single 0 stands for the first message of the file.
func messageIndex(b []byte) (index []int, rest []byte, err error) {
	next := func() int {
		v, n := binary.Varint(b)
		if n <= 0 || v < 0 || v > 1<<16 {
			err = errors.New("the wire-format prefix of the value is corrupt")
			return 0
		}
		b = b[n:]
		return int(v)
	}
	steps := next()
	if steps == 0 {
		return []int{0}, b, err
	}
	for range steps {
		if index = append(index, next()); err != nil {
			return nil, b, err
		}
	}
	return index, b, err
}
