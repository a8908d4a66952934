// Package printable keeps text that clients have chosen, such as the names of groups, from controlling a terminal.
//
// An invisible character is written as its escape in JSON, such as \u001b. In JSON such a character can only be part of
// a string, so escaped JSON still has the same value. A byte that is not UTF-8 is written as \x9b.
package printable

import (
	"fmt"
	"io"
	"sync"
	"unicode"
	"unicode/utf8"
)

// Invisible reports whether r is a control or formatting character, such as U+202E, which reverses the text after it.
// The zero-width joiner does not count, because it is used within emoji.
func Invisible(r rune) bool {
	return unicode.IsControl(r) || unicode.Is(unicode.Cf, r) && r != '\u200d' || r == '\u2028' || r == '\u2029'
}

// lastEscaped is the last character whose escape is the same in JSON and YAML. No later one controls a terminal or the
// direction of text.
const lastEscaped = '\uffff'

// Line escapes text that must stay within one line or one cell of a table. That includes its line feeds and tabs, which
// a Writer can't tell from the program's own.
func Line(text string) string {
	return string(escape([]byte(text), false))
}

// escape returns text itself if nothing in it needs an escape. keepLayout leaves line feeds and tabs as they are.
func escape(text []byte, keepLayout bool) []byte {
	var out []byte
	copied := 0
	for at := 0; at < len(text); {
		if c := text[at]; ' ' <= c && c <= '~' || keepLayout && (c == '\n' || c == '\t') {
			at++
			continue
		}

		r, size := utf8.DecodeRune(text[at:])
		switch {
		case r == utf8.RuneError && size == 1:
			out = append(out, text[copied:at]...)
			out = fmt.Appendf(out, `\x%02x`, text[at])
			copied = at + size
		case Invisible(r) && r <= lastEscaped:
			out = append(out, text[copied:at]...)
			out = fmt.Appendf(out, `\u%04x`, r)
			copied = at + size
		}
		at += size
	}

	if copied == 0 {
		return text
	}
	return append(out, text[copied:]...)
}

// Writer escapes everything invisible but line feeds and tabs. It is safe for concurrent use.
type Writer struct {
	out io.Writer

	mu sync.Mutex
	// partial is the beginning of a character, which waits for the next write. A buffer may end anywhere.
	partial []byte
}

// NewWriter returns a Writer that passes each write on to out as one write.
func NewWriter(out io.Writer) *Writer { return &Writer{out: out} }

// Write implements io.Writer.
func (w *Writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	text := p
	if len(w.partial) > 0 {
		text = append(w.partial, p...)
	}
	whole := wholeCharacters(text)
	w.partial = append([]byte(nil), text[whole:]...)

	if _, err := w.out.Write(escape(text[:whole], true)); err != nil {
		return 0, err
	}
	return len(p), nil
}

// wholeCharacters returns the length of text without a character that is cut off at its end.
func wholeCharacters(text []byte) int {
	for at := max(len(text)-utf8.UTFMax+1, 0); at < len(text); at++ {
		if !utf8.FullRune(text[at:]) {
			return at
		}
	}
	return len(text)
}

// Raw returns the output behind a Writer, and any other output itself. It is for bytes that must not change, such as
// records and archives, and for the program's own control of a terminal.
func Raw(out io.Writer) io.Writer {
	if w, ok := out.(*Writer); ok {
		return w.out
	}
	return out
}
