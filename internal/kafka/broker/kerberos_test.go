package broker

import (
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/kerberos"
	"github.com/chronik-go/chronik/internal/auth/kerberos/kerberostest"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/config"
)

// withKeytab makes a node accept the tickets for a key.
func withKeytab(t *testing.T, key kerberostest.Key) func(int32, *Config) {
	t.Helper()
	rules, _ := kerberos.ParseRules([]string{"DEFAULT"})
	acceptor, err := kerberos.NewAcceptor(kerberos.AcceptorConfig{
		Keytab: kerberostest.File(t, kerberostest.Keytab(t, key)), Service: "kafka", Rules: rules, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	return func(_ int32, c *Config) { c.Kerberos = acceptor }
}

// ticketTokens returns the two tokens of a client that does not ask for mutual authentication.
func ticketTokens(t *testing.T, k *kerberostest.Ticket) (first, last string) {
	request := k.Request(t, k.Authenticator(t))
	return string(kerberostest.FirstToken(t, request)), string(kerberostest.LastToken(t, k.Key, ""))
}

func TestKerberosClientsGetThePermissionsOfTheirUser(t *testing.T) {
	key := kerberostest.NewKey("kafka/127.0.0.1")
	var log lockedBuffer
	f := newFleet(t, 1, withKeytab(t, key), func(_ int32, c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	f.topic("t", 1)
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	f.allow("billing", auth.Write, auth.Topic, "t")
	produce := func(principal string) error {
		ticket := kerberostest.NewTicket(principal, key)
		ticket.AddGroups(t, 65535)
		cache := kerberostest.File(t, kerberostest.Cache(t, ticket))
		c := f.nodes[1].saslClient(t, kerberos.NewClient(kerberos.ClientConfig{Cache: cache, Krb5Conf: kerberostest.Krb5Conf(t)}))
		if err := c.Ping(bounded(t)); err != nil {
			return err
		}
		return c.ProduceSync(bounded(t), &kgo.Record{Topic: "t", Value: []byte("x")}).FirstErr()
	}

	if err := produce("billing/app1"); err != nil {
		t.Error(err)
	}
	if err := produce("mallory"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("a user without permission: %v", err)
	}

	err := produce("billing@PARTNER.TEST")
	if !errors.Is(err, kerr.SaslAuthenticationFailed) || !strings.Contains(err.Error(), config.KerberosRules) {
		t.Errorf("another realm: %v", err)
	}
	if got := log.String(); !strings.Contains(got, "billing@PARTNER.TEST") || !strings.Contains(got, "the default realm is EXAMPLE.TEST") {
		t.Errorf("the log lacks the details: %s", got)
	}
}

func TestKerberosClientsReauthenticate(t *testing.T) {
	key := kerberostest.NewKey("kafka/h1")
	now := clock.NewSim(time.Now())
	f := newFleet(t, 1, withKeytab(t, key), func(_ int32, c *Config) { c.Clock = now })
	f.set(config.MaxReauthenticated, "30000")
	c := f.nodes[1].dial(t, "sasl")
	logIn := func() *kmsg.SASLAuthenticateResponse {
		first, last := ticketTokens(t, kerberostest.NewTicket("billing", key))
		c.handshake(1, auth.GSSAPI)
		c.token(2, first)
		return c.token(2, last)
	}

	for range 3 {
		if resp := logIn(); resp.ErrorCode != 0 || resp.SessionLifetimeMillis != 30_000 {
			t.Fatalf("%+v", resp)
		}
		now.Advance(20 * time.Second)
		ask[*kmsg.MetadataResponse](c, 12, kmsg.NewPtrMetadataRequest())
	}

	now.Advance(time.Minute)
	c.send(12, kmsg.NewPtrMetadataRequest())
	c.closed()
}

func TestOldKerberosClientsSendBareTokens(t *testing.T) {
	key := kerberostest.NewKey("kafka/h1")
	f := newFleet(t, 1, withKeytab(t, key))
	send := func(c *client, token string) {
		if _, err := c.nc.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(token))), token...)); err != nil {
			t.Fatal(err)
		}
	}

	for _, shakesHands := range []bool{true, false} {
		c := f.nodes[1].dial(t, "sasl")
		if shakesHands {
			c.handshake(0, auth.GSSAPI)
		}
		first, last := ticketTokens(t, kerberostest.NewTicket("billing", key))
		send(c, first)
		if _, err := io.ReadFull(c.nc, make([]byte, 4+32)); err != nil { // This is the offer of security layers.
			t.Fatal(err)
		}

		send(c, last) // It gets no answer.
		if resp := ask[*kmsg.MetadataResponse](c, 12, kmsg.NewPtrMetadataRequest()); resp.ClusterID == nil {
			t.Errorf("after the login: %+v", resp)
		}
	}

	f.set(config.SASLMechanisms, auth.SCRAMSHA512)
	c := f.nodes[1].dial(t, "sasl")
	first, _ := ticketTokens(t, kerberostest.NewTicket("billing", key))
	send(c, first)
	c.closed()
}
