package kafkaenv

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/chronik-go/chronik/internal/auth/kerberos"
	"github.com/chronik-go/chronik/internal/config"
)

var (
	krb5ConfOption = regexp.MustCompile(`-Djava\.security\.krb5\.conf=["']?([^\s"']+)`)
	realmOption    = regexp.MustCompile(`-Djava\.security\.krb5\.realm=["']?([^\s"']+)`)
)

// serviceKey is what a Krb5LoginModule says about a broker. It is zero if there is no such module.
type serviceKey struct{ keytab, service string }

func serviceKeyOf(options map[string]string) serviceKey {
	service, _, _ := strings.Cut(strings.Split(options["principal"], "@")[0], "/")
	if service == "*" {
		service = ""
	}
	return serviceKey{keytab: options["keyTab"], service: cmp.Or(service, options["serviceName"])}
}

// takeKerberos returns a listener's Kerberos configs, which default to the broker's.
func (t *translation) takeKerberos(l listener) (service, rules string) {
	own := func(name string) string { return cmp.Or(t.takeOwn(l, name)[name], t.get(name)) }
	return own(config.KerberosService), own(config.KerberosRules)
}

// enableKerberos gives the node the keytab, the configs and the default realm that Kafka would use.
func (t *translation) enableKerberos(a admission) {
	if a.keytab != "" {
		t.node.Suggest("kerberos-keytab", a.keytab, "the JAAS configuration")
	}
	for name, value := range map[string]string{config.KerberosService: a.service, config.KerberosRules: a.rules} {
		if value != "" {
			t.node.Kafka[name] = value
		}
	}
	if t.node.Kerberos.Keytab == "" || t.node.Kerberos.Realm != "" {
		return
	}

	options := t.secret("KAFKA_OPTS")
	if m := realmOption.FindStringSubmatch(options); m != nil {
		t.node.Suggest("kerberos-realm", m[1], "KAFKA_OPTS")
	} else if m := krb5ConfOption.FindStringSubmatch(options); m != nil {
		realm, err := kerberos.DefaultRealm(m[1])
		if err != nil {
			t.reject("KAFKA_OPTS: %v", err)
		}
		t.node.Suggest("kerberos-realm", realm, m[1])
	}
}
