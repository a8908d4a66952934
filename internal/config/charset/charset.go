// Package charset converts text input to UTF-8. A text is UTF-8, unless a byte order mark or the user names another
// encoding. Nothing is guessed.
package charset

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const (
	// UTF8 is the default encoding.
	UTF8 = "utf-8"
	// Any is UTF8 for input that may also have other bytes, which stay as they are.
	Any = ""
)

// aliases are encoding names that Windows and Python use, and that the IANA and HTML registries lack.
var aliases = map[string]string{"cp932": "shift_jis", "cp949": "euc-kr", "cp950": "big5", "latin-1": "latin1",
	"macroman": "macintosh", "mac-roman": "macintosh"}

// lookup returns the encoding with a name, nil if there is none.
func lookup(name string) encoding.Encoding {
	name = cmp.Or(aliases[name], name)
	e, err := htmlindex.Get(name)
	if err != nil {
		e, _ = ianaindex.IANA.Encoding(name)
	}
	return e
}

// Known reports whether a lower-case name is that of an encoding.
func Known(name string) bool { return lookup(name) != nil }

// Error names the line with a byte that the text's encoding does not have.
type Error struct {
	Line     int
	Encoding string
}

func (e Error) Error() string {
	return fmt.Sprintf("line %d is not %s: save the file as UTF-8", e.Line, e.Encoding)
}

// Text returns the text of a file that people write, and for which no option names an encoding.
func Text(raw []byte) (string, error) { return decode(raw, UTF8) }

// MixedText is Text for a format that ignores parts of a file, such as comments, so that these may have any encoding.
func MixedText(raw []byte) (string, error) { return decode(raw, Any) }

// decode is NewReader for a whole file. It also refuses NUL characters, which no text file has.
func decode(raw []byte, name string) (string, error) {
	text, err := io.ReadAll(NewReader(bytes.NewReader(raw), name))
	if err == nil && bytes.IndexByte(text, 0) >= 0 {
		err = errors.New("it has NUL characters, so it is no text: save it as UTF-8")
	}
	return string(text), err
}

// NewReader waits for the start of r, and returns its text in UTF-8 and without a byte order mark. name is Any or a
// Known encoding, and a mark overrides it. The text ends with an Error before the first invalid byte.
func NewReader(r io.Reader, name string) io.Reader {
	var decoder transform.Transformer = transform.Nop
	check := &validator{name: name}
	if name != Any && lookup(name) != unicode.UTF8 {
		decoder = lookup(name).NewDecoder()
		check.decoded = true
	}

	// BOMOverride waits for three bytes, which would hold back a short line that is typed. No mark begins with ASCII.
	in := bufio.NewReader(r)
	if first, _ := in.Peek(1); len(first) == 1 && first[0] >= utf8.RuneSelf {
		decoder = unicode.BOMOverride(decoder)
		if mark, _ := in.Peek(2); string(mark) == "\xff\xfe" || string(mark) == "\xfe\xff" {
			check = &validator{name: "utf-16", decoded: true}
		}
	}

	text := transform.NewReader(in, decoder)
	if check.name == Any {
		return text
	}
	return transform.NewReader(text, check)
}

// validator is encoding.UTF8Validator with an Error that names the line.
type validator struct {
	transform.NopResetter
	name    string
	decoded bool // The text comes from a decoder, which writes U+FFFD for invalid bytes instead of failing.
	lines   int  // the number of complete lines so far
}

// Transform implements transform.Transformer.
func (v *validator) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	n, _, err := encoding.UTF8Validator.Transform(dst, src, atEOF)
	if replaced := bytes.Index(dst[:n], []byte("\ufffd")); v.decoded && replaced >= 0 {
		n = replaced
		err = encoding.ErrInvalidUTF8
	}

	v.lines += bytes.Count(dst[:n], []byte("\n"))
	if errors.Is(err, encoding.ErrInvalidUTF8) {
		err = Error{v.lines + 1, v.name}
	}
	return n, n, err
}
