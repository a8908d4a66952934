package dial

import (
	"testing"

	"github.com/chronik-go/chronik/internal/auth/jaas"
	"github.com/chronik-go/chronik/internal/auth/kerberos"
	"github.com/chronik-go/chronik/internal/config"
)

func TestKerberosPropertiesOfJavaAndLibrdkafka(t *testing.T) {
	const module = "sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required "
	for text, want := range map[string]kerberos.ClientConfig{
		module + `useKeyTab=true storeKey=true keyTab="/k" principal="a@R" serviceName="s";`: {Keytab: "/k", Principal: "a@R", Service: "s"},
		module + `useKeyTab=false keyTab="/k" useTicketCache=true ticketCache="FILE:cc";`:    {Cache: "/links/cc"},
		"sasl.kerberos.keytab=k\nsasl.kerberos.principal=a\njava.security.krb5.conf=c":       {Keytab: "/links/k", Principal: "a", Krb5Conf: "/links/c"},
		"sasl.kerberos.service.name=s": {Service: "s"},

		module + `useKeyTab=true keyTab="file:/k";`:           {Keytab: "/k"},
		module + `useKeyTab=true keyTab="ANY:FILE:k";`:        {Keytab: "/links/k"},
		module + `useTicketCache=true ticketCache="file:/c";`: {Cache: "/c"},
	} {
		values, err := config.ClientProperties([]byte(text))
		if err != nil {
			t.Fatal(err)
		}

		p := properties{values: values, dir: "/links"}
		got, err := p.kerberosConfig(jaas.FindOptions(p.get("sasl.jaas.config")))
		if got != want || err != nil || p.mechanismName() != config.GSSAPI {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
	}
}
