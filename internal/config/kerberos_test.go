package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestKerberosSettingsThatCannotWorkAreNamed(t *testing.T) {
	const keytab = "--kerberos-keytab=k --kafka-addr=sasl_plaintext://localhost:1 "
	const set = "--kafka-config="
	for flags, want := range map[string]string{
		keytab + set + KerberosRules + "=DEFAULT":                  "<nil> []",
		set + SASLMechanisms + "=GSSAPI":                           "--kerberos-keytab: missing",
		set + KerberosService + "=kafka":                           "--kerberos-keytab: missing",
		"--kerberos-keytab=k":                                      "not used without a sasl_ssl://",
		"--kerberos-realm=R":                                       "not used without --kerberos-keytab",
		keytab + set + SASLMechanisms + "=PLAIN":                   "lacks GSSAPI",
		keytab + set + "listener.name.a.gssapi.sasl.jaas.config=x": "its keytab with --kerberos-keytab",
	} {
		n, _, _ := load(t, strings.Fields(flags), nil, "")
		if got := fmt.Sprint(n.Validate(), n.Notes()); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", flags, got, want)
		}
	}
}

func TestOlderNodesAreNotToldToOfferGSSAPI(t *testing.T) {
	for value, want := range map[string]bool{"PLAIN": false, "PLAIN, GSSAPI": true} {
		if got := Brokers.PeerVersion(map[string]string{SASLMechanisms: value}); (got == 8) != want {
			t.Errorf("%s needs version %d", value, got)
		}
	}
}
