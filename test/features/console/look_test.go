package console

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestLook takes pictures of pages of a running console, for a person to look at: CHRONIK_LOOK is
// "http://localhost:9644 /tmp/pictures / /topics ...".
func TestLook(t *testing.T) {
	args := strings.Fields(os.Getenv("CHRONIK_LOOK"))
	if len(args) < 3 {
		return
	}
	b := startBrowser(t)
	for _, path := range args[2:] {
		for _, c := range []struct {
			name  string
			width int
			dark  bool
		}{{"light", 1440, false}, {"dark", 1440, true}, {"narrow", 360, false}, {"narrow-dark", 360, true}} {
			p := b.tab(t, c.width, c.dark, true)
			p.open(t, args[0]+path)
			p.until(t, `document.fonts.status === "loaded"`)
			name := strings.Trim(strings.Map(func(r rune) rune {
				if strings.ContainsRune("/?=&%", r) {
					return '-'
				}
				return r
			}, path), "-")
			p.picture(t, filepath.Join(args[1], name+"."+c.name+".png"), c.width, 900)
			for _, s := range p.complaints() {
				t.Error(path, s)
			}
		}
	}
}
