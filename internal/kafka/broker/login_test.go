package broker

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// addUser gives a user a credential for both mechanisms.
func (f *fleet) addUser(name, password string) {
	f.t.Helper()
	var changes []auth.UserChange
	for _, m := range []auth.Mechanism{auth.SCRAM256, auth.SCRAM512} {
		c, err := auth.NewCredential(m, password, auth.MinIterations)
		if err != nil {
			f.t.Fatal(err)
		}
		changes = append(changes, auth.UserChange{User: name, Mechanism: m, Credential: c})
	}
	f.editImage(func(img *metadata.Image) { img.Users = img.Users.With([]byte("secret"), changes...) })
}

// set sets a broker config for the whole cluster.
func (f *fleet) set(name, value string) {
	f.editImage(func(img *metadata.Image) {
		all := map[string]string{name: value}
		for k, v := range img.BrokerConfigs[-1] {
			if k != name {
				all[k] = v
			}
		}
		img.BrokerConfigs = map[int32]map[string]string{-1: all}
	})
}

// saslClient returns franz-go's client, which finds no other listener than the one for SASL.
func (n *fleetNode) saslClient(t *testing.T, m sasl.Mechanism) *kgo.Client {
	t.Helper()
	addr := n.srv.Addr("sasl").(*net.TCPAddr)
	n.f.setNode(metadata.Node{ID: n.id, Endpoints: []metadata.Endpoint{{Listener: "sasl", Host: "127.0.0.1", Port: int32(addr.Port)}}})
	c, err := kgo.NewClient(kgo.SeedBrokers(addr.String()), kgo.SASL(m), kgo.RequestRetries(0))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func TestClientsLogInByEachMechanism(t *testing.T) {
	f := newFleet(t, 1)
	n := f.nodes[1]
	f.addUser("alice", "wonder land")
	f.topic("t", 1)
	f.set(config.SASLMechanisms, "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512")
	for name, m := range map[string]func(user, password string) sasl.Mechanism{
		auth.Plain:       func(u, p string) sasl.Mechanism { return plain.Auth{User: u, Pass: p}.AsMechanism() },
		auth.SCRAMSHA256: func(u, p string) sasl.Mechanism { return scram.Auth{User: u, Pass: p}.AsSha256Mechanism() },
		auth.SCRAMSHA512: func(u, p string) sasl.Mechanism { return scram.Auth{User: u, Pass: p}.AsSha512Mechanism() },
	} {
		c := n.saslClient(t, m("alice", "wonder land"))
		if err := c.ProduceSync(bounded(t), &kgo.Record{Topic: "t", Value: []byte("x")}).FirstErr(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		for _, who := range [][2]string{{"alice", "wrong"}, {"bob", "wonder land"}} {
			if err := n.saslClient(t, m(who[0], who[1])).Ping(bounded(t)); !errors.Is(err, kerr.SaslAuthenticationFailed) {
				t.Errorf("%s, %s: %v", name, who, err)
			}
		}
	}
}

func TestPlainNeedsTLSUnlessItIsConfigured(t *testing.T) {
	f := newFleet(t, 1)
	b := f.nodes[1].b
	if got := b.guard.Mechanisms(config.SASLPlaintext); slices.Contains(got, auth.Plain) || len(got) != 2 {
		t.Errorf("without TLS: %v", got)
	}
	if got := b.guard.Mechanisms(config.SASLSSL); !slices.Contains(got, auth.Plain) {
		t.Errorf("with TLS: %v", got)
	}
	f.set(config.SASLMechanisms, "PLAIN")
	if got := b.guard.Mechanisms(config.SASLPlaintext); !slices.Equal(got, []string{auth.Plain}) {
		t.Errorf("configured: %v", got)
	}
}

// handshake names a mechanism, in the version that has bare tokens or in the other.
func (c *client) handshake(version int16, mechanism string) *kmsg.SASLHandshakeResponse {
	c.t.Helper()
	req := kmsg.NewPtrSASLHandshakeRequest()
	req.Mechanism = mechanism
	return ask[*kmsg.SASLHandshakeResponse](c, version, req)
}

func (c *client) token(version int16, token string) *kmsg.SASLAuthenticateResponse {
	c.t.Helper()
	req := kmsg.NewPtrSASLAuthenticateRequest()
	req.SASLAuthBytes = []byte(token)
	return ask[*kmsg.SASLAuthenticateResponse](c, version, req)
}

func TestOldClientsSendBareTokens(t *testing.T) {
	f := newFleet(t, 1)
	f.addUser("alice", "x")
	f.set(config.SASLMechanisms, "PLAIN")
	c := f.nodes[1].dial(t, "sasl")
	if resp := c.handshake(0, "PLAIN"); resp.ErrorCode != 0 {
		t.Fatalf("%+v", resp)
	}
	bare := func(c *client, token string) {
		if _, err := c.nc.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(token))), token...)); err != nil {
			t.Fatal(err)
		}
	}
	bare(c, "\x00alice\x00x")
	answer := make([]byte, 4)
	if _, err := c.nc.Read(answer); err != nil || binary.BigEndian.Uint32(answer) != 0 {
		t.Fatalf("%x, %v", answer, err)
	}
	if resp := ask[*kmsg.MetadataResponse](c, 12, kmsg.NewPtrMetadataRequest()); resp.ClusterID == nil {
		t.Errorf("after logging in: %+v", resp)
	}
	c = f.nodes[1].dial(t, "sasl")
	c.handshake(0, "PLAIN")
	bare(c, "\x00al")
	c.closed()
}

func TestOnlyALoginPassesBeforeTheLogin(t *testing.T) {
	f := newFleet(t, 1)
	f.addUser("alice", "x")
	n := f.nodes[1]
	c := n.dial(t, "sasl")
	if resp := ask[*kmsg.ApiVersionsResponse](c, 0, kmsg.NewPtrApiVersionsRequest()); len(resp.ApiKeys) < 40 {
		t.Errorf("only %d APIs are named before the login", len(resp.ApiKeys))
	}
	c.send(12, kmsg.NewPtrMetadataRequest())
	c.closed()

	c = n.dial(t, "sasl")
	if resp := c.handshake(1, "GSSAPI"); resp.ErrorCode != kerr.UnsupportedSaslMechanism.Code ||
		!slices.Equal(resp.SupportedMechanisms, []string{auth.SCRAMSHA256, auth.SCRAMSHA512}) {
		t.Errorf("%+v", resp)
	}
	c.closed()

	c = n.dial(t, "sasl")
	c.handshake(1, auth.SCRAMSHA256)
	if resp := ask[*kmsg.ApiVersionsResponse](c, 3, kmsg.NewPtrApiVersionsRequest()); resp.ErrorCode != kerr.IllegalSaslState.Code {
		t.Errorf("ApiVersions after the handshake: %+v", resp)
	}
	c.closed()

	c = n.dial(t, "sasl")
	c.handshake(1, auth.SCRAMSHA256)
	if resp := c.handshake(1, auth.SCRAMSHA256); resp.ErrorCode != kerr.IllegalSaslState.Code {
		t.Errorf("a second handshake: %+v", resp)
	}
	c.closed()

	c = n.dial(t, "sasl")
	for range maxLoginFrames {
		ask[*kmsg.ApiVersionsResponse](c, 0, kmsg.NewPtrApiVersionsRequest())
	}
	c.send(3, kmsg.NewPtrApiVersionsRequest())
	c.closed()

	c = n.dial(t, "sasl")
	if _, err := c.nc.Write([]byte{0x01, 0, 0, 0, 0}); err != nil { // claims 16 MiB
		t.Fatal(err)
	}
	c.closed()
}

func TestWithoutSASLThereIsNothingToLogInTo(t *testing.T) {
	f := newFleet(t, 1)
	c := f.nodes[1].dial(t)
	if resp := c.handshake(1, auth.SCRAMSHA256); resp.ErrorCode != kerr.IllegalSaslState.Code {
		t.Errorf("%+v", resp)
	}
	if resp := c.token(2, "x"); resp.ErrorCode != kerr.IllegalSaslState.Code {
		t.Errorf("%+v", resp)
	}
}

// loginPlain logs in with a correct password.
func (c *client) loginPlain(user, password string) *kmsg.SASLAuthenticateResponse {
	c.t.Helper()
	if resp := c.handshake(1, auth.Plain); resp.ErrorCode != 0 {
		c.t.Fatalf("%+v", resp)
	}
	return c.token(1, "\x00"+user+"\x00"+password)
}

func TestClientsLogInAgainBeforeTheirTimeIsOver(t *testing.T) {
	now := clock.NewSim(time.Unix(1_700_000_000, 0))
	f := newFleet(t, 1, func(_ int32, c *Config) { c.Clock = now })
	f.addUser("alice", "x")
	f.addUser("bob", "x")
	f.set(config.SASLMechanisms, "PLAIN")
	f.set(config.MaxReauthenticated, "60000")
	c := f.nodes[1].dial(t, "sasl")
	if resp := c.loginPlain("alice", "x"); resp.ErrorCode != 0 || resp.SessionLifetimeMillis != 60_000 {
		t.Fatalf("%+v", resp)
	}
	if resp := c.handshake(1, auth.Plain); resp.ErrorCode != kerr.IllegalSaslState.Code {
		t.Errorf("again at once: %+v", resp)
	}
	now.Advance(50 * time.Second)
	if resp := c.loginPlain("alice", "x"); resp.ErrorCode != 0 || resp.SessionLifetimeMillis != 60_000 {
		t.Fatalf("again: %+v", resp)
	}
	now.Advance(50 * time.Second)
	if resp := ask[*kmsg.MetadataResponse](c, 12, kmsg.NewPtrMetadataRequest()); resp.ClusterID == nil {
		t.Errorf("%+v", resp)
	}
	now.Advance(20 * time.Second)
	c.send(12, kmsg.NewPtrMetadataRequest())
	c.closed()

	c = f.nodes[1].dial(t, "sasl")
	c.loginPlain("alice", "x")
	now.Advance(70 * time.Second) // late, but only a login is asked for
	if resp := c.handshake(1, auth.Plain); resp.ErrorCode != 0 {
		t.Fatalf("%+v", resp)
	}
	answered := make(chan struct{})
	var passing sync.WaitGroup
	passing.Go(func() { // the refusal is delayed
		for {
			select {
			case <-answered:
				return
			default:
				now.Advance(100 * time.Millisecond)
				runtime.Gosched()
			}
		}
	})
	defer passing.Wait()
	defer close(answered)
	if resp := c.token(1, "\x00bob\x00x"); resp.ErrorCode != kerr.SaslAuthenticationFailed.Code || strings.Contains(*resp.ErrorMessage, "bob") {
		t.Errorf("as another user: %+v", resp)
	}
	c.send(12, kmsg.NewPtrMetadataRequest())
	c.closed()
}

func TestDeletedUsersLoseTheirConnections(t *testing.T) {
	f := newFleet(t, 1)
	f.addUser("alice", "x")
	f.addUser("bob", "x")
	f.set(config.SASLMechanisms, "PLAIN")
	alice, bob := f.nodes[1].dial(t, "sasl"), f.nodes[1].dial(t, "sasl")
	alice.loginPlain("alice", "x")
	bob.loginPlain("bob", "x")
	f.editImage(func(img *metadata.Image) {
		img.Users = img.Users.With(nil, auth.UserChange{User: "alice", Mechanism: auth.SCRAM256}, auth.UserChange{User: "alice", Mechanism: auth.SCRAM512})
	})
	ask[*kmsg.MetadataResponse](bob, 12, kmsg.NewPtrMetadataRequest())
	alice.send(12, kmsg.NewPtrMetadataRequest())
	alice.closed()
}

// A connection belongs to the user that it has logged in as. It outlives that user's password, and
// does not pass to a later user with the same name.
func TestAUserThatIsCreatedAgainHasNoOldConnections(t *testing.T) {
	f, login := governed(t, 1, "alice")
	old := login("alice")
	f.addUser("alice", "changed")
	ask[*kmsg.MetadataResponse](old, 12, kmsg.NewPtrMetadataRequest())
	f.editImage(func(img *metadata.Image) {
		img.Users = img.Users.With(nil, auth.UserChange{User: "alice", Mechanism: auth.SCRAM256}, auth.UserChange{User: "alice", Mechanism: auth.SCRAM512})
	})
	f.addUser("alice", "x")
	ask[*kmsg.MetadataResponse](login("alice"), 12, kmsg.NewPtrMetadataRequest())
	old.send(12, kmsg.NewPtrMetadataRequest())
	old.closed()
}

// FuzzLogin sends frames to a node that knows a user, and must not be let in.
func FuzzLogin(f *testing.F) {
	handshake := kmsg.NewPtrSASLHandshakeRequest()
	handshake.Mechanism = auth.SCRAMSHA256
	token := kmsg.NewPtrSASLAuthenticateRequest()
	token.SASLAuthBytes = []byte("n,,n=alice,r=abc")
	frame := func(v int16, r kmsg.Request) []byte {
		r.SetVersion(v)
		return kmsg.NewRequestFormatter().AppendRequest(nil, r, 7)[4:]
	}
	for v := int16(0); v <= 1; v++ {
		f.Add(frame(v, handshake), frame(2, token), []byte("c=biws,r=abc,p=AAAA"))
	}
	f.Add(frame(3, kmsg.NewPtrApiVersionsRequest()), frame(1, handshake), frame(0, token))
	handshake.Mechanism, token.SASLAuthBytes = auth.OAuthBearer, []byte("n,,\x01auth=Bearer a.b.c\x01\x01")
	f.Add(frame(1, handshake), frame(2, token), frame(2, token))
	fl := newDryFleet(f, 1, stoppedClock, func(_ int32, c *Config) {
		c.Tokens = func(context.Context, string, time.Time) (*auth.Token, error) {
			return nil, errors.New("refused")
		}
	})
	fl.addUser("alice", "x")
	fl.set(config.SASLMechanisms, "PLAIN,SCRAM-SHA-256,OAUTHBEARER")
	f.Fuzz(func(t *testing.T, first, second, third []byte) {
		take, _, _, closed := fl.nodes[1].b.Connect(auth.Connection{Listener: "sasl", Protocol: config.SASLPlaintext})
		defer closed()
		ctx, cancel := context.WithCancel(context.Background())
		cancel() // ends the delay of refusals
		for _, b := range [][]byte{first, second, third} {
			answer, in, err := take(ctx, b)
			if in {
				t.Fatalf("%q, %q and %q let a stranger in", first, second, third)
			}
			if err != nil {
				return
			}
			if answer == nil {
				t.Fatalf("no answer and no error to %q", b)
			}
		}
	})
}
