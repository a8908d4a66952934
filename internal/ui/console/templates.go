package console

import (
	"html/template"
	"io/fs"
	"strings"
	"sync"
	"time"
)

// templates caches the pages' templates for each time zone in use, because preparing a template at its first use costs
// more than rendering a page.
type templates struct {
	node Node
	mu   sync.Mutex
	by   map[string]map[string]*template.Template
}

// maxZones bounds for how many time zones templates are kept.
const maxZones = 16

// in returns the templates by name, which write times in a zone.
func (t *templates) in(zone *time.Location) map[string]*template.Template {
	t.mu.Lock()
	defer t.mu.Unlock()
	if all := t.by[zone.String()]; all != nil {
		return all
	}
	if t.by == nil || len(t.by) >= maxZones {
		t.by = map[string]map[string]*template.Template{}
	}
	all := parse(zone, t.node)
	t.by[zone.String()] = all
	return all
}

func parse(zone *time.Location, n Node) map[string]*template.Template {
	out := map[string]*template.Template{}
	names, _ := fs.Glob(ui, "ui/*.html") // the pattern is valid
	for _, path := range names {
		if name := strings.TrimSuffix(strings.TrimPrefix(path, "ui/"), ".html"); name != "layout" {
			out[name] = template.Must(template.New("").Funcs(functions(zone, n)).ParseFS(ui, "ui/layout.html", path))
		}
	}
	return out
}
