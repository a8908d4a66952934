package console

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/config"
)

// A proxy's requests can look exactly like those of this test.
func TestLocalTrustCanBeEnded(t *testing.T) {
	for _, c := range []struct {
		trust   bool
		metrics string
		want    int
	}{{true, "", 200}, {false, "", 401}, {false, config.ForLocal, 401}} {
		s := serve(t, func(n *config.Node) { n.TrustLocal, n.MetricsAccess = &c.trust, c.metrics })
		for path, want := range map[string]int{"/topics": c.want, "/metrics": c.want, "/debug/pprof/": c.want, "/readyz": 200} {
			if status, _ := s.ask("GET", path, nil); status != want {
				t.Errorf("%+v: %s has the status %d", c, path, status)
			}
		}
		a, err := diagnose.RunAudit(t.Context(), s.Cluster)
		s.must(err)
		recommends := func(f diagnose.Finding) bool { return !f.Bad && strings.Contains(f.Do, "--trust-local=false") }
		if slices.ContainsFunc(a.Findings, recommends) != c.trust {
			t.Errorf("%+v: the audit finds %v", c, a.Findings)
		}
		s.must(s.SetPassword(t.Context(), "ann", "secret-ann"))
		if status, _ := s.ask("POST", "/login", url.Values{"user": {"ann"}, "password": {"secret-ann"}, "to": {"/topics"}}); status != http.StatusOK {
			t.Errorf("%+v: a login has the status %d", c, status)
		}
	}
}

func TestAClosedNodeServesNoMetricsThroughAProxy(t *testing.T) {
	dir := certstest.New(t, "ca").Dir(1)
	for _, c := range []struct {
		protocol, certs, access string
		want                    int
	}{{"ssl", dir, "", 401}, {"sasl_plaintext", "", "", 401}, {"ssl", dir, config.ForEveryone, 200}, {"plaintext", "", "", 200}} {
		s := serve(t, func(n *config.Node) {
			n.KafkaAddr, n.CertsDir, n.MetricsAccess = c.protocol+"://127.0.0.1:0", c.certs, c.access
		})
		direct, _ := s.ask("GET", "/metrics", nil)
		proxied, _ := s.ask("GET", "/metrics", nil, "X-Forwarded-For", "192.0.2.7")
		if direct != http.StatusOK || proxied != c.want {
			t.Errorf("%+v: status %d directly, and %d through a proxy", c, direct, proxied)
		}
	}
}
