package kerberos

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/auth/kerberos"
	"github.com/chronik-go/chronik/test/features/kerberos/kdc"
	"github.com/chronik-go/chronik/test/support/harness"
)

// The client only asks the KDCs, and shows its ticket to an acceptor in this process. So the hosts need not exist.
func TestAClientFindsTheRealmAndTheNameOfABroker(t *testing.T) {
	const users, parent, sibling, hub, far = "USERS.CORP.TEST", "CORP.TEST", "BROKERS.CORP.TEST", "HUB.TEST", "FAR.TEST"
	dir := t.TempDir()
	realms := kdc.Start(t, dir, users, parent, sibling, hub, far)
	realms.Trust(users, parent)
	realms.Trust(parent, sibling)
	realms.Trust(users, hub)
	realms.Trust(hub, far)
	realms.AddPrincipal("mover@"+users, "mover.keytab")
	base, err := os.ReadFile(os.Getenv("KRB5_CONFIG"))
	harness.Check(t, err)

	const mapping = "[domain_realm]\n.mapped.test = "
	const capaths = "\n[capaths]\n" + users + " = {\n" + far + " = " + hub + "\n}"
	conf := filepath.Join(dir, "client.conf")
	writeConf := func(path, head string) {
		harness.Check(t, os.WriteFile(path, fmt.Appendf(nil, "[libdefaults]\n%s\n%s", head, base), 0o600))
	}

	// The last KDC checks the path. The first does not know it, and sends the client to its parent, a dead end.
	writeConf(filepath.Join(dir, "far.conf"), capaths)
	t.Setenv("KRB5_CONFIG", filepath.Join(dir, "far.conf"))
	realms.KillKDC(far)
	realms.StartKDC(far)

	for i, c := range []struct {
		name, conf, host string
		full             string // the principal's host, if it is another
		realm, failure   string
	}{
		{name: "a referral", host: "h.servers.hub.test", realm: hub},
		{name: "two referrals", host: "h.servers.brokers.corp.test", realm: sibling},
		{name: "through the parent", conf: mapping + sibling, host: "a.mapped.test", realm: sibling},
		{name: "capaths", conf: mapping + far + capaths, host: "b.mapped.test", realm: far},
		{name: "the default realm", conf: "default_realm = " + hub, host: "h.other.test", realm: hub},
		{name: "the host's domain", host: "h.brokers.corp.test", realm: sibling},
		{name: "a short name", conf: "qualify_shortname = hub.test", host: "h", full: "h.hub.test", realm: hub},
		{name: "an address", host: "127.0.0.1", full: "localhost", realm: users},
		{name: "no path", conf: mapping + far, host: "c.mapped.test", realm: far, failure: "no trust leads from"},
		{name: "a typo", host: "x.servers.hub.test", full: "y.servers.hub.test", realm: hub, failure: "does not know"},
	} {
		keytab := filepath.Join(dir, fmt.Sprint(i, ".keytab"))
		realms.AddPrincipal("kafka/"+cmp.Or(c.full, c.host)+"@"+c.realm, keytab)
		writeConf(conf, c.conf)

		client := kerberos.NewClient(kerberos.ClientConfig{Keytab: filepath.Join(dir, "mover.keytab"), Krb5Conf: conf})
		err := showTicket(t, client, c.host, keytab)
		if (err == nil) != (c.failure == "") || !strings.Contains(fmt.Sprint(err), c.failure) {
			t.Errorf("%s: %v, want %q", c.name, err, c.failure)
		}
	}
}

// showTicket gets a client's ticket for a host, and verifies it with a keytab.
func showTicket(t *testing.T, client *kerberos.Client, host, keytab string) error {
	rules, err := kerberos.ParseRules([]string{"RULE:[1:$1]"})
	harness.Check(t, err)
	acceptor, err := kerberos.NewAcceptor(kerberos.AcceptorConfig{
		Keytab: keytab, Service: "kafka", Rules: rules, Logger: slog.New(slog.DiscardHandler),
	})
	harness.Check(t, err)

	_, token, err := client.Authenticate(harness.Context(t, bound), host+":9092")
	if err != nil {
		return err
	}
	_, _, err = acceptor.NewExchange().Step(token, time.Now())
	return err
}
