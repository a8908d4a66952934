package console

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"
	"unicode"
)

// jsonEscape matches a pair of surrogates, or one escape of any kind. So the second backslash of \\
// begins no escape.
var jsonEscape = regexp.MustCompile(`\\u[dD][89abAB][[:xdigit:]]{2}\\u[dD][c-fC-F][[:xdigit:]]{2}|\\u[[:xdigit:]]{4}|\\.`)

// unescapeUnicode returns JSON with characters in place of their \u escapes, which Python writes for all
// but ASCII. It is the same JSON value: quotes, backslashes and invisible characters stay escaped. Other
// bytes are returned as they are. cut says that b is only the beginning of a value.
func unescapeUnicode(b []byte, cut bool) []byte {
	if !bytes.Contains(b, []byte(`\u`)) || !isJSON(b, cut) {
		return b
	}
	return jsonEscape.ReplaceAllFunc(b, func(escape []byte) []byte {
		var letter string
		if escape[1] != 'u' || json.Unmarshal([]byte(`"`+string(escape)+`"`), &letter) != nil || strings.ContainsFunc(letter, staysEscaped) {
			return escape
		}
		return []byte(letter)
	})
}

// staysEscaped reports whether a character keeps its \u escape. A lone surrogate does, because it decodes to the
// replacement character. The zero-width joiner, which is used within emoji, does not.
func staysEscaped(r rune) bool {
	return r == '"' || r == '\\' || r == unicode.ReplacementChar || !unicode.IsPrint(r) && r != '\u200d'
}

func isJSON(b []byte, cut bool) bool {
	if cut {
		return bytes.IndexAny(bytes.TrimSpace(b), `{["`) == 0
	}
	return json.Valid(b)
}
