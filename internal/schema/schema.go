// Package schema reads values that were written with a schema of Avro or Protobuf, and writes them
// as JSON for people.
package schema

import (
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode"
)

const (
	// MaxText bounds the text of a schema, in bytes.
	MaxText = 256 << 10
	// maxValue bounds a value that is decoded. One byte of it can take a hundred in memory.
	maxValue = 1 << 20
	// maxParts bounds the records, fields and items of a decoded value of Avro, and maxJSON the
	// bytes of any value's JSON.
	maxParts, maxJSON = 2 * maxValue, 16 << 20
	// Each element of a .proto file has the names of those around it in its own. So their depth and
	// their length are bounded.
	maxDepth, maxName = 16, 200
	// maxNesting bounds the levels of a value, as Protobuf does for Java and C++.
	maxNesting = 100
	// maxImported bounds the texts that a schema imports, in bytes and together.
	maxImported = 4 * MaxText
)

var (
	errTooLarge = errors.New("the value is too large to be shown as JSON")
	errTooDeep  = fmt.Errorf("the value is nested deeper than %d levels", maxNesting)
)

// decoding lets one value be decoded at a time, because of the memory that it takes.
var decoding sync.Mutex

// Schema reads values. It is safe for concurrent use.
type Schema struct {
	// decode reads a value whose frame was removed. index is the path to the message type that the
	// frame names, nil if it names none.
	decode func(value []byte, index []int) ([]byte, error)
	// indexed says that a frame has such a path.
	indexed bool
}

// Import is a schema that another one needs: a file that Protobuf imports by its name, or types of
// Avro.
type Import struct{ Name, Text string }

// Parse reads a schema: JSON is one of Avro, and all else is a file of Protobuf. message names the
// message of Protobuf that the values are, with or without its package. Without it, the frame of a
// value says that, or it is the first one. An import stands behind those that it needs itself.
func Parse(text, message string, imports ...Import) (*Schema, error) {
	text = strings.TrimSpace(text)
	imported := 0
	for _, i := range imports {
		imported += len(i.Text)
	}
	switch {
	case imported > maxImported:
		return nil, fmt.Errorf("the schema imports %d bytes, and %d at most are taken", imported, maxImported)
	case text == "":
		return nil, errors.New("the schema is empty")
	case len(text) > MaxText:
		return nil, fmt.Errorf("the schema has %d bytes, and %d at most are taken", len(text), MaxText)
	case slices.ContainsFunc(imports, func(i Import) bool { return tooComplex(i.Text) }) || tooComplex(text):
		return nil, fmt.Errorf("the schema is nested deeper than %d levels, or has names with more than %d characters", maxDepth, maxName)
	case strings.ContainsRune(`{["`, rune(text[0])):
		return parseAvro(text, imports)
	}
	return parseProtobuf(text, message, imports)
}

// unsaid matches the comments and texts of a .proto file, whose braces count for nothing.
var unsaid = regexp.MustCompile(`(?s)//[^\n]*|/\*.*?\*/|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'`)

// tooComplex says whether a .proto file could take much more memory than its text has.
func tooComplex(text string) bool {
	if strings.ContainsAny(text[:min(len(text), 1)], `{["`) {
		return false // see parseBounded
	}
	depth, inOption, name := 0, 0, 0
	for _, c := range unsaid.ReplaceAllString(text, " ") {
		switch {
		case c == '{':
			depth++
		case c == '}':
			depth--
		case c == '<': // an option's value may have these in place of braces
			inOption++
		case c == '>':
			inOption--
		}
		if name++; c != '_' && c != '.' && !unicode.IsLetter(c) && !unicode.IsDigit(c) {
			name = 0
		}
		if max(depth, inOption) > maxDepth || name > maxName {
			return true
		}
	}
	return false
}

// Decode returns a value as JSON. The value may stand in a frame of a schema registry, or in Avro's
// own for single objects.
func (s *Schema) Decode(value []byte) ([]byte, error) {
	if len(value) > maxValue {
		return nil, fmt.Errorf("values of more than %d bytes are not decoded", maxValue)
	}
	decoding.Lock()
	defer decoding.Unlock()
	_, rest, framed := Frame(value)
	if !framed {
		return s.decode(value, nil)
	}
	var index []int
	var err error
	if s.indexed {
		index, rest, err = messageIndex(rest)
	}
	var out []byte
	if err == nil {
		out, err = s.decode(rest, index)
	}
	if err != nil { // it only looks like a frame
		if plain, other := s.decode(value, nil); other == nil {
			return plain, nil
		}
	}
	return out, err
}

// Frame returns the id of the schema that a producer with a schema registry has put before a value:
// a zero byte, and four with the id.
func Frame(value []byte) (id uint32, rest []byte, ok bool) {
	if len(value) < 5 || value[0] != 0 {
		return 0, value, false
	}
	return binary.BigEndian.Uint32(value[1:]), value[5:], true
}

// messageIndex reads which message of a file of Protobuf a value is: the number of steps, and each
// as the place among the messages there. A single 0 stands for the first message of the file.
func messageIndex(b []byte) (index []int, rest []byte, err error) {
	next := func() int {
		v, n := binary.Varint(b)
		if n <= 0 || v < 0 || v > 1<<16 {
			err = errors.New("the frame before the value is damaged")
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
