package config

import (
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/chronik-go/chronik/internal/config/charset"
)

// parseProperties reads the format of Java's properties, which Kafka's server.properties has:
// name=value or name:value, comments after # or !, and a backslash before a literal character or
// before the end of a line that continues. Errors name a line and never show a value. The last
// value of a name counts, and at has all lines that set it.
func parseProperties(text string) (out map[string]string, at map[string][]int, err error) {
	out, at = map[string]string{}, map[string][]int{}
	lines := strings.Split(strings.ReplaceAll(strings.ReplaceAll(text, "\r\n", "\n"), "\r", "\n"), "\n")
	for i := 0; i < len(lines); i++ {
		first := i + 1
		line := strings.TrimLeft(lines[i], " \t\f")
		if line == "" || line[0] == '#' || line[0] == '!' {
			continue
		}
		var whole strings.Builder
		for continued(line) {
			whole.WriteString(line[:len(line)-1])
			line = ""
			if i++; i < len(lines) {
				line = strings.TrimLeft(lines[i], " \t\f")
			}
		}
		whole.WriteString(line)
		if !utf8.ValidString(whole.String()) { // Comments are exempt, because Kafka's files may have them in Latin-1.
			return nil, nil, charset.Error{Line: first, Encoding: charset.UTF8}
		}

		name, value := cutProperty(whole.String())
		var errs [2]error
		name, errs[0] = unescape(name)
		value, errs[1] = unescape(value)
		if err := errors.Join(errs[:]...); err != nil {
			return nil, nil, fmt.Errorf("line %d: %w", first, err)
		}
		out[name], at[name] = strings.TrimSpace(value), append(at[name], first)
	}
	return out, at, nil
}

// continued reports whether a line ends with a backslash that is not escaped itself.
func continued(line string) bool {
	return (len(line)-len(strings.TrimRight(line, `\`)))%2 == 1
}

// cutProperty splits a line at the first =, : or white space that is not escaped.
func cutProperty(line string) (name, value string) {
	for i := 0; i < len(line); i++ {
		switch line[i] {
		case '\\':
			i++
		case '=', ':', ' ', '\t', '\f':
			value = strings.TrimLeft(line[i:], " \t\f")
			if value != "" && (value[0] == '=' || value[0] == ':') {
				value = strings.TrimLeft(value[1:], " \t\f")
			}
			return line[:i], value
		}
	}
	return line, ""
}

// escape matches a backslash with the next character, or a run of UTF-16 code units, of which a character may take two.
var escape = regexp.MustCompile(`(?:\\u[[:xdigit:]]{4})+|\\.`)

func unescape(s string) (text string, err error) {
	text = escape.ReplaceAllStringFunc(s, func(escaped string) string {
		if escaped == `\u` {
			err = errors.New(`\u needs four hexadecimal digits`)
		}
		if !strings.Contains("tnrfu", escaped[1:2]) {
			return escaped[1:]
		}

		// JSON has the same escapes. Half of a surrogate pair becomes U+FFFD.
		characters, _ := jsontext.AppendUnquote(nil, `"`+escaped+`"`)
		return string(characters)
	})
	return text, err
}
