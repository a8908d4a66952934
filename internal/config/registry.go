package config

import (
	"slices"
)

const (
	// RegistryMark is the topic config that says whether _schemas belongs to the nodes' registry.
	RegistryMark = "schema.registry"
	// RegistryPort is the name of the registry's Port.
	RegistryPort = "schema-registry"
	// RegistryConnections bounds the connections to it.
	RegistryConnections = 1024
)

// Registry holds the settings of the schema registry.
type Registry struct {
	// Addr is the host:port of the REST API. If empty, this node does not serve it.
	Addr string
	// Access is ForEveryone, ForUsers, or empty; see RegistryFor.
	Access string
}

// RegistryFor returns the value of Registry.Access in force. Without a setting, the registry needs
// no login if its clients can also reach a Kafka listener that needs none.
func RegistryFor(n *Node) string {
	open := func(l Listener) bool {
		listener, _, _ := splitAddr(l.Addr)
		registry, _, _ := splitAddr(n.Registry.Addr)
		return !l.Protocol.SASL() && (!l.Protocol.TLS() || l.ClientAuth != ClientAuthRequired) &&
			(wildcard(listener) || listener == registry && !l.Local() || RegistryAsConsole(n).adminIsPrivate())
	}
	switch {
	case n.Registry.Access != "":
		return n.Registry.Access
	case slices.ContainsFunc(n.Listeners(), open):
		return ForEveryone
	}
	return ForUsers
}

// RegistryAsConsole returns settings whose ConsoleTakes and ConsoleTakesTokens say which proofs
// open the registry. Both follow the same rule.
func RegistryAsConsole(n *Node) *Node {
	as := *n
	as.AdminAddr, as.ConsoleAccess = n.Registry.Addr, n.Registry.Access
	return &as
}

func (v *validator) registry() {
	n := v.n
	if n.Registry.Addr == "" {
		return
	}
	switch host, _, err := splitAddr(n.Registry.Addr); {
	case err != nil:
		v.bad("schema-registry-addr", "%v", err)
	case !slices.Contains([]string{"", ForEveryone, ForUsers}, n.Registry.Access):
		v.bad("schema-registry-access", "%s is not everyone or users", clip(n.Registry.Access))
	case RegistryFor(n) == ForUsers && n.CertsDir == "" && !loopback(host):
		v.bad("certs-dir", "missing: the schema registry asks for logins, and passwords are not accepted without TLS "+
			"(chronik cert makes certificates; --schema-registry-access everyone does without logins)")
	}
}
