package httpserver

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"path"
	"strconv"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/schema/registry"
)

// RegistryConfig configures the address of the schema registry.
type RegistryConfig struct {
	APIConfig
	// Registry answers the requests.
	Registry *registry.Registry
	// MemoryLimit is the memory of the node in bytes, 0 if it is not known.
	MemoryLimit int64
	// Connections bounds the connections; 0 means config.RegistryConnections.
	Connections int
}

// maxConnections returns the limit of connections. With large headers, they must fit into their budget.
func (cfg *RegistryConfig) maxConnections() int {
	most := cmp.Or(cfg.Connections, config.RegistryConnections)
	if !cfg.LargeHeaders {
		return most
	}
	return int(min(config.RegistryHeaderBudget.Size(cfg.MemoryLimit)/config.LargeHeaderMemory, int64(most)))
}

// registryHandler authenticates schema registry requests, limits their memory and concurrency, and passes them to the
// registry.
type registryHandler struct {
	*apiListener
	registry    *registry.Registry
	budget      budget
	connections int // the limit
}

// StartRegistry serves the REST API of the schema registry until Close.
func StartRegistry(cfg RegistryConfig) (*Server, error) {
	d, err := listenAPI(cfg.APIConfig, config.RegistryPort, "schema registry", cfg.maxConnections(), waits.RegistryConnections)
	if err != nil {
		return nil, err
	}
	h := &registryHandler{
		apiListener: d, registry: cfg.Registry, connections: cfg.maxConnections(),
		budget: budget{turns: registry.Turns{Clock: clock.System{}, Waits: cfg.Waits, Total: largeAtOnce, PerUser: largeAtOnce / 2}},
	}
	return serve(d.server, d.ln, d.guard, h), nil
}

// ServeHTTP implements http.Handler. No http.ServeMux is used, because it would redirect the
// //subjects of old Java clients.
func (h *registryHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h.ln.Open() > h.connections/2 { // serializers keep connections that they rarely use
		w.Header().Set("Connection", "close")
	}
	v, policy, err := h.admit(r)
	if err != nil {
		refuseRequest(w, refusalOf(err))
		return
	}
	h.Identities.NoteUse(v.Connection, "schema-registry")
	may := registry.Permissions{Identity: v.Identity(), Host: auth.HostOf(v.Remote), Policy: policy, Audit: h.Audit}
	own := &reservation{budget: &h.budget, w: w, r: r, user: may.User()}
	defer own.release()
	req := registry.Request{Method: r.Method, Path: r.URL.EscapedPath(), Query: r.URL.RawQuery}
	if r.ContentLength != 0 {
		own.renewDeadline()
		req.Body, err = io.ReadAll(io.LimitReader(own, registry.MaxBody+1))
	}
	last := path.Base(r.URL.Path)
	large := len(req.Body) > smallBody || last == "schemas" || last == "subjects" || last == "contexts"
	if err == nil && large && len(req.Body) <= registry.MaxBody {
		err = own.awaitTurn()
	}
	switch {
	case errors.Is(err, errNoTurn):
		refuseRequest(w, errNoTurn)
	case err != nil:
		refuseRequest(w, &refusal{http.StatusBadRequest, "the body of the request is incomplete"})
	case len(req.Body) > registry.MaxBody:
		_, _ = io.Copy(io.Discard, r.Body) // until the deadline; a client that is still sending misses the response
		status, body := registry.ErrTooLarge.Answer()
		answerRequest(w, status, body)
	default:
		status, body := h.registry.Serve(r.Context(), req, may)
		if own.add(len(body)) {
			own.endTurn()
		}
		answerRequest(w, status, body)
	}
}

func answerRequest(w http.ResponseWriter, status int, body []byte) {
	w.Header().Set("Content-Type", "application/vnd.schemaregistry.v1+json")
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(status)
	_, _ = w.Write(body)
}

func refuseRequest(w http.ResponseWriter, said *refusal) {
	said.challenge(w)
	status, body := (&registry.Refusal{Code: said.status, Message: said.text}).Answer()
	answerRequest(w, status, body)
}
