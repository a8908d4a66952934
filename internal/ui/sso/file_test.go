package sso

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTokenFilesAsPeopleSaveThem(t *testing.T) {
	for _, text := range []string{
		"a.b.c", "\n a.b.c \r\n", "\xef\xbb\xbfa.b.c", "\xff\xfea\x00.\x00b\x00.\x00c\x00\r\x00\n\x00", "a.\r\nb.c", `"a.b.c"`,
		"Bearer a.b.c", "Authorization: bearer a.b.c", `{"access_token": "a.b.c"}`, `{"access_token": "opaque", "id_token": "a.b.c"}`,
	} {
		if got, err := parseToken([]byte(text)); got != "a.b.c" {
			t.Errorf("%q gives %q, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "null\n", `{"error": "invalid_client"}`, "<html>", "two words", "a\x01b", strings.Repeat("a", maxFileBytes+1)} {
		if _, err := parseToken([]byte(text)); err == nil {
			t.Errorf("%.40q is accepted", text)
		}
	}
}

func TestATokenFileIsReadEachTime(t *testing.T) {
	f := &File{Path: filepath.Join(t.TempDir(), "token")}
	for _, step := range []struct{ content, want string }{{"", ""}, {"first", "first"}, {"", "first"}, {"second", "second"}} {
		if err := os.WriteFile(f.Path, []byte(step.content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := f.Token(); got != step.want || (err != nil) != (got == "") {
			t.Errorf("with %q in the file: %q, %v", step.content, got, err)
		}
	}
}

func TestATokenInPlaceOfAPathIsNotPrinted(t *testing.T) {
	if _, err := (&File{Path: "eyJh.secret.c"}).Token(); err == nil || strings.Contains(err.Error(), "secret") {
		t.Errorf("got %v", err)
	}
}
