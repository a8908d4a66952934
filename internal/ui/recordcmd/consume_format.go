package recordcmd

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// unescape replaces \n, \r, \t, \\, \xNN and \NNN (decimal, or octal if it begins with 0) by the
// characters that they stand for, as kcat does. Other backslashes stay.
func unescape(s string) string {
	var out strings.Builder
	for s != "" {
		char, rest := unescapeFirst(s)
		out.WriteString(char)
		s = rest
	}
	return out.String()
}

// unescapeFirst returns the first character of a text that is not empty, and the rest.
func unescapeFirst(s string) (char, rest string) {
	if s[0] != '\\' || len(s) == 1 {
		return s[:1], s[1:]
	}
	if i := strings.IndexByte(`nrt\`, s[1]); i >= 0 {
		return "\n\r\t\\"[i : i+1], s[2:]
	}
	digits := "0123456789"
	base := 0
	from := 1
	if s[1] == 'x' {
		digits = "0123456789abcdefABCDEF"
		base = 16
		from = 2
	}
	end := from
	for end < len(s) && end < 4 && strings.IndexByte(digits, s[end]) >= 0 {
		end++
	}
	if n, err := strconv.ParseUint(s[from:end], base, 8); err == nil {
		return string([]byte{byte(n)}), s[end:]
	}
	return s[:1], s[1:]
}

const formatHelp = `%s and %v stand for the value, %S for its length (-1: null), %R for the same in four bytes, %k ` +
	`for the key, %K for its length, %t for the topic, ` +
	`%p for the partition, %o for the offset, %T for the time in milliseconds since 1970, %h for the headers, %% for ` +
	`a percent sign, and \n, \r, \t and \xNN for characters`

// format appends a record to a buffer, as kcat's option -f does.
type format []func(out []byte, r *kgo.Record) []byte

// parseFormat reads a format as formatHelp describes it. null is written for a key or a value that
// is null.
func parseFormat(text, null string) (f format, err error) {
	orNull := func(b []byte) []byte {
		if b == nil {
			return []byte(null)
		}
		return b
	}
	length := func(b []byte) int {
		if b == nil {
			return -1
		}
		return len(b)
	}
	number := func(of func(r *kgo.Record) int64) func([]byte, *kgo.Record) []byte {
		return func(out []byte, r *kgo.Record) []byte { return strconv.AppendInt(out, of(r), 10) }
	}
	tokens := map[byte]func([]byte, *kgo.Record) []byte{
		'%': func(out []byte, _ *kgo.Record) []byte { return append(out, '%') },
		's': func(out []byte, r *kgo.Record) []byte { return append(out, orNull(r.Value)...) },
		'S': number(func(r *kgo.Record) int64 { return int64(length(r.Value)) }),
		'R': func(out []byte, r *kgo.Record) []byte {
			return binary.BigEndian.AppendUint32(out, uint32(int32(length(r.Value))))
		},
		'k': func(out []byte, r *kgo.Record) []byte { return append(out, orNull(r.Key)...) },
		'K': number(func(r *kgo.Record) int64 { return int64(length(r.Key)) }),
		't': func(out []byte, r *kgo.Record) []byte { return append(out, r.Topic...) },
		'p': number(func(r *kgo.Record) int64 { return int64(r.Partition) }),
		'o': number(func(r *kgo.Record) int64 { return r.Offset }),
		'T': number(func(r *kgo.Record) int64 { return r.Timestamp.UnixMilli() }),
		'h': appendHeaders,
	}
	tokens['v'] = tokens['s'] // which kcat does not have
	for text != "" {
		if text[0] != '%' {
			char, rest := unescapeFirst(text)
			f = append(f, func(out []byte, _ *kgo.Record) []byte { return append(out, char...) })
			text = rest
			continue
		}
		if len(text) == 1 {
			return nil, errors.New("--format ends with a single %: write %% for a percent sign")
		}
		token, ok := tokens[text[1]]
		if !ok {
			return nil, fmt.Errorf("--format: unknown placeholder %q: %s", text[:2], formatHelp)
		}
		f = append(f, token)
		text = text[2:]
	}
	return f, nil
}

// appendHeaders writes name=value pairs with commas between them, and NULL for a value that is
// null.
func appendHeaders(out []byte, r *kgo.Record) []byte {
	for i, h := range r.Headers {
		if i > 0 {
			out = append(out, ',')
		}
		out = append(append(out, h.Key...), '=')
		if h.Value == nil {
			out = append(out, "NULL"...)
		}
		out = append(out, h.Value...)
	}
	return out
}

func (f format) append(out []byte, r *kgo.Record) []byte {
	for _, part := range f {
		out = part(out, r)
	}
	return out
}
