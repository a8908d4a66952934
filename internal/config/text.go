package config

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// errNULs is the error for a text with NUL characters.
var errNULs = errors.New("it has NUL characters, as a UTF-16 text without a byte-order mark does: save it as UTF-8")

// PlainText returns the text of a file that people write. UTF-16, as Windows saves it, becomes
// UTF-8, and a byte-order mark is left out. Bytes that are neither stay as they are.
func PlainText(raw []byte) (string, error) {
	text, err := io.ReadAll(Unmark(bytes.NewReader(raw)))
	if err == nil && bytes.IndexByte(text, 0) >= 0 {
		err = errNULs
	}
	return string(text), err
}

// plainText is PlainText for a file that must be text in UTF-8, or may be Latin-1 if latin1 is set,
// as Java's properties are.
func plainText(raw []byte, latin1 bool) (string, error) {
	text, err := PlainText(raw)
	switch {
	case err != nil:
		return "", err
	case utf8.ValidString(text):
		return text, nil
	case !latin1:
		return "", errors.New("the file is not UTF-8: save it with that encoding")
	}
	var runes strings.Builder
	for i := range len(text) {
		runes.WriteRune(rune(text[i]))
	}
	return runes.String(), nil
}

// Unmark returns a reader that removes a byte-order mark from r. If the mark indicates UTF-16, the reader converts the
// text to UTF-8. It waits for no more than the first bytes to detect the mark.
func Unmark(r io.Reader) io.Reader { return &unmarker{in: bufio.NewReaderSize(r, 64<<10)} }

type unmarker struct {
	in    *bufio.Reader
	begun bool
	order binary.ByteOrder // of a UTF-16 text, else nil
	out   []byte           // decoded, and not read yet
}

// Read implements io.Reader.
func (u *unmarker) Read(p []byte) (int, error) {
	if !u.begun {
		u.begun = true
		u.skipMark()
	}
	if u.order == nil {
		return u.in.Read(p)
	}
	for len(u.out) == 0 {
		if err := u.decode(); err != nil {
			return 0, err
		}
	}
	n := copy(p, u.out)
	u.out = u.out[n:]
	return n, nil
}

func (u *unmarker) skipMark() {
	for _, m := range []struct {
		mark  string
		order binary.ByteOrder
	}{{"\xef\xbb\xbf", nil}, {"\xff\xfe", binary.LittleEndian}, {"\xfe\xff", binary.BigEndian}} {
		for n := 1; ; n++ { // a byte at a time: typed input may be shorter than a mark
			got, err := u.in.Peek(n)
			if err != nil || got[n-1] != m.mark[n-1] {
				break
			}
			if n == len(m.mark) {
				_, _ = u.in.Discard(n) // has just been peeked
				u.order = m.order
				return
			}
		}
	}
}

// decode decodes one character, and any others that have arrived.
func (u *unmarker) decode() error {
	u.out = u.out[:0]
	for len(u.out) == 0 || u.in.Buffered() >= 4 && len(u.out) < 32<<10 {
		char, err := u.unit()
		if err != nil {
			return err
		}
		if utf16.IsSurrogate(char) {
			low, err := u.unit()
			if char = utf16.DecodeRune(char, low); err != nil || char == utf8.RuneError {
				return errors.New("the UTF-16 text has half a character: save it as UTF-8")
			}
		}
		u.out = utf8.AppendRune(u.out, char)
	}
	return nil
}

func (u *unmarker) unit() (rune, error) {
	var b [2]byte
	if _, err := io.ReadFull(u.in, b[:]); err != nil {
		if errors.Is(err, io.ErrUnexpectedEOF) {
			err = errors.New("the UTF-16 text ends within a character: it was cut off, or is not UTF-16")
		}
		return 0, err
	}
	return rune(u.order.Uint16(b[:])), nil
}
