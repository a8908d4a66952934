package httpserver

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/base/clock"
)

// people is a cluster with the users alice and root, who is a super user. Their passwords are their
// names.
type people struct{}

func (people) ByCertificate(c *x509.Certificate) (auth.Principal, error) {
	if c.Subject.CommonName == "nobody" {
		return "", errors.New("no rule matches")
	}
	return auth.User(c.Subject.CommonName), nil
}

func (people) ByPassword(_ context.Context, user, password string) (*auth.Account, error) {
	switch {
	case user == "early":
		return nil, ErrNotReady
	case user != password || user != "alice" && user != "root":
		return nil, auth.ErrCredentials
	}
	return nil, nil
}

func (people) NoteUse(auth.Connection, string) {}

func (people) Now() time.Time { return time.Now() }

func (people) ByToken(_ context.Context, token string) (*auth.Token, error) {
	if token != "alices" {
		return nil, errors.New("the token is refused: it is of no key")
	}
	return &auth.Token{Identity: auth.User("alice").Alone(), Expires: time.Now().Add(time.Hour)}, nil
}

func (people) Super(who auth.Identity) bool { return who.Principal == "User:root" }

// lockedBuffer takes the log of a running server.
type lockedBuffer struct {
	mu sync.Mutex
	strings.Builder
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Builder.Write(p)
}

func (b *lockedBuffer) has(s string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Contains(b.String(), s)
}

// visitor asks a server with or without TLS, and with a name and password if user is not empty. It
// returns 0 if there is no connection.
type visitor struct {
	tls            *tls.Config
	user, password string
}

func (v visitor) get(t *testing.T, s *Server, path string) (status int, body string, header http.Header) {
	t.Helper()
	scheme := "http://"
	if v.tls != nil {
		scheme = "https://"
	}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, scheme+s.Addr()+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	if v.user != "" {
		req.SetBasicAuth(v.user, v.password)
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: v.tls}}
	res, err := client.Do(req)
	if err != nil {
		return 0, err.Error(), nil
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return res.StatusCode, string(text), res.Header
}

func guarded(t *testing.T, log io.Writer, edit func(*Config)) *Server {
	t.Helper()
	fine := func() error { return nil }
	logger := slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	cfg := Config{Addr: "127.0.0.1:0", Gatherer: prometheus.NewRegistry(), Logger: slog.New(slog.DiscardHandler), HeaderTimeout: time.Minute,
		Healthy: fine, Ready: fine, Metrics: Users, Profiles: Admins, Identities: people{}, Audit: auth.NewAudit(logger, clock.System{})}
	edit(&cfg)
	s, err := Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// Health is open to all. Metrics need a user here, and profiles a super user, who proves that by a
// certificate or by a password.
func TestWhoMayReadWhat(t *testing.T) {
	ca, foreign := certstest.New(t, "ca"), certstest.New(t, "foreign")
	store, err := certs.Open(ca.Dir(1), certs.Use{Peers: true}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	var log lockedBuffer
	s := guarded(t, &log, func(c *Config) { c.TLS = store.Server(certs.Requested) })
	stranger := foreign.ClientConfig("root", time.Hour)
	stranger.RootCAs = ca.ClientConfig("", 0).RootCAs
	shown := stranger.Certificates[0]
	stranger.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &shown, nil }
	with := func(name string) *tls.Config { return ca.ClientConfig(name, time.Hour) }
	for _, c := range []struct {
		who                       string
		visitor                   visitor
		health, metrics, profiles int // 0: no connection
	}{
		{"plaintext", visitor{}, 200, 401, 401},
		{"no certificate", visitor{tls: with("")}, 200, 401, 401},
		{"alice's certificate", visitor{tls: with("alice")}, 200, 200, 403},
		{"root's certificate", visitor{tls: with("root")}, 200, 200, 200},
		{"a certificate without a name", visitor{tls: with("nobody")}, 200, 403, 403},
		{"a foreign certificate", visitor{tls: stranger}, 0, 0, 0},
		{"alice's password", visitor{with(""), "alice", "alice"}, 200, 200, 403},
		{"root's password", visitor{with(""), "root", "root"}, 200, 200, 200},
		{"root's password and alice's certificate", visitor{with("alice"), "root", "root"}, 200, 200, 200},
		{"root's password without TLS on the same machine", visitor{nil, "root", "root"}, 200, 200, 200},
		{"a wrong password", visitor{with(""), "root", "alice"}, 200, 401, 401},
		{"a wrong password and root's certificate", visitor{with("root"), "root", "alice"}, 200, 401, 401},
		{"an unknown user", visitor{with(""), "bob", "bob"}, 200, 401, 401},
		{"a user before the users are known", visitor{with(""), "early", "early"}, 200, 503, 503},
	} {
		for path, want := range map[string]int{"/healthz": c.health, "/readyz": c.health, "/metrics": c.metrics,
			"/debug/pprof/": c.profiles, "/debug/pprof/heap": c.profiles} {
			status, body, header := c.visitor.get(t, s, path)
			if status != want || (status == 401) != (header.Get("WWW-Authenticate") != "") {
				t.Errorf("%s, %s: %d %s", c.who, path, status, body)
			}
		}
	}
	for _, want := range []string{
		`msg="a login was refused" principal=User:bob host=127.0.0.1 operation=Login resource=Admin name=/metrics reason="invalid credentials"`,
		`msg="a request was refused" principal=User:alice host=127.0.0.1 operation=Read resource=Admin name=/debug/pprof/heap reason="only super users`,
		`msg="a request was allowed" principal=User:root host=127.0.0.1 operation=Read resource=Admin name=/debug/pprof/heap`,
		`msg="a login was refused" principal="" host=127.0.0.1 operation=Login resource=Admin name="" reason="tls: failed to verify certificate`,
	} {
		for end := time.Now().Add(time.Minute); !log.has(want); time.Sleep(time.Millisecond) { // a client may hear of it first
			if time.Now().After(end) {
				t.Fatalf("the log lacks %s", want)
			}
		}
	}
}

// On the node's own machine, everyone may read profiles if the node says so.
func TestLocalProgramsReadProfiles(t *testing.T) {
	s := guarded(t, io.Discard, func(c *Config) { c.Metrics, c.Profiles = Everyone, AdminsOrLocal })
	for _, path := range []string{"/healthz", "/metrics", "/debug/pprof/heap"} {
		if status, body, _ := (visitor{}).get(t, s, path); status != 200 {
			t.Errorf("%s: %d %s", path, status, body)
		}
	}
}

// A client on another machine needs TLS: it is not even asked for a password without it.
func TestPasswordsNeedTLSFromOtherMachines(t *testing.T) {
	g := newGuard(&Config{Identities: people{}, Audit: auth.NewAudit(slog.New(slog.DiscardHandler), clock.System{})})
	ask := func(remote, local string) *httptest.ResponseRecorder {
		at := func(s string) net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(s)) }
		r := httptest.NewRequest(http.MethodGet, "/debug/pprof/heap", nil)
		r.SetBasicAuth("root", "root")
		r = r.WithContext(withConn(r.Context(), &placed{remote: at(remote), local: at(local)}))
		w := httptest.NewRecorder()
		g.only(AdminsOrLocal, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(w, r)
		return w
	}
	if w := ask("127.0.0.1:4000", "127.0.0.1:9644"); w.Code != 200 {
		t.Errorf("the same machine: %d", w.Code)
	}
	for _, ends := range [][2]string{{"192.0.2.7:4000", "192.0.2.1:9644"}, {"192.0.2.1:4000", "192.0.2.1:9644"}, {"192.0.2.7:4000", "127.0.0.1:9644"}} {
		if w := ask(ends[0], ends[1]); w.Code != http.StatusForbidden || !strings.Contains(w.Body.String(), "https") ||
			w.Header().Get("WWW-Authenticate") != "" {
			t.Errorf("%s: %d %s", ends, w.Code, w.Body)
		}
	}
}

// placed is a connection between two addresses, over which nothing is sent.
type placed struct {
	net.Conn
	remote, local net.Addr
}

func (p *placed) RemoteAddr() net.Addr { return p.remote }
func (p *placed) LocalAddr() net.Addr  { return p.local }

// slow counts the passwords that are checked at a time.
type slow struct {
	people
	now, most atomic.Int32
}

func (s *slow) ByPassword(ctx context.Context, user, password string) (*auth.Account, error) {
	if n := s.now.Add(1); n > s.most.Load() {
		s.most.Store(n)
	}
	defer s.now.Add(-1)
	runtime.Gosched()
	return s.people.ByPassword(ctx, user, password)
}

func TestOnePasswordIsCheckedAtATime(t *testing.T) {
	var ids slow
	s := guarded(t, io.Discard, func(c *Config) { c.Identities = &ids })
	var all sync.WaitGroup
	for i := range 20 {
		all.Go(func() {
			want, password := 200, "root"
			if i%2 == 0 {
				want, password = 401, "guess"
			}
			if status, body, _ := (visitor{nil, "root", password}).get(t, s, "/debug/pprof/"); status != want {
				t.Errorf("%s: %d %s", password, status, body)
			}
		})
	}
	all.Wait()
	if ids.most.Load() != 1 {
		t.Errorf("%d passwords were checked at a time", ids.most.Load())
	}
}

// checkingFor needs longer to refuse users than strangers.
type checkingFor struct {
	people
	user time.Duration
}

func (c checkingFor) ByPassword(ctx context.Context, user, password string) (*auth.Account, error) {
	if user == "root" {
		took, cancel := context.WithTimeout(ctx, c.user)
		defer cancel()
		<-took.Done()
	}
	return c.people.ByPassword(ctx, user, password)
}

// The time of the answer does not reveal whether a user exists.
func TestWrongPasswordsAreRefusedAfterTheSameTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGuard(&Config{Identities: checkingFor{user: 7 * time.Millisecond}})
		for _, user := range []string{"root", "stranger"} {
			began := time.Now()
			if _, err := g.check(t.Context(), user, "wrong"); !errors.Is(err, auth.ErrCredentials) || time.Since(began) != refusalDelay {
				t.Errorf("%s is refused after %s: %v", user, time.Since(began), err)
			}
		}
	})
}
