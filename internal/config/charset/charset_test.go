package charset

import (
	"encoding/binary"
	"errors"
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

func TestTextsBecomeUTF8(t *testing.T) {
	long := strings.Repeat("zwölf Boxkämpfer 🥊\r\n", 1000)
	for _, c := range []struct{ name, raw, want string }{
		{UTF8, long, long},
		{UTF8, "\ufeff" + long, long},
		{UTF8, string(utf16Text(binary.LittleEndian, long)), long},
		{Any, string(utf16Text(binary.BigEndian, long)), long},
		{UTF8, "", ""},
		{UTF8, "\ufeff", ""},
		{"utf8", "\ufffd", "\ufffd"},
		{Any, "\xef\xbb", "\xef\xbb"},
		{Any, "\xff", "\xff"},
		{Any, "\ufeff\xe4", "\xe4"},
		{"windows-1252", "\xe9\x80", "é€"},
		{"windows-1252", "\ufeffé", "é"},
		{"utf-16be", "\x00a", "a"},
	} {
		for _, in := range []io.Reader{strings.NewReader(c.raw), iotest.OneByteReader(strings.NewReader(c.raw))} {
			got, err := io.ReadAll(NewReader(in, c.name))
			if err != nil || string(got) != c.want {
				t.Errorf("%.20q as %q: %.20q, %v", c.raw, c.name, got, err)
			}
		}
	}
}

func TestATextEndsBeforeItsFirstInvalidByte(t *testing.T) {
	many := strings.Repeat("ä\n", 5000)
	for _, c := range []struct {
		name, raw, before string
		want              Error
	}{
		{UTF8, many + "b\xe4c", many + "b", Error{5001, UTF8}},
		{UTF8, "\ufeffa\xc3", "a", Error{1, UTF8}},
		{"cp1250", "a\n\x81", "a\n", Error{2, "cp1250"}},
		{Any, "\xff\xfea\x00\x00\xd8", "a", Error{1, "utf-16"}},
		{UTF8, "\xff\xfe\x00\xd8a\x00", "", Error{1, "utf-16"}},
		{UTF8, "\xff\xfea", "", Error{1, "utf-16"}},
	} {
		got, err := io.ReadAll(NewReader(strings.NewReader(c.raw), c.name))
		if !errors.Is(err, c.want) || string(got) != c.before {
			t.Errorf("%.20q as %q: %.20q, %v", c.raw, c.name, got, err)
		}
	}
}

func TestAFileThatIsNoTextMustBeSavedAgain(t *testing.T) {
	for _, raw := range []string{"a\x00b\x00", "\xe4"} {
		if got, err := Text([]byte(raw)); err == nil || !strings.Contains(err.Error(), "as UTF-8") {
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
	if n, err := NewReader(r, Any).Read(p); err != nil || string(p[:n]) != "a\n" {
		t.Errorf("%q, %v", p[:n], err)
	}
}
