package node

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/config"
)

// readAdmin asks the admin address of a node, and returns the status.
func (n *testNode) readAdmin(path, user, password string, secure *tls.Config) int {
	n.t.Helper()
	scheme := "http://"
	if secure != nil {
		scheme = "https://"
	}
	_, port, err := net.SplitHostPort(n.AdminAddr())
	if err != nil {
		n.t.Fatal(err)
	}
	req, err := http.NewRequestWithContext(testContext(n.t), http.MethodGet, scheme+net.JoinHostPort("127.0.0.1", port)+path, nil)
	if err != nil {
		n.t.Fatal(err)
	}
	if user != "" {
		req.SetBasicAuth(user, password)
	}
	res, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: secure}}).Do(req)
	if err != nil {
		n.t.Fatal(err)
	}
	defer res.Body.Close()
	_, _ = io.Copy(io.Discard, res.Body)
	return res.StatusCode
}

// Where others reach the admin address, profiles are for super users, who prove that by their
// certificate or by their password.
func TestAdminAddressKnowsTheUsers(t *testing.T) {
	ca := certstest.New(t, "ca")
	admins := filepath.Join(t.TempDir(), "admins")
	if err := os.WriteFile(admins, []byte("root:correct horse\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n := newTestNode(t, 1, func(c *config.Node) {
		c.CertsDir, c.KafkaAddr, c.AdminAddr, c.BootstrapUserFile = ca.Dir(1), "sasl_ssl://127.0.0.1:0", "0.0.0.0:0", admins
		c.Kafka = map[string]string{config.SuperUsers: "User:CN=ops"}
	})
	n.start()
	with := func(name string) *tls.Config { return ca.ClientConfig(name, time.Hour) }
	for _, c := range []struct {
		who, user, password string
		secure              *tls.Config
		metrics, profiles   int
	}{
		{"nobody", "", "", with(""), 401, 401},
		{"alice", "", "", with("alice"), 200, 403},
		{"ops, whom the node was started with", "", "", with("ops"), 200, 200},
		{"root", "root", "correct horse", with(""), 200, 200},
		{"root with a wrong password", "root", "horse", with(""), 401, 401},
	} {
		if health, metrics, profiles := n.readAdmin("/readyz", "", "", nil),
			n.readAdmin("/metrics", c.user, c.password, c.secure),
			n.readAdmin("/debug/pprof/heap", c.user, c.password, c.secure); health != 200 || metrics != c.metrics || profiles != c.profiles {
			t.Errorf("%s: health %d, metrics %d, profiles %d", c.who, health, metrics, profiles)
		}
	}
}

// Everything that the admin address served before there were certificates and users is served as
// before.
func TestLocalAdminAddressIsOpen(t *testing.T) {
	n := newTestNode(t, 1)
	n.start()
	for _, path := range []string{"/healthz", "/readyz", "/metrics", "/debug/pprof/", "/debug/pprof/heap"} {
		if status := n.readAdmin(path, "", "", nil); status != 200 {
			t.Errorf("%s: %d", path, status)
		}
	}
}

func TestNodeTakesTokensOfItsProvider(t *testing.T) {
	ca, p := certstest.New(t, "ca"), tokenstest.New(t)
	n := newTestNode(t, 1, func(c *config.Node) {
		c.CertsDir, c.KafkaAddr = ca.Dir(1), "sasl_ssl://127.0.0.1:0"
		c.Kafka = map[string]string{config.OAuthKeys: p.File(), config.OAuthIssuer: tokenstest.Issuer, config.OAuthAudience: tokenstest.Audience}
	})
	n.start()
	login := func(token string) *kgo.Client {
		return client(t, []*testNode{n}, kgo.DialTLSConfig(ca.ClientConfig("", 0)), kgo.SASL(oauth.Auth{Token: token}.AsMechanism()), kgo.RequestRetries(0))
	}
	c := login(p.Token(tokenstest.Claims("billing", time.Now(), time.Hour)))
	createTopics(t, c, 1, 1, "text")
	produce(t, c, "text", 0, "hello")
	if err := login("guess").Ping(testContext(t)); err == nil {
		t.Error("a guess is let in")
	}
	if want := `msg="a login was refused" principal="" host=127.0.0.1 operation=Login resource=Listener name=SASL_SSL ` +
		`reason="OAUTHBEARER: the token is refused`; !strings.Contains(n.log.String(), want) {
		t.Errorf("the log lacks %s", want)
	}
}

func TestNodeNeedsTheKeysInItsFile(t *testing.T) {
	n := newTestNode(t, 1, func(c *config.Node) {
		c.Kafka = map[string]string{config.OAuthKeys: "file:///no/such/file", config.OAuthIssuer: "i", config.OAuthAudience: "a"}
	})
	wantError(t, n.open(), "sasl.oauthbearer.jwks.endpoint.url: file:///no/such/file: open /no/such/file")
}
