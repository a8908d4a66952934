//go:build unix

package daemon

import (
	"errors"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/config"
)

func TestNoLogFormatPassesControlCharactersOn(t *testing.T) {
	for _, format := range []string{"text", "json"} {
		for _, name := range []string{"\x1b[2J", "\u009b2J", "\u202e", "\x7f", "\nforged"} {
			var out strings.Builder
			log := newLogger(&out, &config.Node{LogLevel: "info", LogFormat: format})
			log.Info("about "+name, "group", name, "error", errors.New(name), "groups", []string{name})

			if line := strings.TrimSuffix(out.String(), "\n"); printable.Line(line) != line {
				t.Errorf("%s: %q", format, line)
			}
		}
	}
}
