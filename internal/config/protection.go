package config

import (
	"path/filepath"
	"slices"
	"strings"
)

// This file keeps a node that was asked for protection from leaving a port open by default. Only an explicit word opens
// one: plaintext:// for a listener, --peer-tls=off for the peer port, and --trust-local for the node's own machine.

// Protected reports whether a listener uses TLS or authentication.
func (n *Node) Protected() bool {
	return slices.ContainsFunc(n.Listeners(), func(l Listener) bool { return l.Protocol != Plaintext })
}

// enforcesACLs reports whether the node's own configs ask for ACLs.
func (n *Node) enforcesACLs() bool {
	if mode := strings.TrimSpace(n.Kafka[AuthorizerMode]); mode != "" {
		return mode == AuthorizerEnforce
	}
	return strings.TrimSpace(n.Kafka[AuthorizerClass]) != ""
}

// imageDataDir is the value of CHRONIK_DATA_DIR in the container image.
const imageDataDir = "/data"

// guardPreset is called for a value that another source overrides. The container image's variables override a mounted
// file without the operator's doing, and that must neither open a listener nor move the records out of their volume.
func (n *Node) guardPreset(s setting, value, source string) {
	switch {
	case s.name == "kafka-addr":
		replaced := Node{KafkaAddr: value}
		n.replacedListeners = append(n.replacedListeners, replaced.Listeners()...)
	case s.name == "data-dir" && n.origins[s.name] == s.env() && n.DataDir == imageDataDir && !n.hasStarted():
		n.problem(s.name, "%s names %s, but the container image's variable would put the records in %s, which may be lost "+
			"with the container: set %s=%[2]s, or remove that line and mount the volume at %[3]s", source, value, imageDataDir, s.env())
	}
}

// identityFile is in the data directory of a node that has started before.
const identityFile = "node.json"

// hasStarted reports whether the data directory is in use. A refusal that is meant to keep records out of the wrong place
// would then only stop the node's clients.
func (n *Node) hasStarted() bool { return exists(filepath.Join(ExpandHome(n.DataDir), identityFile)) }

// policyPlugins are the configs of Kafka's plugins that reject requests.
var policyPlugins = []string{"create.topic.policy.class.name", "alter.config.policy.class.name"}

// policies refuses Kafka's policy plugins, which a node can't load.
func (v *validator) policies() {
	for _, name := range policyPlugins {
		if strings.TrimSpace(v.n.Kafka[name]) != "" {
			v.bad(kafkaSetting, "%s names a Java class, which can't be loaded, so clients could do what it forbids: "+
				"remove it, and set topic policies instead (docs/policies.md)", name)
		}
	}
}

// protection checks that no port is open by default beside protected ones.
func (v *validator) protection() {
	n := v.n
	if n.RaftAddr != "" && n.CertsDir == "" && n.PeerTLS == "" && (n.Protected() || n.enforcesACLs()) {
		v.bad("certs-dir", "missing: the node restricts its clients, but any program that reaches its peer port could "+
			"join the cluster and read every record. Give each node a certificate (chronik cert node), or accept that "+
			"on a private network with --peer-tls=off")
	}

	asked := n.askedForCredentials()
	if asked == "" {
		return
	}
	for _, text := range SplitList(n.kafkaAddr()) {
		if l, err := parseListener(text); err == nil && !hasProtocol(text) && !l.Local() {
			v.bad("kafka-addr", "%s would admit every client, although %s. Write sasl_plaintext://%[1]s or "+
				"sasl_ssl://%[1]s to authenticate them, or plaintext://%[1]s to leave it open", l.Addr, asked)
		}
	}
}

// askedForCredentials returns a clause that names a setting by which the operator expects clients to identify
// themselves, or "".
func (n *Node) askedForCredentials() string {
	for _, l := range slices.Concat(n.Listeners(), n.replacedListeners) {
		if l.Protocol != Plaintext {
			return "the listener " + l.String() + " asks for " + string(l.Protocol)
		}
	}

	switch {
	case n.BootstrapUserFile != "":
		return "--bootstrap-user-file creates users"
	case n.Kerberos.Keytab != "":
		return "--kerberos-keytab is set"
	case n.TakesTokens():
		return "an issuer of tokens is set"
	}
	return ""
}
