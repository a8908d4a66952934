// Package httpserver serves a node's admin endpoints: /healthz, /readyz, /metrics and /debug/pprof/. It also
// serves the schema registry and the HTTP gateway on separate listeners, with the same authentication methods.
package httpserver

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/base/netlimit"
	"github.com/chronik-go/chronik/internal/config"
)

// Config configures a Server.
type Config struct {
	// Addr is the host:port to listen on. Port 0 takes a free one.
	Addr string
	// Ready returns nil once the node serves clients, and before that an error that names the
	// node's current wait.
	Ready func() error
	// Healthy returns nil unless the process should be replaced.
	Healthy func() error
	// Notes returns lines about the cluster that are appended to the responses of /healthz and /readyz. names says
	// whether topic names may appear. The lines are empty if there is nothing to say, and do not change the status.
	// Notes may be nil.
	Notes    func(names bool) string
	Gatherer prometheus.Gatherer
	Logger   *slog.Logger
	// TLS is the configuration for clients that speak TLS, and must ask for their certificates. Plain HTTP clients
	// are served on the same port. TLS may be nil.
	TLS *tls.Config
	// Metrics and Profiles say which clients may read /metrics and /debug/pprof/. Health and readiness are open to
	// all.
	Metrics, Profiles Access
	// Names says which of the clients that may read /metrics see the names of topics and groups, there and in Notes. The
	// others get pseudonyms.
	Names Access
	// Secret returns the key from which the pseudonyms are derived. It is required unless Names is Everyone.
	Secret func() string
	// MetricsTokenFile names a file with a bearer token that grants access to the metrics, whatever Metrics says. It
	// may be empty.
	MetricsTokenFile string
	// Console serves all other paths, nil for none. ConsoleAccess has the clients that may use it:
	// Everyone, Users, or AdminsOrLocal for users and programs on the node's machine.
	Console       Console
	ConsoleAccess Access
	// ConsoleRefuses returns the authentication methods that are valid for metrics and profiles only. It may be
	// nil.
	ConsoleRefuses func() AuthMethods
	// Identities and Audit are required unless Metrics and Profiles are both Everyone.
	Identities Identities
	Audit      *auth.Audit
	// Hosts are names at which clients reach the node, besides localhost and IP addresses.
	Hosts []string
	// MaxConnections bounds the open connections. One address may have half of them. 0 stands
	// for 128.
	MaxConnections int
	// HeaderTimeout bounds how long a client may take to send a request's header. 0 stands for 5 s.
	HeaderTimeout time.Duration
	// LargeHeaders raises the limit of a request's header from 16 KiB to config.LargeHeaderBytes, for tokens with many groups.
	LargeHeaders bool

	connState func(net.Conn, http.ConnState) // as in http.Server
}

// Server is the running HTTP server.
type Server struct {
	http http.Server
	ln   *netlimit.Listener
	done chan struct{}
}

// Start listens and serves until Close.
func Start(cfg Config) (*Server, error) {
	if cfg.MetricsTokenFile != "" {
		if _, err := config.ReadToken(cfg.MetricsTokenFile); err != nil {
			return nil, fmt.Errorf("--metrics-token-file: %w", err)
		}
	}
	inner, err := net.Listen("tcp", cfg.Addr)
	if err != nil {
		return nil, fmt.Errorf("admin address %s: %w (another --admin-addr, or an empty one to do without)", cfg.Addr, err)
	}
	most := cmp.Or(cfg.MaxConnections, 128)
	ln := netlimit.New(inner, netlimit.Config{Total: most, PerAddr: (most + 1) / 2})
	mux := &Mux{}
	g := newGuard(&cfg)
	notes := func(r *http.Request) string {
		if cfg.Notes == nil {
			return ""
		}
		text := cfg.Notes(false)
		if text != "" && g.may(cfg.names(), r) {
			text = cfg.Notes(true)
		}
		return text
	}
	mux.HandleFunc("GET /healthz", audit.ReadOnly, probe(cfg.Healthy, notes))
	mux.HandleFunc("GET /readyz", audit.ReadOnly, probe(cfg.Ready, notes))
	for path, profile := range map[string]http.HandlerFunc{
		"/debug/pprof/":        pprof.Index,
		"/debug/pprof/profile": pprof.Profile,
		"/debug/pprof/trace":   pprof.Trace,
		"/debug/pprof/mutex":   mutexProfile.ServeHTTP,
		"/debug/pprof/block":   blockProfile.ServeHTTP,
	} {
		mux.Handle("GET "+path, audit.ReadOnly, g.only(cfg.Profiles, profile))
	}
	mux.Handle("GET /metrics", audit.ReadOnly, g.metrics(&cfg))
	if cfg.Console != nil {
		// Browsers keep idle connections open, and must not use up the connections that health probes need.
		crowded := func() bool { return ln.Open() > most/2 }
		mux.Handle("/", audit.Exempt("each route of the console has its own declaration"), g.console(cfg.ConsoleAccess, crowded, cfg.Console))
	}
	return serve(&cfg, ln, g, mux), nil
}

// readTimeout bounds how long a client may take to send a request.
const readTimeout = 10 * time.Second

// serve passes the requests that come to a listener, with TLS or without, to a handler.
func serve(cfg *Config, ln *netlimit.Listener, g *guard, handler http.Handler) *Server {
	s := &Server{ln: ln, done: make(chan struct{})}
	s.http = http.Server{
		Handler:           handler,
		ReadHeaderTimeout: cmp.Or(cfg.HeaderTimeout, 5*time.Second),
		ReadTimeout:       readTimeout,
		WriteTimeout:      90 * time.Second, // a CPU profile takes 30 s by default
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelDebug),
		ConnContext:       withConn,
		ConnState:         cfg.connState,
	}
	served := net.Listener(ln)
	if cfg.TLS != nil {
		served = eitherListener{ln, &secureConfig{cfg.TLS, g.handshakeFailed}}
	}
	if cfg.LargeHeaders {
		// Each parsed field takes about 100 bytes. The default MaxHeaderValueCount bounds the memory of tiny fields.
		s.http.MaxHeaderBytes = config.LargeHeaderBytes
	}
	go func() {
		defer close(s.done)
		if err := s.http.Serve(served); !errors.Is(err, http.ErrServerClosed) {
			cfg.Logger.Error("the admin listener ended", "addr", s.Addr(), "error", err)
		}
	}()
	return s
}

// probe answers 200 if check returns nil, otherwise 503 with the error. The notes follow in either
// case.
func probe(check func() error, notes func(*http.Request) string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		more := notes(r)
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		if err := check(); err != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = io.WriteString(w, err.Error()+"\n"+more)
			return
		}
		_, _ = io.WriteString(w, "ok\n"+more)
	}
}

// Addr returns where the server listens.
func (s *Server) Addr() string { return s.ln.Addr().String() }

// Connections returns how many connections are open.
func (s *Server) Connections() int { return s.ln.Open() }

// Refused returns how many connections were refused for one of netlimit's reasons.
func (s *Server) Refused(reason string) int64 { return s.ln.Refused(reason) }

// Close stops the server. Requests under way may take up to two seconds more.
func (s *Server) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	err := s.http.Shutdown(ctx)
	if err != nil {
		err = s.http.Close()
	}
	<-s.done
	return err
}
