package gateway

import (
	"bytes"
	"encoding/base64"
	"unicode/utf8"
)

// largeValue is the size above which a value is written straight into its page. Package json would copy it four times.
const largeValue = 64 << 10

// item is the JSON of a record or a job. A large value belongs between head and tail, and is not encoded yet.
type item struct {
	head, large, tail []byte
	size              int // at least the length of the JSON
}

// standIn returns a short value that gets the same JSON field as a large one.
func standIn(large []byte) []byte {
	if utf8.Valid(large) {
		return []byte{}
	}
	return []byte{0xff}
}

// newItem returns the item for a record or a job. Unless large is nil, the record's value must be its standIn. The
// encoder copies a record that is not passed as a pointer.
func newItem(record any, large []byte) item {
	line := jsonOf(record)
	if large == nil {
		return item{head: line, size: len(line)}
	}
	field := []byte(`,"value":"`) // No string can contain this, because its quotes would be escaped.
	if !utf8.Valid(large) {
		field = []byte(`,"value_base64":"`)
	}
	start := bytes.Index(line, field) + len(field)
	end := start + bytes.IndexByte(line[start:], '"')
	return item{head: line[:start], large: large, tail: line[end:], size: len(line) + jsonSize(large)}
}

func (it item) appendTo(b []byte) []byte {
	b = append(b, it.head...)
	if !utf8.Valid(it.large) {
		return append(base64.StdEncoding.AppendEncode(b, it.large), it.tail...)
	}
	for rest := it.large; len(rest) > 0; {
		n := min(len(rest), freeBytes)
		for n < len(rest) && !utf8.RuneStart(rest[n]) {
			n++
		}
		b = append(b, innerJSON(string(rest[:n]))...)
		rest = rest[n:]
	}
	return append(b, it.tail...)
}

const longestEscape = len(`\u0000`)

// jsonSize returns an upper bound for the length of bytes in JSON, as text or else in base64.
func jsonSize(b []byte) int {
	if !utf8.Valid(b) {
		return base64.StdEncoding.EncodedLen(len(b))
	}
	separators := bytes.Count(b, []byte("\u2028")) + bytes.Count(b, []byte("\u2029"))
	size := len(b) + separators*(longestEscape-len("\u2028"))
	for _, c := range b {
		switch {
		case c == '"', c == '\\', c == '\n', c == '\r', c == '\t':
			size++
		case c < ' ':
			size += longestEscape - 1
		}
	}
	return size
}

// jsonMemory estimates the memory with which package json encodes bytes: a string, and three copies of the result.
func jsonMemory(b []byte) int {
	const copies = 3
	if len(b) <= freeBytes { // Assuming the worst saves reading the bytes.
		return len(b) + copies*longestEscape*len(b)
	}
	return len(b) + copies*jsonSize(b)
}
