package upgrade

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/chronik-go/chronik/internal/auth/kerberos/kerberostest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/test/support/harness"
)

// realm has the key of a cluster's service principal, and issues tickets without a KDC.
type realm struct {
	c     *cluster
	key   kerberostest.Key
	addrs []string // of each node's SASL listener
}

// addKerberos gives a cluster that is not started yet a keytab and SASL listeners. The flags leave GSSAPI out, so that
// only the config that enable stores lets a ticket in.
func (c *cluster) addKerberos() *realm {
	r := &realm{c: c, key: kerberostest.NewKey("kafka/127.0.0.1"), addrs: harness.AddrsForTest(c.t, len(c.Nodes))}
	keytab := kerberostest.File(c.t, kerberostest.Keytab(c.t, r.key))

	c.addFlags(func(n *harness.Node) []string {
		return []string{"--kafka-addr", "sasl_plaintext://" + r.addrs[n.ID-1], "--kerberos-keytab", keytab,
			"--kerberos-realm", kerberostest.Realm, "--kafka-config", "sasl.enabled.mechanisms=SCRAM-SHA-256"}
	})
	return r
}

// enable adds GSSAPI to the mechanisms of the running cluster, and waits until all nodes offer it.
func (r *realm) enable() {
	c := r.c
	c.t.Helper()
	c.chronik("", "config", "alter", "brokers", "--set", "sasl.enabled.mechanisms=SCRAM-SHA-256,GSSAPI", "--execute")

	for _, n := range c.Nodes {
		c.eventually(fmt.Sprintf("node %d offers GSSAPI", n.ID), func(context.Context) error { return r.authenticate(n, r.key) })
	}
}

// check checks that each node accepts a ticket for its key, and none for another key.
func (r *realm) check() {
	c := r.c
	c.t.Helper()

	for _, n := range c.Nodes {
		if err := r.authenticate(n, r.key); err != nil {
			c.t.Fatalf("%s: node %d does not accept a ticket: %v", c.versions(), n.ID, err)
		}
		if err := r.authenticate(n, kerberostest.NewKey(r.key.Owner)); !errors.Is(err, kerr.SaslAuthenticationFailed) {
			c.t.Fatalf("%s: node %d does not reject a ticket for another key: %v", c.versions(), n.ID, err)
		}
	}
}

// checkCommand checks that each node knows the command of a release as the owner of its ticket.
func (r *realm) checkCommand(b *build) {
	c := r.c
	c.t.Helper()
	cache := kerberostest.File(c.t, kerberostest.Cache(c.t, kerberostest.NewTicket("alice", r.key)))

	for _, n := range c.Nodes {
		cmd := c.Command(harness.Context(c.t, bound), b.chronik, "whoami", "--kerberos", "--brokers", r.addrs[n.ID-1])
		cmd.Env = append(cmd.Env, "KRB5CCNAME="+cache, "KRB5_CONFIG="+kerberostest.Krb5Conf(c.t))
		if who, err := harness.Output(cmd); err != nil || !strings.Contains(who, "User:alice") {
			c.t.Fatalf("%s: node %d does not accept a ticket from %s: %v\n%s", c.versions(), n.ID, b.name, err, who)
		}
	}
}

// authenticate connects to a node with a ticket for a key.
func (r *realm) authenticate(n *harness.Node, key kerberostest.Key) error {
	t := r.c.t
	client, err := kgo.NewClient(kgo.SeedBrokers(r.addrs[n.ID-1]), kgo.SASL(ticketHolder{r.c, key}))
	harness.Check(t, err)
	defer client.Close()

	return client.Ping(harness.Context(t, bound))
}

// ticketHolder is the mechanism GSSAPI for a client with the nodes' clock. On a stored directory that clock is in the
// past, and the node would reject the time of a real client.
type ticketHolder struct {
	c   *cluster
	key kerberostest.Key
}

func (ticketHolder) Name() string { return config.GSSAPI }

func (h ticketHolder) Authenticate(context.Context, string) (sasl.Session, []byte, error) {
	t := h.c.t
	now := h.c.clock.Now().UTC().Truncate(time.Second)

	ticket := kerberostest.NewTicket("alice", h.key)
	ticket.AuthTime = now
	ticket.StartTime = now
	ticket.EndTime = now.Add(time.Hour)

	authenticator := ticket.Authenticator(t)
	authenticator.CTime = now

	last := lastToken(kerberostest.LastToken(t, ticket.Key, ""))
	return last, kerberostest.FirstToken(t, ticket.Request(t, authenticator)), nil
}

// lastToken is a session that ends with the client's response to the first challenge.
type lastToken []byte

func (l lastToken) Challenge([]byte) (bool, []byte, error) { return true, l, nil }
