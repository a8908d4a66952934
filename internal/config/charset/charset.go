// Package charset converts text input to UTF-8. The CLI and the HTTP gateway share it.
package charset

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/chronik-go/chronik/internal/config"
)

// These are names of encodings. Auto chooses between UTF-8 and Windows-1252.
const (
	Auto        = "auto"
	UTF8        = "utf-8"
	Windows1252 = "windows-1252"
)

// aliases are encoding names that Windows and Python use, and that the IANA and HTML registries lack.
var aliases = map[string]string{"cp932": "shift_jis", "cp949": "euc-kr", "cp950": "big5", "latin-1": "latin1",
	"macroman": "macintosh", "mac-roman": "macintosh"}

// codePage returns the encoding with a name, nil if there is none.
func codePage(name string) encoding.Encoding {
	name = cmp.Or(aliases[name], name)
	e, err := htmlindex.Get(name)
	if err != nil {
		e, _ = ianaindex.IANA.Encoding(name)
	}
	return e
}

// Known reports whether a lower-case name is that of an encoding.
func Known(name string) bool { return codePage(name) != nil }

// NewReader returns the text of r in UTF-8 and without a byte-order mark. name is Auto or a Known encoding. With Auto,
// chosen is called with the detected encoding. Reading fails with an Error at a byte that the encoding does not have.
func NewReader(r io.Reader, name string, chosen func(encoding string)) io.Reader {
	if name == Auto || name == UTF8 || name == Windows1252 {
		return newDecoder(config.Unmark(r), name, chosen)
	}
	// A byte-order mark overrides the name, which may be meant for another input file.
	return newDecoder(transform.NewReader(r, unicode.BOMOverride(codePage(name).NewDecoder())), name, nil)
}

// windows1252 has the characters for the bytes 0x80 to 0x9f. Every other byte stands for the
// Unicode character with the same number.
const windows1252 = "€\ufffd‚ƒ„…†‡ˆ‰Š‹Œ\ufffdŽ\ufffd\ufffd‘’“”•–—˜™š›œ\ufffdžŸ"

var windowsCharacters = []rune(windows1252)

// decoder converts a text to UTF-8. With Auto the first character beyond ASCII decides
// whether the text is in UTF-8 or in Windows-1252, in which spreadsheets save tables. Bytes that
// are not valid in the text's encoding are an error, so the output is always UTF-8.
type decoder struct {
	in       io.Reader
	encoding string
	chosen   func(encoding string) // is called with the encoding that Auto has detected

	buf  []byte // read, and not decoded yet
	out  []byte // decoded, and not returned yet
	line int    // of the text, from 1
	err  error  // from in, or an Error
}

// Error names the line with a byte that the text's encoding does not have.
type Error struct {
	Line     int
	Encoding string
}

func (e Error) Error() string {
	return fmt.Sprintf("line %d is not %s: save the file as UTF-8, or name its encoding with --encoding", e.Line, e.Encoding)
}

func newDecoder(in io.Reader, encoding string, chosen func(string)) *decoder {
	return &decoder{in: in, encoding: encoding, chosen: chosen, line: 1}
}

// Read implements io.Reader.
func (d *decoder) Read(p []byte) (int, error) {
	for len(d.out) == 0 {
		if d.err != nil && len(d.buf) == 0 {
			return 0, d.err
		}
		if d.err == nil {
			chunk := make([]byte, 32<<10)
			n, err := d.in.Read(chunk)
			d.buf, d.err = append(d.buf, chunk[:n]...), err
		}
		if err := d.decode(); err != nil { // the text before the bad byte is returned first
			d.buf, d.err = nil, err
		}
	}
	n := copy(p, d.out)
	d.out = d.out[n:]
	return n, nil
}

// decode decodes the bytes in buf, except for an incomplete character at their end.
func (d *decoder) decode() error {
	d.out = d.out[:0]
	for len(d.buf) > 0 {
		b := d.buf[0]
		if b < utf8.RuneSelf {
			if b == '\n' {
				d.line++
			}
			d.out, d.buf = append(d.out, b), d.buf[1:]
			continue
		}
		if d.err == nil && !utf8.FullRune(d.buf) {
			return nil
		}
		r, size := utf8.DecodeRune(d.buf)
		// The text of another encoding arrives converted, with U+FFFD for each bad byte.
		valid := r != utf8.RuneError || size > 1 && (d.encoding == Auto || strings.HasPrefix(d.encoding, "utf-"))
		if d.encoding == Auto {
			if d.encoding = UTF8; !valid {
				d.encoding = Windows1252
			}
			d.chosen(d.encoding)
		}
		if d.encoding == Windows1252 {
			r, size = rune(b), 1
			if b < 0xa0 {
				r = windowsCharacters[b-0x80]
			}
			valid = r != utf8.RuneError
		}
		if !valid {
			return Error{d.line, d.encoding}
		}
		d.out, d.buf = utf8.AppendRune(d.out, r), d.buf[size:]
	}
	return nil
}

// LooksLikeUTF16 reports whether every second byte of a text is NUL and no other is.
func LooksLikeUTF16(line []byte) bool {
	const few = 4 // so short a line may be anything
	if len(line) < few {
		return false
	}
	first := line[0] == 0
	for i, b := range line {
		if (b == 0) != (first == (i%2 == 0)) {
			return false
		}
	}
	return true
}
