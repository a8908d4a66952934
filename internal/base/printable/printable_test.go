package printable

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestInvisibleCharactersAreEscapedWhereverAWriteEnds(t *testing.T) {
	for text, want := range map[string]string{
		"plain\ttext\n":           "plain\ttext\n",
		"größe 注文 👩\u200d💻\ufffd": "größe 注文 👩\u200d💻\ufffd",
		"\x1b[2J\r\a\x7f":         `\u001b[2J\u000d\u0007\u007f`,
		"a\u009b2J\u0085":         `a\u009b2J\u0085`,
		"a\u202eb\u2066c\u2028":   `a\u202eb\u2066c\u2028`,
		"a\x9b2J\xe2\x80.":        `a\x9b2J\xe2\x80.`,
	} {
		for size := 1; size <= len(text); size++ {
			var out strings.Builder
			w := NewWriter(&out)
			for at := 0; at < len(text); at += size {
				part := text[at:min(at+size, len(text))]
				if n, err := w.Write([]byte(part)); n != len(part) || err != nil {
					t.Fatalf("wrote %d bytes of %q: %v", n, part, err)
				}
			}
			if out.String() != want {
				t.Errorf("%q in writes of %d bytes: got %q, want %q", text, size, out.String(), want)
			}
		}
	}
}

func TestALineHasNoLineFeedsOrTabs(t *testing.T) {
	if got := Line("a\nb\tc\x1b"); got != `a\u000ab\u0009c\u001b` {
		t.Errorf("got %q", got)
	}
}

func TestEscapedJSONHasTheSameValue(t *testing.T) {
	const name = "a\\\u202e\x1b\n\x7f\u009b"
	var out strings.Builder
	if err := json.NewEncoder(NewWriter(&out)).Encode(name); err != nil {
		t.Fatal(err)
	}

	var got string
	err := json.Unmarshal([]byte(out.String()), &got)
	if err != nil || got != name || strings.ContainsFunc(strings.TrimSpace(out.String()), Invisible) {
		t.Errorf("%q is read as %q: %v", out.String(), got, err)
	}
}
