package client

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Quoted writes an argument for a shell.
func Quoted(s string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.:/@+,="
	if s != "" && strings.Trim(s, plain) == "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// ShellWord is Quoted for text that users have chosen. Characters that can't be seen are written by their bytes, as bash
// and zsh read them.
func ShellWord(s string) string {
	if utf8.ValidString(s) && !strings.ContainsFunc(s, Invisible) {
		return Quoted(s)
	}

	var b strings.Builder
	for i := range len(s) {
		if c := s[i]; c < ' ' || c > '~' || c == '\'' || c == '\\' {
			fmt.Fprintf(&b, `\x%02x`, c)
		} else {
			b.WriteByte(c)
		}
	}
	return "$'" + b.String() + "'"
}

// Invisible reports whether r is a control or formatting character, such as U+202E.
func Invisible(r rune) bool {
	return unicode.Is(unicode.Cc, r) || unicode.Is(unicode.Cf, r) && r != '\u200d' || r == '\u2028' || r == '\u2029'
}
