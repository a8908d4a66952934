package httpserver

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTheMetricsTokenReadsMetricsOnly(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	write := func(token string) {
		if err := os.WriteFile(file, []byte(token+"\r\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	first, second := strings.Repeat("a", 20), strings.Repeat("b", 20)
	write(first)
	s := guarded(t, io.Discard, func(c *Config) { c.MetricsTokenFile, c.Console, c.ConsoleAccess = file, greeter{}, Users })
	for _, c := range []struct {
		stored, shown, path string
		want                int
	}{
		{first, first, "/metrics", 200}, {first, first, "/debug/pprof/", 401}, {first, first, "/topics", 401},
		{second, first, "/metrics", 401}, {second, second, "/metrics", 200},
		{"", "", "/metrics", 401}, {"short", "short", "/metrics", 401},
	} {
		write(c.stored)
		if got := askAt(t, s, c.path, "localhost", http.Header{"Authorization": {"Bearer " + c.shown}}); got != c.want {
			t.Errorf("%+v: status %d", c, got)
		}
	}
	if _, err := Start(Config{Addr: "127.0.0.1:0", MetricsTokenFile: file}); err == nil || !strings.Contains(err.Error(), "at least") {
		t.Errorf("a start with a short token: %v", err)
	}
}
