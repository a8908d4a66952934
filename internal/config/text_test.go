package config

import (
	"encoding/binary"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
)

// utf16Text returns a text as Windows saves it.
func utf16Text(order binary.AppendByteOrder, text string) []byte {
	out := order.AppendUint16(nil, 0xfeff)
	for _, u := range utf16.Encode([]rune(text)) {
		out = order.AppendUint16(out, u)
	}
	return out
}

func TestMarkedTextsAreRead(t *testing.T) {
	long := strings.Repeat("zwölf Boxkämpfer 🥊\r\n", 10_000)
	for name, c := range map[string]struct{ raw, want string }{
		"plain": {long, long}, "UTF-8": {"\ufeff" + long, long},
		"little-endian": {string(utf16Text(binary.LittleEndian, long)), long}, "big-endian": {string(utf16Text(binary.BigEndian, long)), long},
		"empty": {"", ""}, "a mark alone": {"\ufeff", ""}, "half a mark": {"\xef\xbb", "\xef\xbb"}, "a letter": {"\xff", "\xff"}, "Latin-1": {"\xe4", "\xe4"},
	} {
		if got, err := PlainText([]byte(c.raw)); err != nil || got != c.want {
			t.Errorf("%s: %d bytes, %v; want %d", name, len(got), err, len(c.want))
		}
		if got, err := io.ReadAll(Unmark(iotest.OneByteReader(strings.NewReader(c.raw)))); err != nil || string(got) != c.want {
			t.Errorf("%s, slowly: %d bytes, %v; want %d", name, len(got), err, len(c.want))
		}
	}
	for raw, says := range map[string]string{
		"a\x00b\x00": "save it as UTF-8", "\xff\xfea\x00\x00\xd8": "half a character",
		"\xff\xfe\x00\xd8a\x00": "half a character", "\xff\xfea": "within a character",
	} {
		if got, err := PlainText([]byte(raw)); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%q is read as %q, %v", raw, got, err)
		}
	}
}

// What a person types arrives before the first line is longer than a mark.
func TestShortInputIsNotHeldBack(t *testing.T) {
	r, w := io.Pipe()
	defer w.Close()
	go func() { _, _ = w.Write([]byte("a\n")) }()
	p := make([]byte, 10)
	if n, err := Unmark(r).Read(p); err != nil || string(p[:n]) != "a\n" {
		t.Errorf("%q, %v", p[:n], err)
	}
}
