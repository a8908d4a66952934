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

// The status compares the nodes by Canonical. The first rule that applies counts, so these give Alice two names.
func TestTheOrderOfKerberosRulesCountsAsADifference(t *testing.T) {
	d, _ := Brokers.Lookup(KerberosRules)
	if d.Canonical("RULE:[1:$1]/L,DEFAULT") == d.Canonical("DEFAULT,RULE:[1:$1]/L") {
		t.Error("nodes that map Alice to alice and to Alice are taken to agree")
	}
}

func TestOnlyAKeytabPutsGSSAPIAmongTheMechanisms(t *testing.T) {
	withKeytab := Layers{Static: map[string]string{KerberosService: DefaultKerberosService}}
	withoutPlain := []Op{{Kind: OpSubtract, Name: SASLMechanisms, Value: new("PLAIN")}}
	onlyKerberos := []Op{{Kind: OpSet, Name: SASLMechanisms, Value: new(GSSAPI)}}

	for _, c := range []struct {
		base Layers
		ops  []Op
		want string // empty if the change is rejected
	}{
		{Layers{}, withoutPlain, "SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER"},
		{withKeytab, withoutPlain, "SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER,GSSAPI"},
		{Layers{}, onlyKerberos, ""},
		{withKeytab, onlyKerberos, GSSAPI},
	} {
		got, err := AlterBroker(nil, c.ops, c.base)
		if got[SASLMechanisms] != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%s with %v: got %v, %v", *c.ops[0].Value, c.base.Static, got, err)
		}
	}
}
