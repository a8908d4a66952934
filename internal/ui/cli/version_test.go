package cli

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/base/version"
)

func TestVersionCommand(t *testing.T) {
	call := func(args ...string) (int, string, string) {
		var out, err bytes.Buffer
		code := Execute(args, strings.NewReader(""), &out, &err)
		return code, out.String(), err.String()
	}
	code, out, _ := call("version")
	if code != 0 || !strings.HasPrefix(out, "chronik "+Version()+"\n") || !strings.Contains(out, "\ncommit: ") || !strings.Contains(out, "\ndate: ") {
		t.Errorf("version: %d %q", code, out)
	}
	code, out, _ = call("version", "-o", "json")
	var b version.Build
	if err := json.Unmarshal([]byte(out), &b); code != 0 || err != nil || b != version.This() {
		t.Errorf("version -o json: %d %q, %v", code, out, err)
	}
	if code, _, stderr := call("version", "-o", "yaml"); code != 1 || !strings.Contains(stderr, `text or json, not "yaml"`) {
		t.Errorf("version -o yaml: %d %q", code, stderr)
	}
	if code, out, _ = call("--version"); code != 0 || out != "chronik version "+Version()+"\n" {
		t.Errorf("--version: %d %q", code, out)
	}
}
