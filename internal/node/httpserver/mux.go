package httpserver

import (
	"fmt"
	"maps"
	"net/http"

	"github.com/chronik-go/chronik/internal/auth/audit"
)

// Mux is an http.ServeMux whose routes must declare what they write to the audit log. The zero value has no routes. All
// routes must be added before the first request.
type Mux struct {
	mux      http.ServeMux
	declared map[string]audit.Declaration
}

// Handle adds a route. Like http.ServeMux with an invalid pattern, it panics if the declaration is not valid.
func (m *Mux) Handle(pattern string, logs audit.Declaration, h http.Handler) {
	if !logs.Valid() {
		panic(fmt.Sprintf("httpserver: the route %q does not say what it writes to the audit log", pattern))
	}

	if m.declared == nil {
		m.declared = map[string]audit.Declaration{}
	}
	m.declared[pattern] = logs
	m.mux.Handle(pattern, h)
}

// HandleFunc is Handle for a function.
func (m *Mux) HandleFunc(pattern string, logs audit.Declaration, h http.HandlerFunc) {
	m.Handle(pattern, logs, h)
}

// ServeHTTP implements http.Handler.
func (m *Mux) ServeHTTP(w http.ResponseWriter, r *http.Request) { m.mux.ServeHTTP(w, r) }

// Declarations returns the declaration of each pattern.
func (m *Mux) Declarations() map[string]audit.Declaration { return maps.Clone(m.declared) }
