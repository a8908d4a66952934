package node

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/freeport"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestARevocationEndsTheRequestsAndStreamsOfTheGateway(t *testing.T) {
	t.Parallel()
	ports, err := freeport.Ports(1)
	if err != nil {
		t.Fatal(err)
	}

	c := &mtlsCluster{t: t, ca: certstest.New(t, "ca")}
	n := newTestNode(t, 1, func(cfg *config.Node) {
		cfg.CertsDir = c.ca.Dir(1)
		cfg.HTTP.Addr = fmt.Sprint("127.0.0.1:", ports[0])
		cfg.Kafka = map[string]string{config.SuperUsers: "User:CN=root;User:CN=bob;User:CN=bobby", config.AuthorizerMode: config.AuthorizerEnforce}
	})
	n.start()
	root := c.as("root", n)
	createTopics(t, root, 1, 1, "t")

	get := func(as *tls.Config, accept string) *http.Response {
		req, _ := http.NewRequestWithContext(testContext(t), http.MethodGet, "https://"+n.cfg.HTTP.Addr+"/topics/t/records", nil)
		req.Header.Set("Accept", accept)
		resp, err := (&http.Transport{TLSClientConfig: as, DisableKeepAlives: true}).RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { resp.Body.Close() })
		return resp
	}
	bob, bystander := c.ca.ClientConfig("bob", time.Hour), c.ca.ClientConfig("bobby", time.Hour)
	stream := get(bob, "text/event-stream")

	c.revoke("bob", n)
	produce(t, root, "t", 0, "salary")
	if events, err := io.ReadAll(stream.Body); err != nil || stream.StatusCode != http.StatusOK || strings.Contains(string(events), "salary") {
		t.Errorf("the stream has the status %d, and ends with %v after %s", stream.StatusCode, err, events)
	}
	if got, other := get(bob, "*/*").StatusCode, get(bystander, "*/*").StatusCode; got/100 != 4 || other != http.StatusOK {
		t.Errorf("the revoked client gets the status %d, and another one %d", got, other)
	}
}

// All certificates end with their CA. Only open connections work then, so no leader may move.
func TestAnExpiredCANamesAllNodesAndAvoidsNone(t *testing.T) {
	t.Parallel()
	c := startMTLSCluster(t)
	brief, err := certs.NewAuthority("brief", 8*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	authority, err := certs.ReadAuthority(brief)
	if err != nil {
		t.Fatal(err)
	}

	// The nodes trust that CA first, and then get its certificates.
	for _, n := range c.nodes {
		c.ca.Renew(n.cfg.CertsDir, n.cfg.ID(), time.Hour, c.ca, &certstest.Authority{PEM: brief.Certificate})
		n.ReloadCertificates()
	}
	for _, n := range c.nodes {
		pair, err := authority.Node(n.cfg.ID(), []string{"127.0.0.1", "localhost"}, time.Hour)
		if err == nil {
			err = certs.Replace(n.cfg.CertsDir, "node", pair, nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		n.ReloadCertificates()
	}

	for _, n := range c.nodes {
		monitor := n.core.Load().expiry
		const listenerAndOtherPorts = 2
		poll.Until(t, time.Minute, "all nodes are named", func() bool { return len(monitor.Expired()) == listenerAndOtherPorts*len(c.nodes) })
		for _, e := range monitor.Expired() {
			if e.Avoided {
				t.Errorf("node %d avoids %+v", n.cfg.ID(), e)
			}
		}
	}
}
