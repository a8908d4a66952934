package client

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/chronik-go/chronik/internal/base/printable"
)

// Quoted writes an argument for a shell. Characters that can't be seen are written by their bytes, as bash and zsh read
// them, so that a suggested command still names the same thing after it was printed.
func Quoted(s string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.:/@+,="
	switch {
	case s != "" && strings.Trim(s, plain) == "":
		return s
	case utf8.ValidString(s) && !strings.ContainsFunc(s, printable.Invisible):
		return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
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
