package client

import (
	"bytes"
	"encoding/json"
)

// maxIndent is the deepest JSON nesting that Indent accepts. Each level lengthens all lines inside it.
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
