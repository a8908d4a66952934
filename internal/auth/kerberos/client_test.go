package kerberos

import (
	"context"
	"errors"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/auth/kerberos/kerberostest"
)

// logInAt runs a whole exchange between a client and an acceptor.
func logInAt(t *testing.T, c *Client, a *Acceptor) (user string, err error) {
	session, token, err := c.Authenticate(t.Context(), "H1.example.test.:9092")
	e := a.NewExchange()
	for err == nil {
		token, user, err = e.Step(token, time.Now())
		if user != "" || err != nil {
			break
		}
		_, token, err = session.Challenge(token)
	}
	return user, err
}

func TestAClientLogsInWithEachAESType(t *testing.T) {
	for _, kind := range aesTypes {
		key := kerberostest.Key{EncryptionKey: kerberostest.RandomKey(kind), Owner: broker}
		k := kerberostest.NewTicket("alice", key)
		k.Key = kerberostest.RandomKey(kind)
		c := NewClient(ClientConfig{Cache: "FILE:" + kerberostest.File(t, kerberostest.Cache(t, k)), Krb5Conf: kerberostest.Krb5Conf(t)})
		if user, err := logInAt(t, c, newAcceptor(t, key)); user != "alice" {
			t.Errorf("type %d: %q, %v", kind, user, err)
		}
	}
}

func TestAClientRejectsTheReplyToAnotherLogin(t *testing.T) {
	key := kerberostest.NewKey(broker)
	cache := kerberostest.File(t, kerberostest.Cache(t, kerberostest.NewTicket("alice", key)))
	c := NewClient(ClientConfig{Cache: cache, Krb5Conf: kerberostest.Krb5Conf(t)})
	_, token, err := c.Authenticate(t.Context(), "h1.example.test:9092")
	must(t, err)
	reply, _, err := newAcceptor(t, key).NewExchange().Step(token, time.Now())
	must(t, err)

	for _, token := range [][]byte{reply, reply[:20], nil} {
		session, _, err := c.Authenticate(t.Context(), "h1.example.test:9092")
		must(t, err)
		_, _, err = session.Challenge(token)
		wantError(t, err, "has not proved")
	}
}

func TestAClientRenewsItsTicketAndOutlastsAStoppedKDC(t *testing.T) {
	key := kerberostest.NewKey(broker)
	a := newAcceptor(t, key)
	keytab := kerberostest.File(t, kerberostest.Keytab(t, kerberostest.NewKey("alice")))
	c := NewClient(ClientConfig{Keytab: keytab, Krb5Conf: kerberostest.Krb5Conf(t)})

	now := time.Now()
	requests, down := 0, false
	c.now = func() time.Time { return now }
	c.fetch = func(context.Context, *identity, string, iter.Seq[string]) (credential, error) {
		requests++
		if down {
			return credential{}, ErrKDCUnreachable
		}
		k := kerberostest.NewTicket("alice", key)
		return credential{ticket: k.Sealed(t), key: k.Key, start: now, end: now.Add(time.Hour)}, nil
	}

	for _, step := range []struct {
		name             string
		after            time.Duration
		down, rotate, in bool
		requests         int
	}{
		{name: "the first login", in: true, requests: 1},
		{name: "a young ticket", after: 20 * time.Minute, in: true, requests: 1},
		{name: "an old ticket", after: 20 * time.Minute, in: true, requests: 2},
		{name: "the KDC is down", after: 40 * time.Minute, down: true, in: true, requests: 3},
		{name: "it is not asked again at once", after: time.Second, down: true, in: true, requests: 3},
		{name: "the ticket has expired", after: time.Hour, down: true, requests: 4},
		{name: "the KDC is back", after: time.Minute, in: true, requests: 5},
		{name: "the broker has a new key", after: time.Minute, rotate: true, requests: 5},
		{name: "the rejected ticket is replaced", after: time.Second, in: true, requests: 6},
	} {
		now = now.Add(step.after)
		down = step.down
		if step.rotate {
			key = kerberostest.NewKey(broker)
			a = newAcceptor(t, key)
		}

		_, err := logInAt(t, c, a)
		if (err == nil) != step.in || requests != step.requests || err != nil && down && !errors.Is(err, ErrKDCUnreachable) {
			t.Errorf("%s: %v after %d requests", step.name, err, requests)
		}
	}
}

func TestAClientFollowsItsCredentialCache(t *testing.T) {
	key := kerberostest.NewKey(broker)
	a := newAcceptor(t, key)
	stale := kerberostest.NewTicket("alice", key)
	stale.EndTime = stale.AuthTime.Add(-time.Hour)
	path := kerberostest.File(t, kerberostest.Cache(t, stale))
	t.Setenv("KRB5CCNAME", path)
	c := NewClient(ClientConfig{Krb5Conf: kerberostest.Krb5Conf(t)})
	_, err := logInAt(t, c, a)
	wantError(t, err, "have expired: run kinit")

	for _, name := range []string{"alice", "bob"} {
		must(t, os.WriteFile(path, kerberostest.Cache(t, kerberostest.NewTicket(name, key)), 0o600))
		if user, err := logInAt(t, c, a); user != name {
			t.Errorf("%s: %q, %v", name, user, err)
		}
	}
}

func TestUnusableCredentialsAreExplained(t *testing.T) {
	two := kerberostest.File(t, kerberostest.Keytab(t, kerberostest.NewKey("alice"), kerberostest.NewKey("bob")))
	cache := kerberostest.Cache(t, kerberostest.NewTicket("alice", kerberostest.NewKey(broker)))
	for want, cfg := range map[string]ClientConfig{
		"bob@EXAMPLE.TEST: name one": {Keytab: two},
		"has AES keys of alice@":     {Keytab: two, Principal: "alice@OTHER.TEST"},
		"set KRB5CCNAME=FILE:":       {Cache: "KEYRING:persistent:1000"},
		"run kinit, or use a keytab": {Cache: filepath.Join(t.TempDir(), "none")},
		"is incomplete":              {Cache: kerberostest.File(t, cache[:len(cache)-20])},
		`belongs to "alice@`:         {Cache: kerberostest.File(t, cache), Principal: "bob"},
		ErrKDCUnreachable.Error():    {Keytab: two, Principal: "bob"},
	} {
		cfg.Krb5Conf = kerberostest.Krb5Conf(t)
		_, _, err := NewClient(cfg).Authenticate(t.Context(), "h1:9092")
		wantError(t, err, want)
	}
}

func TestKrb5ConfIsReadAsByMITKerberos(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "realm.conf"), []byte("[libdefaults]\n default_realm = A.TEST\n[realms]\nA.TEST = {\nkdc = k0\n}\n"), 0o600))
	must(t, os.WriteFile(filepath.Join(dir, "backup.conf~"), []byte("[libdefaults]\ndefault_realm = OLD\n"), 0o600))
	conf, err := readKrb5Conf(kerberostest.File(t, []byte("includedir "+dir+"\nincludedir "+dir+`/missing

[libdefaults]
    # default_realm = COMMENT
    default_realm = LATER
    spake_preauth_groups = ""
    dns_canonicalize_hostname = fallback
    dns_lookup_kdc = off
[realms]
 A.TEST =
 {
   auth_to_local_names = {
      kdc = wrong
   }
   kdc = k1:750
   kdc = [::1]
 }
[domain_realm]
 .a.test = A.TEST
 b.a.test = B.TEST
`)))
	must(t, err)

	library := conf.forLibrary()
	if conf.defaultRealm() != "A.TEST" || library.LibDefaults.DNSLookupKDC || len(library.Realms) != 1 ||
		!slices.Equal(library.Realms[0].KDC, []string{"k0:88", "k1:750", "[::1]:88"}) {
		t.Errorf("%v", conf)
	}
	for host, want := range map[string]string{"h.x.a.test": "A.TEST", "b.a.test": "B.TEST", "h.b.a.test": "B.TEST", "a.test": "", "h": ""} {
		if got := conf.realmOf(host); got != want {
			t.Errorf("%s is in %q, want %q", host, got, want)
		}
	}

	cycle := filepath.Join(dir, "cycle")
	must(t, os.WriteFile(cycle, []byte("include "+cycle), 0o600))
	_, err = DefaultRealm(cycle)
	wantError(t, err, "nested too deeply")
}
