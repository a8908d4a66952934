package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReasonIsTheLineThatSaysWhy(t *testing.T) {
	const before = "chronik-server: something of an earlier run\n"
	long := strings.Repeat("time=1 level=INFO msg=x\n", 10_000)
	for name, c := range map[string]struct{ log, want string }{
		"nothing": {"time=1 level=INFO msg=leading\n", ""},
		"last words": {"time=1 level=ERROR msg=first\nchronik-server: stopped, because it can't go on: a disk failed\n",
			"stopped, because it can't go on: a disk failed"},
		"panic":         {"time=1 level=ERROR msg=first\npanic: index out of range\n\ngoroutine 1 [running]:\nmain.f()\n", "panic: index out of range"},
		"error in log":  {"time=1 level=ERROR msg=\"no space\"\ntime=2 level=INFO msg=leading\n", "time=1 level=ERROR msg=\"no space\""},
		"error as JSON": {"{\"level\":\"ERROR\",\"msg\":\"stopping\",\"error\":\"no space\"}\n", "no space"},
		"error as text": {"time=1 level=ERROR msg=stopping error=\"dir \\\"x\\\": no space\"\n", `dir "x": no space`},
		"long log":      {long + "chronik-server: address already in use\n", "address already in use"},
		"long line":     {"chronik-server: " + strings.Repeat("y", 2*reasonLength), strings.Repeat("y", reasonLength)},
	} {
		file := filepath.Join(t.TempDir(), "server.log")
		if err := os.WriteFile(file, []byte(before+c.log), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := reasonIn(file, int64(len(before))); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
	if got := reasonIn(filepath.Join(t.TempDir(), "missing"), 0); got != "" {
		t.Errorf("no log: %q", got)
	}
}
