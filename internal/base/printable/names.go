package printable

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// A name that would be misread is written in double quotes. Within them a quote is doubled, as in CSV, and \u001b
// stands for an invisible character. Every other backslash is itself, because the subjects of certificates have them.

var (
	escaped    = regexp.MustCompile(`\\u[0-9a-f]{4}`)
	quotedName = regexp.MustCompile(`^"((?:[^"]|"")*)"`)
)

// Name returns a name so that ParseName reads it back. It has quotes only if it needs them.
func Name(name string) string {
	if name == "" || name != strings.TrimSpace(name) || name != Line(name) || strings.Contains(name, `"`) {
		return Quote(name)
	}
	return name
}

// Quote returns a name in quotes.
func Quote(name string) string {
	name = escaped.ReplaceAllStringFunc(name, func(text string) string { return `\u005c` + text[1:] })
	return `"` + strings.ReplaceAll(Line(name), `"`, `""`) + `"`
}

// CutQuoted returns the name in quotes with which a text begins, and the rest of the text.
func CutQuoted(text string) (name, rest string, found bool) {
	match := quotedName.FindStringSubmatch(text)
	if match == nil {
		return "", text, false
	}

	name = escaped.ReplaceAllStringFunc(strings.ReplaceAll(match[1], `""`, `"`), func(text string) string {
		code, _ := strconv.ParseUint(text[2:], 16, 16) // The pattern has matched four digits.
		return string(rune(code))
	})
	return name, text[len(match[0]):], true
}

// ParseName returns the name in a text, which may be in quotes.
func ParseName(text string) (string, error) {
	if !strings.HasPrefix(text, `"`) {
		return text, nil
	}

	name, rest, found := CutQuoted(text)
	if !found || rest != "" {
		return "", misquoted(text)
	}
	return name, nil
}

// Split splits a list at the separators that are not within quotes.
func Split(list string, separator byte) ([]string, error) {
	var items []string
	start := 0
	quoted := false
	for i := range len(list) {
		switch {
		case list[i] == '"':
			quoted = !quoted
		case list[i] == separator && !quoted:
			items = append(items, list[start:i])
			start = i + 1
		}
	}

	if quoted {
		return nil, misquoted(list)
	}
	return append(items, list[start:]), nil
}

func misquoted(text string) error {
	return fmt.Errorf("%s has a stray quote: put the whole name in quotes, and double those within it", Line(text))
}
