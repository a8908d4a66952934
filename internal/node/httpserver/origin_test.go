package httpserver

import (
	"io"
	"net/http"
	"testing"
)

// askAt sends a request to the server's address with a Host and headers of its own.
func askAt(t *testing.T, s *Server, path, host string, header http.Header) (status int) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+s.Addr()+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Host, req.Header = host, header
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	if err := res.Body.Close(); err != nil {
		t.Fatal(err)
	}
	return res.StatusCode
}

// Programs on the node's machine may read profiles without a login. Requests that a proxy on this
// machine passes on can come from any machine. So can requests that a foreign web page has a
// browser on this machine make. A proxy that adds no header is known
// by the Host, which is the name or address that its clients ask for.
func TestOnlyProgramsOfTheMachineAreLocal(t *testing.T) {
	s := guarded(t, io.Discard, func(c *Config) {
		c.Metrics, c.Profiles, c.Hosts = UsersOrLocal, AdminsOrLocal, []string{"h1.example.com"}
	})
	for _, host := range []string{"localhost", "LOCALHOST:9644", "localhost.", "127.0.0.1:9644", "[::1]:9644", "[::1]", "127.0.1.1"} {
		if status := askAt(t, s, "/debug/pprof/", host, nil); status != http.StatusOK {
			t.Errorf("at %s: %d", host, status)
		}
	}
	for _, host := range []string{"h1.example.com", "H1.Example.com:80", "192.0.2.7", "evil.example.com",
		"localhost.example.com:9644", "127.0.0.1.example.com", "h1.example.com.evil.com"} {
		if status := askAt(t, s, "/debug/pprof/", host, nil); status != http.StatusUnauthorized {
			t.Errorf("at %s: %d", host, status)
		}
	}
	if status := askAt(t, s, "/metrics", "localhost", nil); status != http.StatusOK {
		t.Errorf("metrics: %d", status)
	}
	for _, header := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Proto", "X-Real-IP", "Via"} {
		h := http.Header{}
		h.Set(header, "")
		if status := askAt(t, s, "/debug/pprof/", "localhost", h); status != http.StatusUnauthorized {
			t.Errorf("with %s: %d", header, status)
		}
		if status := askAt(t, s, "/metrics", "localhost", h); status != http.StatusUnauthorized {
			t.Errorf("metrics with %s: %d", header, status)
		}
		h.Set("Authorization", "Basic cm9vdDpyb290") // root:root
		if status := askAt(t, s, "/debug/pprof/", "localhost", h); status != http.StatusOK {
			t.Errorf("an administrator's password with %s: %d", header, status)
		}
	}
}

// Metrics for everyone are for every program, under any name of the node. A browser under a foreign
// name may be reading for a foreign page, whose name was made to resolve to this node.
func TestForeignPagesReadNoMetrics(t *testing.T) {
	s := guarded(t, io.Discard, func(c *Config) { c.Metrics, c.Hosts = Everyone, []string{"h1"} })
	for _, browser := range []http.Header{{"Accept-Language": {"en"}, "User-Agent": {"page"}}, {"User-Agent": {"Mozilla/5.0 (X11; Linux x86_64)"}}} {
		for host, want := range map[string]int{"h1:9644": 200, "localhost:9644": 200, "192.0.2.7:9644": 200, "evil.example.com:9644": 421} {
			if status := askAt(t, s, "/metrics", host, browser); status != want {
				t.Errorf("a browser at %s: %d", host, status)
			}
			if status := askAt(t, s, "/healthz", host, browser); status != 200 {
				t.Errorf("a browser at %s asks for the node's health: %d", host, status)
			}
		}
	}
	if status := askAt(t, s, "/metrics", "balancer:9644", http.Header{"User-Agent": {"Prometheus/3.5.0"}}); status != 200 {
		t.Errorf("Prometheus: %d", status)
	}
}

// front is a console that says how it sees its visitors.
type front struct{}

func (front) ServeConsole(w http.ResponseWriter, r *http.Request, v *Visitor) {
	if user, password, ok := r.BasicAuth(); ok {
		_ = v.CheckPassword(r.Context(), user, password) // the test reads the log
	}
	if !v.Open || !v.Secure {
		w.WriteHeader(http.StatusUnauthorized)
	}
}

// By default the console is open on the node's machine. A proxy there that adds no header is known
// by the Host, which is the one that its clients ask for.
func TestTheConsoleIsClosedBehindASilentProxy(t *testing.T) {
	s := guarded(t, io.Discard, func(c *Config) {
		c.Console, c.ConsoleAccess, c.Hosts = front{}, AdminsOrLocal, []string{"h1.example.com"}
	})
	for host, want := range map[string]int{"localhost:9644": 200, "localhost.": 200, "127.0.0.1:8080": 200, "[::1]:9644": 200,
		"h1.example.com": 401, "192.0.2.7:9644": 401, "evil.example.com": 401} {
		if status := askAt(t, s, "/", host, nil); status != want {
			t.Errorf("at %s: %d", host, status)
		}
	}
}

// Logins to the console are in the log, like those on other listeners.
func TestLoginsToTheConsoleAreLogged(t *testing.T) {
	var log lockedBuffer
	s := guarded(t, &log, func(c *Config) { c.Console = front{} })
	for password, want := range map[string]string{"alice": "a client has logged in", "wrong": "a login was refused"} {
		visitor{user: "alice", password: password}.get(t, s, "/")
		if !log.has(want) {
			t.Errorf("with the password %s: no line %q in\n%s", password, want, log.String())
		}
	}
}

// greeter is a console that says who its visitors are.
type greeter struct{}

func (greeter) ServeConsole(w http.ResponseWriter, _ *http.Request, v *Visitor) {
	if v.Entered != nil {
		v.Entered()
	}
	_, _ = io.WriteString(w, v.Name())
}

// A proxy that logs people in passes on their tokens. A refused one is logged, and no browser asks
// for a password because of it.
func TestTheConsoleTakesTokens(t *testing.T) {
	var log lockedBuffer
	s := guarded(t, &log, func(c *Config) { c.Console, c.ConsoleAccess = greeter{}, Users })
	for token, want := range map[string]struct {
		status    int
		body, log string
	}{
		"Bearer alices":  {200, "alice", "a client has logged in"},
		"bearer alices":  {200, "alice", ""},
		"BEARER  alices": {200, "alice", ""},
		"Bearer wrong":   {401, "the token is refused\n", `"the token is refused: it is of no key"`},
		"Bearer ":        {200, "", ""},
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+s.Addr(), nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Authorization", token)
		res, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Do(req)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(res.Body)
		res.Body.Close()
		if err != nil || res.StatusCode != want.status || string(body) != want.body || res.Header.Get("WWW-Authenticate") != "" || !log.has(want.log) {
			t.Errorf("%q: %d %q %v %v\n%s", token, res.StatusCode, body, res.Header, err, log.String())
		}
	}
}
