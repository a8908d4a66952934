package cli

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestReadyCommand(t *testing.T) {
	state := http.StatusOK
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/readyz" {
			t.Errorf("asked for %s", r.URL.Path)
		}
		w.WriteHeader(state)
		if state != http.StatusOK {
			_, _ = w.Write([]byte("waiting for peers\n"))
		}
	}))
	call := func(addr string) (int, string) {
		var out, err bytes.Buffer
		code := Execute([]string{"ready", "--admin-addr", addr}, strings.NewReader(""), &out, &err)
		return code, err.String()
	}
	addr := node.Listener.Addr().String()
	if code, said := call(addr); code != 0 {
		t.Errorf("a ready node: %d %q", code, said)
	}
	state = http.StatusServiceUnavailable
	if code, said := call(addr); code != 1 || said != "chronik: waiting for peers\n" {
		t.Errorf("a node that waits: %d %q", code, said)
	}
	node.Close()
	if code, said := call(addr); code != 1 || !strings.Contains(said, "no node answers") {
		t.Errorf("no node: %d %q", code, said)
	}
	if code, said := call("9644"); code != 1 || !strings.Contains(said, `host:port, not "9644"`) {
		t.Errorf("no address: %d %q", code, said)
	}
}
