package dial

import (
	"cmp"
	"errors"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/chronik-go/chronik/internal/auth/kerberos"
	"github.com/chronik-go/chronik/internal/config"
)

// krb5ConfProperty names a krb5.conf for one source. Java has a system property of that name.
const krb5ConfProperty = "java.security.krb5.conf"

// mechanismName returns the SASL mechanism in upper case. Java and librdkafka default to GSSAPI, so the properties of
// Kerberos clients often name none.
func (p properties) mechanismName() string {
	name := strings.ToUpper(p.get("sasl.mechanism", "sasl.mechanisms"))
	hasKerberos := strings.Contains(p.get("sasl.jaas.config"), "Krb5LoginModule") ||
		p.get(config.KerberosService, "sasl.kerberos.keytab", "sasl.kerberos.principal") != ""
	if name == "" && hasKerberos {
		return config.GSSAPI
	}
	return name
}

// kerberosConfig reads the options of a Krb5LoginModule, or librdkafka's properties.
func (p properties) kerberosConfig(options map[string]string) (kerberos.ClientConfig, error) {
	file := func(name string) string {
		if name == "" {
			return ""
		}
		return p.path(name)
	}
	cfg := kerberos.ClientConfig{
		Service:   cmp.Or(p.get(config.KerberosService), options["serviceName"]),
		Principal: cmp.Or(options["principal"], p.get("sasl.kerberos.principal")),
		Keytab:    file(kerberos.KeytabPath(p.get("sasl.kerberos.keytab"))),
		Cache:     file(kerberos.CachePath(options["ticketCache"])),
		Krb5Conf:  file(p.get(krb5ConfProperty)),
	}

	usesKeytab := strings.EqualFold(options["useKeyTab"], "true") && options["keyTab"] != ""
	switch {
	case usesKeytab:
		cfg.Keytab = file(kerberos.KeytabPath(options["keyTab"]))
	case p.get("sasl.jaas.config") != "" && !strings.EqualFold(options["useTicketCache"], "true"):
		return cfg, errors.New(`for GSSAPI, sasl.jaas.config needs useKeyTab=true keyTab="…", or useTicketCache=true, ` +
			"on one line, or with a backslash at the very end of each line that continues")
	}
	return cfg, nil
}

func (p properties) kerberos(options map[string]string) (sasl.Mechanism, error) {
	cfg, err := p.kerberosConfig(options)
	if err != nil {
		return nil, err
	}
	client := kerberosClients.get(cfg)
	return client, client.Check()
}

// kerberosClients outlive the settings, which are read for each connection. Their tickets let a link reconnect while the
// KDC is down.
var kerberosClients = clientCache{clients: map[kerberos.ClientConfig]*kerberos.Client{}}

// maxKerberosClients bounds the clients that edits of the properties leave behind.
const maxKerberosClients = 256

type clientCache struct {
	mu      sync.Mutex
	clients map[kerberos.ClientConfig]*kerberos.Client
}

func (c *clientCache) get(cfg kerberos.ClientConfig) *kerberos.Client {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.clients[cfg] == nil {
		if len(c.clients) >= maxKerberosClients {
			clear(c.clients)
		}
		c.clients[cfg] = kerberos.NewClient(cfg)
	}
	return c.clients[cfg]
}
