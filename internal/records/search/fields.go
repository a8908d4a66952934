package search

import (
	"bytes"
	"encoding/json/jsontext"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/chronik-go/chronik/internal/schema/connect"
)

// value is the content of a field. Its text may be a part of the record.
type value struct {
	text []byte
	kind kind
}

func (v value) null() bool { return v.kind == literal && string(v.text) == "null" }

type kind uint8

const (
	absent  kind = iota
	words        // a string without its quotes, or bytes that are no JSON
	literal      // a number, true, false or null
	nested       // an object or an array
)

// lookup finds a field in JSON, or a pair NAME=VALUE in a line of text. An empty path stands for
// all of b. JSON is read only up to the field, and is not validated.
func lookup(b []byte, path []string) value {
	switch {
	case b == nil && len(path) == 0:
		return value{[]byte("null"), literal}
	case len(path) == 0:
		return whole(b)
	}
	at := connect.Trim(b)
	object := len(at) > 0 && at[0] == '{'
	for i := 0; i < len(path) && len(at) > 0; i++ {
		at = member(at, path[i])
	}
	if len(at) == 0 && !object {
		return pair(b, strings.Join(path, "."))
	}
	return decode(at[:connect.Length(at)])
}

// whole returns a key or a value as a field. A JSON string, to which an Avro string is decoded too, loses its quotes.
func whole(b []byte) value {
	if len(b) > 0 && b[0] == '"' && jsontext.Value(b).IsValid() {
		return decode(b)
	}
	return value{b, words}
}

// member finds a member, by name or index, in the JSON object or array at the start of b. It returns the rest of b
// starting at that member's value, or nil.
func member(b []byte, name string) []byte {
	open := b[0]
	if open != '{' && open != '[' {
		return nil
	}
	b = connect.Trim(b[1:])
	for i := 0; len(b) > 0 && b[0] != '}' && b[0] != ']'; i++ {
		if open == '{' {
			key := b[:connect.Length(b)]
			if b = connect.Trim(b[len(key):]); string(decode(key).text) == name {
				return b
			}
		} else if strconv.Itoa(i) == name {
			return b
		}
		b = connect.Trim(b[connect.Length(b):])
	}
	return nil
}

func decode(raw []byte) value {
	switch n := len(raw); {
	case n == 0:
		return value{}
	case raw[0] == '{' || raw[0] == '[':
		return value{raw, nested}
	case raw[0] != '"':
		return value{raw, literal}
	case n > 1 && raw[n-1] == '"' && bytes.IndexByte(raw, '\\') < 0:
		return value{raw[1 : n-1], words}
	}
	text, err := jsontext.AppendUnquote(nil, raw) // It also reports the invalid characters that it has replaced.
	if err != nil && !jsontext.Value(raw).IsValid(jsontext.AllowInvalidUTF8(true)) {
		return value{}
	}
	return value{text, words}
}

// unescape returns a copy of b, which need not be JSON, with JSON's escapes undone.
func unescape(b []byte) []byte {
	out := make([]byte, 0, len(b))
	for len(b) > 0 {
		if b[0] != '\\' || len(b) == 1 {
			out, b = append(out, b[0]), b[1:]
		} else if i := strings.IndexByte(`"\/bfnrt`, b[1]); i >= 0 {
			out, b = append(out, "\"\\/\b\f\n\r\t"[i]), b[2:]
		} else if r := codeUnit(b); r < 0 {
			out, b = append(out, b[0]), b[1:]
		} else if both := utf16.DecodeRune(r, codeUnit(b[6:])); both != utf8.RuneError {
			out, b = utf8.AppendRune(out, both), b[12:]
		} else {
			out, b = utf8.AppendRune(out, r), b[6:]
		}
	}
	return out
}

// codeUnit returns the value of the \uXXXX with which b begins, or -1.
func codeUnit(b []byte) rune {
	if len(b) >= 6 && string(b[:2]) == `\u` {
		if n, err := strconv.ParseUint(string(b[2:6]), 16, 16); err == nil {
			return rune(n)
		}
	}
	return -1
}

// pair finds NAME=VALUE among the words of a line, as logs have them.
func pair(line []byte, name string) value {
	rest, ok := bytes.CutPrefix(line, []byte(name+"="))
	if !ok {
		_, rest, _ = bytes.Cut(line, []byte(" "+name+"="))
	}
	v := decode(rest[:connect.Length(rest)])
	if v.kind == literal {
		v.kind = words
	}
	return v
}
