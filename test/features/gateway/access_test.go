package gateway

import (
	"encoding/base64"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/auth/tokens/tokenstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

func (s site) as(user, password string) site {
	return s.with("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user+":"+password)))
}

func (s site) user(name string) site {
	s.must(s.SetPassword(s.t.Context(), name, "secret-"+name))
	return s.as(name, "secret-"+name)
}

func (s site) allow(user string, op auth.Operation, kind auth.ResourceType, name string) {
	resource := auth.Resource{Type: kind, Name: name, Pattern: auth.Literal}
	s.must(s.CreateACLs(s.t.Context(), []auth.ACL{{Resource: resource, Principal: auth.User(user), Host: "*", Operation: op, Permission: auth.Allow}}))
}

func TestEveryRouteNeedsItsPermissions(t *testing.T) {
	ca, provider, log := certstest.New(t, "cluster"), tokenstest.New(t), filepath.Join(t.TempDir(), "audit.log")
	s := start(t, 1, func(c *config.Node) {
		c.CertsDir, c.HTTP.Access, c.AuditLog = ca.Dir(1), config.ForUsers, log
		c.KafkaAddr = "plaintext://" + c.KafkaAddr
		c.Kafka = map[string]string{
			config.SuperUsers: "User:CN=root;User:ANONYMOUS", config.AuthorizerMode: config.AuthorizerEnforce,
			config.OAuthKeys: provider.File(), config.OAuthIssuer: tokenstest.Issuer, config.OAuthAudience: tokenstest.Audience,
		}
	}).format("json")
	root := s
	root.urls = []string{strings.Replace(s.urls[0], "http", "https", 1)}
	root.http = &http.Client{Transport: &http.Transport{TLSClientConfig: ca.ClientConfig("root", time.Hour)}}
	locked := root.oneJob()
	// These share their connections, as behind a proxy.
	ann, bob := s.user("ann"), s.user("bob")
	app := s.with("Authorization", "Bearer "+provider.Token(tokenstest.Claims("app", time.Now(), time.Hour)))
	s.allow("app", auth.Write, auth.Topic, "t")
	s.allow("app", auth.Read, auth.Group, "g")
	s.allow("ann", auth.Read, auth.Topic, "t")
	for _, c := range s.spec.everyCall(locked) {
		s.want(c.line, c.body, 401)
		ann.want("GET /topics/t/records", "", 200)
		bob.want(c.line, c.body, 403, "40301")
		if strings.HasPrefix(c.line, "POST") {
			ann.want(c.line, c.body, 403)
		}
		if strings.HasPrefix(c.line, "POST /groups") || c.line == "GET /topics/t/records" {
			app.want(c.line, c.body, 403, "topic")
		}
	}
	s.as("ann", "wrong").want("GET /topics", "", 401)
	bob.want("GET /topics", "", 200, "[]")
	bob.want("GET /topics/none/records", "", 403)
	app.want("POST /topics/none/records", "x", 403)
	s.allow("ann", auth.Read, auth.Group, "g")
	ann.want("POST /groups/g/accept", receipts(locked), 200)

	next := ann.follow("/topics/t/records")
	s.must(s.SetPassword(t.Context(), "ann", "another-one"))
	app.want("POST /topics/t/records", "secret", 200, `"offset":1`)
	s.fails(next, "401")

	s.must(s.nodes[0].Close(t.Context()))
	logged, err := os.ReadFile(log)
	s.must(err)
	for _, line := range []string{`User:ann.*Write`, `User:bob.*Describe`, `User:app.*token`, `User:CN=root.*certificate`} {
		if !regexp.MustCompile("(?i)" + line).Match(logged) {
			t.Errorf("the audit log lacks %s:\n%s", line, logged)
		}
	}
}

func TestForeignPagesChangeNothing(t *testing.T) {
	s := start(t, 1).format("json")
	rebound := s.with("Host", "foreign.example")
	for _, c := range s.spec.everyCall(s.oneJob()) {
		if strings.HasPrefix(c.line, "GET") {
			rebound.with("User-Agent", "Mozilla/5.0").want(c.line, "", 421)
			continue
		}
		s.with("Origin", "http://foreign.example").want(c.line, c.body, 403, "cross-origin", "--http-cors-origins")
		s.with("Sec-Fetch-Site", "same-site").want(c.line, c.body, 403, "cross-origin")
		rebound.with("Origin", "http://foreign.example").want(c.line, c.body, 421)
	}
	s.want("GET /topics/new/records", "", 404) // Any page can make a browser send this.
	s.with("Host", "balancer.example").with("User-Agent", "Mozilla/5.0 PowerShell/7.4").want("POST /topics/t/records", "x", 200, `"offset":1`)
}

// All HTTP clients have one client id. One of them writes and reads a record that is worth 200 seconds of its quotas.
func TestABurstDoesNotLockOtherClientsOut(t *testing.T) {
	long.Test(t)
	s := start(t, 1).format("json").with("Connection", "close")
	s.want("POST /topics/t/records", "small", 200)
	_, err := s.Admin.AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: new("http")}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1000}, {Key: "consumer_byte_rate", Value: 1000}},
	}})
	s.must(err)

	large := strings.Repeat("x", 200_000)
	s.want("POST /topics/t/records", large, 200)
	s.gets("GET /topics/t/records?from=1&max=1", large)

	s.http = &http.Client{Timeout: time.Minute}
	s.want("POST /topics/t/records", "first", 200)
	s.want("POST /topics/t/records", "second", 200)
	s.gets("GET /topics/t/records?from=3&max=1&wait=30s", "second")
}

func TestEveryRouteWaitsForQuotas(t *testing.T) {
	s := start(t, 1).format("json")
	locked := s.oneJob()
	large := strings.Repeat("x", 200_000)
	s.want("POST /topics/t/records", large, 200)
	_, err := s.Admin.AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: new("http")}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1000}, {Key: "consumer_byte_rate", Value: 1000}},
	}})
	s.must(err)
	waits := func(s site, c call) {
		s.http = &http.Client{Transport: s.http.Transport, Timeout: 300 * time.Millisecond}
		if a := s.ask(c.line, c.body); a.status != 0 {
			t.Errorf("%s has not waited: %d %.100s", c.line, a.status, a.text)
		}
	}
	// Each route gets a connection, which then goes into debt.
	calls := s.spec.everyCall(locked)
	clients := slices.Repeat([]site{s}, len(calls))
	for i := range clients {
		clients[i].http = &http.Client{Transport: &http.Transport{MaxConnsPerHost: 1}}
		clients[i].want("POST /topics/t/records", "", 200)
	}
	var all sync.WaitGroup
	for i, c := range calls {
		clients[i].want("POST /topics/t/records", large, 200)
		all.Go(func() { waits(clients[i], c) })
	}
	s = s.with("Connection", "close") // A new connection does not escape either.
	s.gets("GET /topics/t/records?from=1&max=1", large)
	for _, line := range []string{"POST /topics/t/records", "GET /topics/t/records?from=start", "POST /groups/g/take?topic=t"} {
		all.Go(func() { waits(s, call{line: line}) })
	}
	all.Wait()
	began := time.Now()
	s.must(s.nodes[0].Close(t.Context()))
	if took := time.Since(began); took > 20*time.Second {
		t.Errorf("the waiting requests have held up the node's stop for %v", took)
	}
}
