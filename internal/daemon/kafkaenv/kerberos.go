package kafkaenv

import (
	"cmp"
	"strings"

	"github.com/chronik-go/chronik/internal/auth/kerberos"
	"github.com/chronik-go/chronik/internal/config"
)

// serviceKey is what a Krb5LoginModule says about a broker. It is zero if there is no such module.
type serviceKey struct{ keytab, service string }

func serviceKeyOf(options map[string]string) serviceKey {
	service, _, _ := strings.Cut(strings.Split(options["principal"], "@")[0], "/")
	if service == "*" {
		service = ""
	}
	return serviceKey{keytab: kerberos.KeytabPath(options["keyTab"]), service: cmp.Or(service, options["serviceName"])}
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
	if t.node.Kerberos.Keytab == a.keytab && propertyReference.MatchString(a.keytab) {
		t.reject("keyTab is %q, but ${NAME} is replaced only in a JAAS file, and needs -DNAME=VALUE in KAFKA_OPTS",
			a.keytab)
	}

	for name, value := range map[string]string{config.KerberosService: a.service, config.KerberosRules: a.rules} {
		if value != "" {
			t.node.Kafka[name] = value
		}
	}
	if t.node.Kerberos.Keytab == "" || t.node.Kerberos.Realm != "" {
		return
	}

	java := t.javaProperties()
	if realm := java.setting("java.security.krb5.realm"); realm != "" {
		t.node.Suggest("kerberos-realm", realm, "KAFKA_OPTS")
	} else if path := java.setting("java.security.krb5.conf"); path != "" {
		realm, err := kerberos.DefaultRealm(path)
		if err != nil {
			t.reject("KAFKA_OPTS: %v", err)
		}
		t.node.Suggest("kerberos-realm", realm, path)
	}
}
