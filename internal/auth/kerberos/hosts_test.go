package kerberos

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/auth/kerberos/kerberostest"
)

// zone is a resolver whose keys are a record's type and name.
type zone map[string]string

func (z zone) lookup(kind, name string) ([]string, error) {
	if answer := z[kind+" "+normalHost(name)]; answer != "" {
		return strings.Fields(answer), nil
	}
	return nil, errors.New("no such host")
}

func (z zone) LookupCNAME(_ context.Context, host string) (string, error) {
	names, err := z.lookup("CNAME", host)
	return strings.Join(names, ""), err
}

func (z zone) LookupHost(_ context.Context, host string) ([]string, error) {
	return z.lookup("A", host)
}

func (z zone) LookupAddr(_ context.Context, addr string) ([]string, error) {
	return z.lookup("PTR", addr)
}

func parseConf(t *testing.T, text string) krb5Conf {
	t.Helper()
	conf, err := readKrb5Conf(kerberostest.File(t, []byte(text)))
	must(t, err)
	return conf
}

func TestTheNamesOfAHost(t *testing.T) {
	dns := zone{
		"CNAME h1": "H1.a.test.", "CNAME h1.a.test": "h1.a.test.",
		"CNAME alias": "step.a.test.", "CNAME step.a.test": "h1.a.test.",
		"CNAME loop.test": "pool.test.", "CNAME pool.test": "loop.test.",
		"A vip.a.test": "192.0.2.1", "A h1": "192.0.2.1", "PTR 192.0.2.1": "h1.a.test. other.a.test.",
	}
	const noDNS = "dns_canonicalize_hostname = false\n"
	for _, c := range []struct{ conf, host, want string }{
		{"", "h1", "h1 h1.a.test"},
		{"", "alias", "alias step.a.test h1.a.test"},
		{"", "vip.a.test", "vip.a.test h1.a.test"},
		{"", "192.0.2.1", "192.0.2.1 h1.a.test"},
		{"", "unknown", "unknown"},
		{"", "loop.test", "loop.test pool.test"},
		{"dns_canonicalize_hostname = fallback", "step.a.test", "step.a.test h1.a.test"},
		{"rdns = false", "vip.a.test", "vip.a.test"},
		{noDNS + "rdns = false", "192.0.2.1", "192.0.2.1 h1.a.test"},
		{noDNS, "step.a.test", "step.a.test"},
		{noDNS, "alias", "alias"},
		{noDNS, "h1", "h1 h1.a.test"},
		{noDNS + "qualify_shortname = B.test", "h1", "h1 h1.b.test"},
		{noDNS + `qualify_shortname = ""`, "h1", "h1"},
	} {
		names := slices.Collect(hostNames(t.Context(), dns, parseConf(t, "[libdefaults]\n"+c.conf), c.host))
		if got := strings.Join(names, " "); got != c.want {
			t.Errorf("%s with %q: %s, want %s", c.host, c.conf, got, c.want)
		}
	}
}

func TestTheGivenNameNeedsNoLookup(t *testing.T) {
	for range hostNames(t.Context(), nil, krb5Conf{}, "h1") { // A lookup would panic.
		break
	}
}

func TestACachedTicketIsFoundUnderAnotherNameOfTheHost(t *testing.T) {
	key := kerberostest.NewKey("kafka/canonical.example.test")
	cache := kerberostest.File(t, kerberostest.Cache(t, kerberostest.NewTicket("alice", key)))
	conf := kerberostest.File(t, []byte("[libdefaults]\ndns_lookup_kdc = false"))
	c := NewClient(ClientConfig{Cache: cache, Krb5Conf: conf})
	c.dns = zone{"CNAME h1.example.test": "canonical.example.test."}

	if user, err := logInAt(t, c, newAcceptor(t, key)); user != "alice" {
		t.Errorf("%q, %v", user, err)
	}
}
