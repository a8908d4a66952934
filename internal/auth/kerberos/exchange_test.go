package kerberos

import (
	"bytes"
	"encoding/binary"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/iana/etypeID"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/flags"
	"github.com/oiweiwei/gokrb5.fork/v9/types"

	"github.com/chronik-go/chronik/internal/auth/kerberos/kerberostest"
)

const broker = "kafka/h1.example.test"

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("the error is %v, want one with %q", err, text)
	}
}

func acceptorConfig(t testing.TB, keys ...kerberostest.Key) AcceptorConfig {
	return AcceptorConfig{
		Keytab: kerberostest.File(t, kerberostest.Keytab(t, keys...)), Service: "kafka", Rules: Rules{{isDefault: true}},
		Logger: slog.New(slog.DiscardHandler),
	}
}

func newAcceptor(t testing.TB, keys ...kerberostest.Key) *Acceptor {
	t.Helper()
	a, err := NewAcceptor(acceptorConfig(t, keys...))
	must(t, err)
	return a
}

// present runs an exchange without mutual authentication, as Java does.
func present(a *Acceptor, first, last []byte) (user string, err error) {
	e := a.NewExchange()
	if _, _, err := e.Step(first, time.Now()); err != nil {
		return "", err
	}
	_, user, err = e.Step(last, time.Now())
	return user, err
}

func firstToken(t testing.TB, k *kerberostest.Ticket) []byte {
	return kerberostest.FirstToken(t, k.Request(t, k.Authenticator(t)))
}

func presentTicket(t *testing.T, a *Acceptor, k *kerberostest.Ticket) (user string, err error) {
	return present(a, firstToken(t, k), kerberostest.LastToken(t, k.Key, ""))
}

func TestThePrincipalComesFromTheTicket(t *testing.T) {
	key := kerberostest.NewKey(broker)
	a := newAcceptor(t, key)
	for _, c := range []struct{ ticket, authenticator, user string }{
		{"admin@EXAMPLE.TEST", "admin@EXAMPLE.TEST", "admin"},
		{"ADMIN@EXAMPLE.TEST", "admin@EXAMPLE.TEST", "ADMIN"},
		{"mallory@EXAMPLE.TEST", "admin@EXAMPLE.TEST", ""},
		{"admin@PARTNER.TEST", "admin@EXAMPLE.TEST", ""},
		{"admin@example.test", "admin@EXAMPLE.TEST", ""},
		{"admin@EXAMPLE.TEST", "admin", ""},
	} {
		ticket := kerberostest.NewTicket(c.ticket, key)
		authenticator := ticket.Authenticator(t)
		authenticator.CName, authenticator.CRealm = types.ParseSPNString(c.authenticator)
		request := ticket.Request(t, authenticator)

		// The library also reads a ticket's decrypted part from the wire.
		request.Ticket.DecryptedEncPart = kerberostest.NewTicket("root", key).EncTicketPart

		user, err := present(a, kerberostest.FirstToken(t, request), kerberostest.LastToken(t, ticket.Key, "root"))
		if user != c.user || (err == nil) != (c.user != "") {
			t.Errorf("%+v: %q, %v", c, user, err)
		}
	}
}

func TestTicketsAreChecked(t *testing.T) {
	type ticket = *kerberostest.Ticket
	type authenticator = *types.Authenticator
	key := kerberostest.NewKey(broker)
	key.Version = 3
	rc4 := kerberostest.Key{EncryptionKey: kerberostest.RandomKey(etypeID.RC4_HMAC), Owner: broker, Version: 3}
	host := kerberostest.NewKey("host/h1.example.test")
	endpoint := kerberostest.NewKey("kafka/endpoint.example.test")
	a := newAcceptor(t, key, rc4, host, endpoint)
	otherKey := func(version int) func(ticket, authenticator) {
		return func(k ticket, _ authenticator) {
			k.Service = kerberostest.NewKey(broker)
			k.Service.Version = version
		}
	}
	skewed := func(by time.Duration) func(ticket, authenticator) {
		return func(_ ticket, a authenticator) { a.CTime = a.CTime.Add(by) }
	}

	for _, c := range []struct {
		name   string
		change func(ticket, authenticator)
		want   string // in the error, which must be nil if this is empty
	}{
		{"the single endpoint", func(k ticket, _ authenticator) { k.Service = endpoint }, ""},
		{"another spelling", func(k ticket, _ authenticator) { k.Service.Owner = "KAFKA/H1.example.test" }, ""},
		{"a wrong version number", func(k ticket, _ authenticator) { k.Service.Version = 9 }, ""},
		{"many groups", func(k ticket, _ authenticator) { k.AddGroups(t, 65535) }, ""},
		{"a little skew", skewed(3 * time.Minute), ""},
		{"a fast clock", skewed(time.Hour), string(clockSkew)},
		{"a slow clock", skewed(-6 * time.Minute), string(clockSkew)},
		{"not yet valid", func(k ticket, _ authenticator) { k.StartTime = k.EndTime }, string(clockSkew)},
		{"expired", func(k ticket, _ authenticator) { k.EndTime = k.AuthTime.Add(-6 * time.Minute) }, string(expired)},
		{"postdated", func(k ticket, _ authenticator) { types.SetFlag(&k.Flags, flags.Invalid) }, "postdated"},
		{"anonymous", func(k ticket, _ authenticator) { types.SetFlag(&k.Flags, anonymousFlag) }, "anonymous"},
		{"another service in the keytab", func(k ticket, _ authenticator) { k.Service = host }, string(wrongService)},
		{"another service under our name", func(k ticket, _ authenticator) {
			k.Service = host
			k.Service.Owner = "kafka/h2"
		}, string(wrongService)},
		{"a second name of the account", func(k ticket, _ authenticator) { k.Service.Owner = "kafka/balancer" }, ""},
		{"the account's own name", func(k ticket, _ authenticator) { k.Service.Owner = "svc-kafka" }, ""},
		{"another host", func(k ticket, _ authenticator) {
			k.Service = kerberostest.NewKey("kafka/h2")
		}, string(wrongService)},
		{"a newer key", otherKey(4), string(oldKeytab)},
		{"another key", otherKey(3), string(oldKeytab)},
		{"an older key", otherKey(2), string(oldTicket)},
		{"an RC4 ticket", func(k ticket, _ authenticator) { k.Service = rc4 }, string(notAES)},
		{"an RC4 session key", func(k ticket, _ authenticator) { k.Key = rc4.EncryptionKey }, string(notAES)},
		{"an RC4 subkey", func(_ ticket, a authenticator) { a.SubKey = rc4.EncryptionKey }, string(notAES)},
		{"a short subkey", func(_ ticket, a authenticator) { a.SubKey = types.EncryptionKey{KeyType: 18, KeyValue: []byte{1}} }, "key"},
		{"no flags", func(_ ticket, a authenticator) { a.Cksum = types.Checksum{} }, "GSS-API"},
		{"too large", func(k ticket, _ authenticator) { k.AddGroups(t, maxToken) }, "limit"},
	} {
		t.Run(c.name, func(t *testing.T) {
			k := kerberostest.NewTicket("alice", key)
			proof := k.Authenticator(t)
			c.change(k, &proof)

			user, err := present(a, kerberostest.FirstToken(t, k.Request(t, proof)), kerberostest.LastToken(t, k.Key, ""))
			if c.want != "" {
				wantError(t, err, c.want)
			} else if user != "alice" {
				t.Errorf("%q, %v", user, err)
			}
		})
	}
}

func TestTheLastTokenMayBeRotatedAndUseASubkey(t *testing.T) {
	key := kerberostest.NewKey(broker)
	a := newAcceptor(t, key)
	k := kerberostest.NewTicket("alice", key)
	subkey := kerberostest.RandomKey(etypeID.AES128_CTS_HMAC_SHA1_96)
	logIn := func(last []byte) error {
		proof := k.Authenticator(t)
		proof.SubKey = subkey
		_, err := present(a, kerberostest.FirstToken(t, k.Request(t, proof)), last)
		return err
	}

	for _, count := range []int{0, 12, 28, 1000} {
		token := kerberostest.LastToken(t, subkey, "alice")
		binary.BigEndian.PutUint16(token[6:], uint16(count))
		body := token[16:]
		cut := len(body) - count%len(body)
		if err := logIn(slices.Concat(token[:16], body[cut:], body[:cut])); err != nil {
			t.Errorf("rotated by %d: %v", count, err)
		}
	}
	wantError(t, logIn(kerberostest.LastToken(t, k.Key, "")), "wrong checksum")

	privacy, err := securityContext{key: subkey}.wrap([]byte{4, 1, 0, 0})
	must(t, err)
	wantError(t, logIn(privacy), "security layer")
}

func TestTheServersOwnTokenDoesNotFinishALogin(t *testing.T) {
	key := kerberostest.NewKey(broker)
	e := newAcceptor(t, key).NewExchange()
	k := kerberostest.NewTicket("alice", key)
	offer, _, err := e.Step(firstToken(t, k), time.Now())
	must(t, err)

	for _, token := range [][]byte{offer, kerberostest.LastToken(t, k.Key, "")} { // There is no second try either.
		if _, user, err := e.Step(token, time.Now()); user != "" || err == nil {
			t.Errorf("%q, %v", user, err)
		}
	}
}

func TestOnlyReplaysAreRejected(t *testing.T) {
	key := kerberostest.NewKey(broker)
	a := newAcceptor(t, key)
	k := kerberostest.NewTicket("alice", key)
	sameInstant := k.Authenticator(t)
	last := kerberostest.LastToken(t, k.Key, "")

	for range 3 {
		request := k.Request(t, sameInstant)
		_, err := present(a, kerberostest.FirstToken(t, request), last)
		must(t, err)

		request.Ticket.SName.NameString[0] = "KAFKA" // Nothing protects this field.
		_, err = present(a, kerberostest.FirstToken(t, request), last)
		wantError(t, err, string(replayed))
	}
}

// The hosts of an application share a principal, and their clocks may differ by up to maxSkew.
func TestAFullReplayCacheLocksNobodyOut(t *testing.T) {
	c := newReplayCache(4)
	now := time.Unix(1_700_000_000, 0)
	for i := range 20 {
		if !c.admit([]byte{byte(i)}, now.Add(4*time.Minute), now) {
			t.Fatalf("login %d is rejected", i)
		}
	}

	if len(c.seen) != 4 || c.admit([]byte{19}, now.Add(4*time.Minute), now) {
		t.Errorf("the cache has %d entries, or admits a recent replay", len(c.seen))
	}
	if !c.admit([]byte("a host whose clock is slow"), now.Add(-4*time.Minute), now) {
		t.Error("an innocent client is rejected")
	}

	later := now.Add(time.Hour)
	c.admit([]byte("later"), later, later)
	if len(c.seen) != 1 {
		t.Errorf("%d entries are left", len(c.seen))
	}
}

func TestTheKeytabIsReloaded(t *testing.T) {
	old := kerberostest.NewKey(broker)
	next := kerberostest.NewKey(broker)
	next.Version = 2
	var log bytes.Buffer
	cfg := acceptorConfig(t, old)
	cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
	a, err := NewAcceptor(cfg)
	must(t, err)

	both := kerberostest.Keytab(t, old, next)
	for i, c := range []struct {
		content   []byte
		old, next bool
	}{
		{kerberostest.Keytab(t, old), true, false},
		{both, true, true},
		{both[:len(both)-10], true, true},
		{kerberostest.Keytab(t, next), false, true},
	} {
		must(t, os.WriteFile(cfg.Keytab, c.content, 0o600))
		_, errOld := presentTicket(t, a, kerberostest.NewTicket("alice", old))
		_, errNext := presentTicket(t, a, kerberostest.NewTicket("alice", next))
		if (errOld == nil) != c.old || (errNext == nil) != c.next {
			t.Errorf("step %d: %v; %v", i, errOld, errNext)
		}
	}
	if got := log.String(); strings.Count(got, "can't be reloaded") != 1 || strings.Contains(got, `\x`) {
		t.Errorf("the log should warn once, and show no key: %s", got)
	}
}

func TestAnUnusableKeytabIsExplained(t *testing.T) {
	rc4 := kerberostest.Key{EncryptionKey: kerberostest.RandomKey(etypeID.RC4_HMAC), Owner: broker}
	for want, keys := range map[string][]kerberostest.Key{
		"has no AES key:":                {rc4},
		"only of host/h1@EXAMPLE.TEST":   {kerberostest.NewKey("host/h1")},
		"realm with --kerberos-realm":    {kerberostest.NewKey(broker), kerberostest.NewKey(broker + "@OTHER.TEST")},
		"not a keytab, or is incomplete": nil,
	} {
		_, err := NewAcceptor(acceptorConfig(t, keys...))
		wantError(t, err, want)
	}
}

// FuzzExchange calls step, so that a panic is not hidden by Step.
func FuzzExchange(f *testing.F) {
	key := kerberostest.NewKey(broker)
	a := newAcceptor(f, key)
	k := kerberostest.NewTicket("alice", key)
	last := kerberostest.LastToken(f, k.Key, "")
	f.Add(firstToken(f, k), last[:17])
	f.Add([]byte{0x60, 0}, []byte{})
	for length := range minCiphertext + 1 {
		request := k.Request(f, k.Authenticator(f))
		request.EncryptedAuthenticator.Cipher = make([]byte, length)
		f.Add(kerberostest.FirstToken(f, request), last)
		request.Ticket.EncPart.Cipher = make([]byte, length)
		f.Add(kerberostest.FirstToken(f, request), last)
	}

	f.Fuzz(func(t *testing.T, first, last []byte) {
		e := a.NewExchange()
		if _, user, _ := e.step(first, time.Now()); user != "" {
			t.Errorf("%q is in after one token", user)
		}
		if name := e.Principal(); name != "" && name != "alice@EXAMPLE.TEST" {
			t.Errorf("the principal is %q", name)
		}
		_ = securityContext{key: k.Key, flags: sentByAcceptor}.checkLayers(last)
	})
}
