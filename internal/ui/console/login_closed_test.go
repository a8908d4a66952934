package console

import (
	"net/http"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

// A browser behind a container's published port is not a local client. The header stands in for that.
func TestAClosedConsoleNamesTheSettingThatOpensIt(t *testing.T) {
	s := serve(t, func(c *config.Node) { c.ConsoleAccess = config.ForUsers })
	expect := func(text string) {
		t.Helper()
		status, page := s.ask("GET", "/", nil, "X-Forwarded-For", "192.0.2.1")
		if status != http.StatusUnauthorized || !strings.Contains(page, text) || !strings.Contains(page, "--console-access everyone") {
			t.Errorf("want %s, got %d:\n%s", text, status, page)
		}
	}
	expect("CHRONIK_CONSOLE_ACCESS=everyone")
	s.must(s.SetPassword(t.Context(), "root", "secret-root"))
	expect("ssh -L")
}
