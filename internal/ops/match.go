package ops

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// MatchHelp describes the searches that ParseMatch understands.
const MatchHelp = `text that the key, the value or a header contains; or key = K; or header.NAME = V; or the path of a field in a JSON value, as in customer.id = 4711`

// ParseMatch parses a search for records, as MatchHelp describes it. It returns nil for an empty
// text, which all records match.
func ParseMatch(text string) func(*kgo.Record) bool {
	text = strings.TrimSpace(text)
	if text == "" {
		return nil
	}
	path, want, ok := strings.Cut(text, "=")
	path, want = strings.TrimSpace(path), strings.TrimSpace(want)
	if !ok || path == "" || strings.ContainsAny(path, " \t\"{}<>&?") {
		return func(r *kgo.Record) bool { return contains(r, []byte(text)) }
	}
	if n := len(want); n >= 2 && want[0] == '"' && want[n-1] == '"' {
		want = want[1 : n-1]
	}
	if path == "key" {
		return func(r *kgo.Record) bool { return r.Key != nil && string(r.Key) == want }
	}
	if name, ok := strings.CutPrefix(path, "header."); ok {
		return func(r *kgo.Record) bool {
			for _, h := range r.Headers {
				if h.Key == name && string(h.Value) == want {
					return true
				}
			}
			return false
		}
	}
	steps := strings.Split(path, ".")
	// Most records are sorted out by their bytes. A text with characters that JSON may write in
	// another way is looked for in all.
	plain := []byte(want)
	if strings.ContainsFunc(want, func(r rune) bool { return r < ' ' || r > '~' || strings.ContainsRune(`"\/<>&`, r) }) {
		plain = nil
	}
	return func(r *kgo.Record) bool {
		return bytes.Contains(r.Value, plain) && at(json.NewDecoder(bytes.NewReader(r.Value)), steps, want)
	}
}

func contains(r *kgo.Record, text []byte) bool {
	if bytes.Contains(r.Value, text) || bytes.Contains(r.Key, text) {
		return true
	}
	for _, h := range r.Headers {
		if bytes.Contains(h.Value, text) || strings.Contains(h.Key, string(text)) {
			return true
		}
	}
	return false
}

// at says whether the next value of d has want at a path. It reads token by token, so numbers are
// compared as they are written.
func at(d *json.Decoder, path []string, want string) bool {
	d.UseNumber()
	t, err := d.Token()
	if err != nil {
		return false
	}
	open, nested := t.(json.Delim)
	if len(path) == 0 {
		return !nested && scalar(t) == want
	}
	if !nested {
		return false
	}
	for i := 0; d.More(); i++ {
		name := strconv.Itoa(i)
		if open == '{' {
			key, err := d.Token()
			if err != nil {
				return false
			}
			name, _ = key.(string)
		}
		if name == path[0] {
			return at(d, path[1:], want)
		}
		if skip(d) != nil {
			return false
		}
	}
	return false
}

func scalar(t json.Token) string {
	switch v := t.(type) {
	case string:
		return v
	case json.Number:
		return v.String()
	case bool:
		return strconv.FormatBool(v)
	}
	return "null"
}

// maxSkipped bounds the levels of a value that skip reads, as json.Unmarshal does. Each level takes
// memory.
const maxSkipped = 10_000

// skip reads one value.
func skip(d *json.Decoder) error {
	for depth := 0; ; {
		t, err := d.Token()
		if err != nil {
			return err
		}
		switch t {
		case json.Delim('{'), json.Delim('['):
			if depth++; depth > maxSkipped {
				return errors.New("the value is nested too deeply")
			}
		case json.Delim('}'), json.Delim(']'):
			depth--
		}
		if depth == 0 {
			return nil
		}
	}
}

// maxIndent bounds the levels of JSON that Indent takes. Each level lengthens all lines inside it.
const maxIndent = 32

// depth returns how deeply the arrays and objects of JSON are nested.
func depth(value []byte) (deepest int) {
	level, quoted := 0, false
	for i := 0; i < len(value); i++ {
		switch c := value[i]; {
		case c == '"':
			quoted = !quoted
		case c == '\\':
			i++
		case quoted:
		case c == '[' || c == '{':
			level++
			deepest = max(deepest, level)
		case c == ']' || c == '}':
			level--
		}
	}
	return deepest
}

// Indent writes JSON over several lines, with numbers and texts as they are. ok is false if it is
// no JSON object or array, or has more than maxIndent levels.
func Indent(value []byte) (text string, ok bool) {
	if trimmed := bytes.TrimSpace(value); len(trimmed) == 0 || trimmed[0] != '{' && trimmed[0] != '[' || depth(value) > maxIndent {
		return "", false
	}
	var b bytes.Buffer
	if err := json.Indent(&b, value, "", "  "); err != nil {
		return "", false
	}
	return b.String(), true
}
