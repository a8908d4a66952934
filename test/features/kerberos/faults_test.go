package kerberos

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/chronik-go/chronik/internal/auth/kerberos"
	"github.com/chronik-go/chronik/internal/auth/kerberos/kerberostest"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/harness"
)

// firstToken is a mechanism that only sends its first token.
type firstToken []byte

var errAccepted = errors.New("the token was accepted")

func (firstToken) Name() string { return "GSSAPI" }

func (f firstToken) Authenticate(context.Context, string) (sasl.Session, []byte, error) {
	return f, f, nil
}

func (firstToken) Challenge([]byte) (bool, []byte, error) { return false, nil, errAccepted }

// send expects a text in the node's response to a token.
func (r *rig) send(addr string, token []byte, text string) {
	r.t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.SASL(firstToken(token)), kgo.RequestRetries(0))
	harness.Check(r.t, err)
	defer client.Close()
	if err := client.Ping(harness.Context(r.t, bound)); err == nil || !strings.Contains(err.Error(), text) {
		r.t.Errorf("%v, want %q", err, text)
	}
}

func TestExpiredAndReplayedTickets(t *testing.T) {
	r := newRig(t)
	_, addr := r.startNode()

	_, token, err := kerberos.NewClient(kerberos.ClientConfig{Keytab: r.path("alice.keytab")}).Authenticate(t.Context(), addr)
	harness.Check(t, err)
	r.send(addr, token, errAccepted.Error())
	r.send(addr, token, "replay")

	// Clients do not send a ticket that has expired, so these are made with the KDC's key.
	ticket := kerberostest.NewTicket("alice", r.keyOf("kafka/localhost"))
	late := ticket.Authenticator(t)
	late.CTime = late.CTime.Add(-time.Hour)
	r.send(addr, kerberostest.FirstToken(t, ticket.Request(t, late)), "clock skew too great")
	ticket.EndTime = time.Now().UTC().Add(-time.Hour)
	r.send(addr, kerberostest.FirstToken(t, ticket.Request(t, ticket.Authenticator(t))), "the ticket has expired")

	r.must("kinit", "-l", "2s", "-k", "-t", "alice.keytab", "alice")
	poll.Until(t, bound, "the CLI asks for kinit", func() bool {
		out, _ := r.run("chronik", "whoami", "--kerberos", "-b", addr)
		return strings.Contains(out, "have expired: run kinit")
	})
}

func TestForeignTickets(t *testing.T) {
	r := newRig(t)
	_, addr := r.startNode(`--kafka-config=sasl.kerberos.principal.to.local.rules=RULE:[1:$1@$0](Bob@PARTNER\.TEST)s/@.*/-partner/L,DEFAULT`)
	whoami := "chronik whoami -b " + addr + " --kerberos-keytab "

	r.AddPrincipal("Bob@"+partner, "bob.keytab")
	r.expect(true, "User:bob-partner", whoami+"bob.keytab")

	// The trusted realm has an alice too.
	r.AddPrincipal("alice@"+partner, "namesake.keytab")
	r.expect(false, "gives the principal no user name", whoami+"namesake.keytab")
	r.kinit("alice@"+partner, "namesake.keytab")
	r.expect(false, "gives the principal no user name", kcat(addr)+"-L")

	r.expect(false, "the KDC does not know that service", whoami+"alice.keytab --kerberos-service kafak")
	r.AddPrincipal("host/localhost@"+home, "node.keytab")
	r.expect(false, "wrong service name", whoami+"alice.keytab --kerberos-service host")

	// This ticket is for another realm's node of the same name.
	r.AddPrincipal("kafka/localhost@"+partner, "other.keytab")
	t.Setenv("KRB5_CONFIG", r.WriteKrb5Conf("foreign.conf", partner))
	r.expect(false, "wrong service name", whoami+"bob.keytab")
}

func TestARotatedKey(t *testing.T) {
	r := newRig(t)
	_, addr := r.startNode()
	r.kinit("alice", "alice.keytab")
	r.expect(true, "1 brokers", kcat(addr)+"-L")

	r.Admin(home, "ktadd -k new.keytab kafka/localhost")
	if out, err := r.java(addr, "orders", aliceByKeytab, 0); err == nil || !strings.Contains(out, "export the keytab again") {
		t.Errorf("Java with the node's old keytab: %v\n%s", err, out)
	}

	r.Admin(home, "ktadd -norandkey -k node.keytab kafka/localhost")
	r.expect(true, "User:alice", "chronik whoami --kerberos-keytab alice.keytab -b "+addr)
	r.expect(true, "1 brokers", kcat(addr)+"-L") // It still has the ticket for the old key.

	harness.Check(t, os.Rename(r.path("new.keytab"), r.path("node.keytab")))
	r.expect(false, "a key that has been replaced", kcat(addr)+"-L")

	r.Admin(home, "cpw -randkey alice")
	r.expect(false, "the client's keytab does not match", "chronik whoami --kerberos-keytab alice.keytab -b "+addr)
}

func TestAStoppedKDC(t *testing.T) {
	r := newRig(t)
	r.kinit("alice", "alice.keytab")
	r.must("kvno", "kafka/localhost")
	r.KillKDC(home)

	_, addr := r.startNode()
	r.expect(true, "1 brokers", kcat(addr)+"-L")
	r.expect(true, "User:alice", "chronik whoami --kerberos -b "+addr)
	r.expect(false, "no Kerberos KDC can be reached", "chronik whoami --kerberos-keytab alice.keytab -b "+addr)

	r.StartKDC(home)
	r.expect(true, "User:alice", "chronik whoami --kerberos-keytab alice.keytab -b "+addr)
}
