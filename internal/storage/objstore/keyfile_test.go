package objstore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestKeysAreReadAsPeopleSaveThem(t *testing.T) {
	const shared = "[work]\naws_access_key_id = w\naws_session_token = t\n\n[default] ; mine\naws_access_key_id=d\n"
	for _, c := range []struct{ name, text, profile, key, token string }{
		{"plain lines", "AWS_ACCESS_KEY_ID=k\nAWS_SESSION_TOKEN=a#b;c==", "", "k", "a#b;c=="},
		{"a shell's lines", "export AWS_ACCESS_KEY_ID='k' # new\nexport\tAWS_SESSION_TOKEN=\"t #1\";", "", "k", "t #1"},
		{"a semicolon", "export AWS_ACCESS_KEY_ID='k';", "", "k", ""},
		{"comments", "AWS_ACCESS_KEY_ID=k # new\n# AWS_ACCESS_KEY_ID=old\n;AWS_SESSION_TOKEN=old", "", "k", ""},
		{"a comment behind a tab", "AWS_ACCESS_KEY_ID=k\t# new\n=====\nset -e\n", "", "k", ""},
		{"no expansion", "AWS_ACCESS_KEY_ID=k\nAWS_SESSION_TOKEN=%(AWS_ACCESS_KEY_ID)s", "", "k", "%(AWS_ACCESS_KEY_ID)s"},
		{"no inheritance", "[a]\naws_session_token=t\n[a.b]\naws_access_key_id=k", "a.b", "k", ""},
		{"from Windows", "\ufeff[default]\r\naws_access_key_id = k\r\n", "default", "k", ""},
		{"the default profile gets no token of another", shared, "", "d", ""},
		{"a named profile", shared, "work", "w", "t"},
		{"AWS's config file", "[default]\nregion=x\n[profile work]\naws_access_key_id=w", "work", "w", ""},
		{"no default profile", "[123_Admin]\naws_access_key_id=k", "", "k", ""},
		{"no profiles, and AWS_PROFILE is set", "AWS_ACCESS_KEY_ID=k", "work", "k", ""},
	} {
		file := filepath.Join(t.TempDir(), "keys")
		if err := os.WriteFile(file, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}

		get, err := variables(file, c.profile)
		if err != nil || get("AWS_ACCESS_KEY_ID") != c.key || get("AWS_SESSION_TOKEN") != c.token {
			t.Errorf("%s: the key is not %q, or the token not %q (%v)", c.name, c.key, c.token, err)
		}
	}
	_, err := readProfile(shared, "home")
	says(t, err, `one of ["work" "default"]`)
}

func TestAMalformedKeyFileIsNotShown(t *testing.T) {
	for _, text := range []string{`KEY="hunter2`, "[hunter2"} {
		if _, err := readProfile(text, ""); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestAFileWithoutKeysIsNamed(t *testing.T) {
	if _, err := staticKeys(os.DevNull, ""); err == nil || !strings.Contains(err.Error(), os.DevNull+" needs") {
		t.Error(err)
	}
}
