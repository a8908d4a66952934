package config

import (
	"cmp"
	"slices"
	"strings"
)

// GSSAPI is the SASL name of the mechanism for Kerberos.
const GSSAPI = "GSSAPI"

// Broker configs of the mechanism GSSAPI. A node reads them when it starts.
const (
	KerberosService = "sasl.kerberos.service.name"
	KerberosRules   = "sasl.kerberos.principal.to.local.rules"
)

// DefaultKerberosService is the service name that nodes and tools use unless they are given another.
const DefaultKerberosService = "kafka"

// Kerberos has a node's settings for the mechanism GSSAPI.
type Kerberos struct {
	// Keytab is the file with the node's keys. If it is empty, the mechanism is disabled.
	Keytab string
	// Realm is the realm of the rule DEFAULT. If it is empty, it comes from krb5.conf or from the keytab.
	Realm string
}

func kerberosSettings() []setting {
	return []setting{
		text("kerberos-keytab", "file", "a keytab with the node's service principals, which enables Kerberos (GSSAPI) on "+
			"SASL listeners; it is reloaded when it changes", func(n *Node) *string { return &n.Kerberos.Keytab }),
		text("kerberos-realm", "realm", "the realm whose principals the rule DEFAULT maps to user names; defaults to "+
			"default_realm in krb5.conf, or else to the keytab's realm", func(n *Node) *string { return &n.Kerberos.Realm }),
	}
}

// kerberosDefs returns the definitions of the GSSAPI configs.
func kerberosDefs() []*Def {
	return []*Def{
		{Name: KerberosService, Type: String, NullDefault: true, ReadOnly: true,
			Agreement: MustAgree,
			Doc: "The first component of the principals in --kerberos-keytab for which the node accepts tickets. " +
				"With a keytab, it defaults to " + DefaultKerberosService + "."},
		{Name: KerberosRules, Type: List, Default: "DEFAULT", ReadOnly: true,
			Agreement: MustAgree,
			Doc: "The rules that map Kerberos principals to user names, with Kafka's syntax. The first rule that applies " +
				"counts. DEFAULT takes the first component of the principals in --kerberos-realm."},
	}
}

// report adds the service name to a node's static configs, so that the status can tell which nodes have a keytab.
func (k Kerberos) report(static map[string]string) {
	if k.Keytab != "" {
		static[KerberosService] = cmp.Or(strings.TrimSpace(static[KerberosService]), DefaultKerberosService)
	}
}

// listsGSSAPI reports whether a value of SASLMechanisms enables Kerberos.
func listsGSSAPI(mechanisms string) bool { return slices.Contains(SplitList(mechanisms), GSSAPI) }

// hasKeytab reports whether the static configs are those of a node with a keytab.
func (l Layers) hasKeytab() bool { return l.Static[KerberosService] != "" }

// mechanisms returns the list that an APPEND or SUBTRACT of SASLMechanisms starts from. The default lacks GSSAPI. But
// a keytab enables it, and removing another mechanism must not disable it.
func (l Layers) mechanisms() string {
	value := l.BrokerValue(SASLMechanisms)
	if l.hasKeytab() && !l.IsSet(SASLMechanisms) {
		return value + "," + GSSAPI
	}
	return value
}

// checkKeytab rejects a change that enables GSSAPI on a node without a keytab, which could lock all clients out.
func (l Layers) checkKeytab(before, after map[string]string) error {
	enables := listsGSSAPI(after[SASLMechanisms]) && !listsGSSAPI(before[SASLMechanisms])
	if !enables || l.hasKeytab() {
		return nil
	}
	return &Error{Name: SASLMechanisms, Value: after[SASLMechanisms], kind: ErrInvalidValue,
		Reason: GSSAPI + " needs a keytab: start all nodes with --kerberos-keytab first"}
}

// kerberos reports the settings that promise Kerberos on a node without a keytab.
func (v *validator) kerberos() {
	if v.n.Kerberos.Keytab != "" {
		return
	}

	if listsGSSAPI(v.n.Kafka[SASLMechanisms]) {
		v.bad("kerberos-keytab", "missing: %s has %s, which needs the node's keytab", SASLMechanisms, GSSAPI)
	}
	for _, name := range []string{KerberosService, KerberosRules} {
		if strings.TrimSpace(v.n.Kafka[name]) != "" {
			v.bad("kerberos-keytab", "missing: %s needs the node's keytab", name)
		}
	}
}

// kerberosNotes returns a line if the node has a keytab that no client can use.
func kerberosNotes(n *Node) []string {
	mechanisms, listed := n.Kafka[SASLMechanisms]
	switch {
	case n.Kerberos.Keytab == "":
	case !slices.ContainsFunc(n.Listeners(), func(l Listener) bool { return l.Protocol.SASL() }):
		return []string{"--kerberos-keytab is not used without a sasl_ssl:// or sasl_plaintext:// listener in --kafka-addr"}
	case listed && !listsGSSAPI(mechanisms):
		return []string{"--kerberos-keytab is not used, because " + SASLMechanisms + " lacks " + GSSAPI}
	}
	return nil
}
