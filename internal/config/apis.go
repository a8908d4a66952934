package config

import (
	"slices"
)

const (
	// RegistryMark is the topic config that says whether _schemas belongs to the built-in schema registry.
	RegistryMark = "schema.registry"
	// RegistryPort is the name of the registry's Port.
	RegistryPort = "schema-registry"
	// RegistryConnections is Limits.RegistryConnections before it grows with the machine.
	RegistryConnections = 1024
	// HTTPPort is the name of the Port of the HTTP API for producing, consuming and job queues.
	HTTPPort = "http"
	// HTTPConnections is Limits.HTTPConnections before it grows with the machine.
	HTTPConnections = 4096

	// LargeHeaderBytes bounds the header of an HTTP request where tokens have groups. A token with 1,000 groups that
	// are named by UUIDs has 53 KB.
	LargeHeaderBytes = 80 << 10
	// LargeHeaderMemory is about what a connection holds for such a header and its groups, in bytes.
	LargeHeaderMemory = 192 << 10
)

// API holds the settings of an HTTP API's listener.
type API struct {
	// Addr is the host:port. If empty, this node does not serve the API.
	Addr string
	// Access is ForEveryone, ForUsers, or empty; see For.
	Access string
}

// For returns the effective value of Access. By default, the API requires no authentication if its
// clients can also reach a plaintext Kafka listener.
func (a API) For(n *Node) string {
	open := func(l Listener) bool {
		listener, _, _ := splitAddr(l.Addr)
		own, _, _ := splitAddr(a.Addr)
		return l.Protocol == Plaintext &&
			(wildcard(listener) || listener == own && !l.Local() || loopback(own) && n.TrustsLocal())
	}
	switch {
	case a.Access != "":
		return a.Access
	case slices.ContainsFunc(n.Listeners(), open):
		return ForEveryone
	}
	return ForUsers
}

// AsConsole returns settings whose ConsoleTakes and ConsoleTakesTokens report which credentials the
// API accepts. The API and the console follow the same rule.
func (a API) AsConsole(n *Node) *Node {
	as := *n
	as.AdminAddr, as.ConsoleAccess = a.Addr, a.Access
	return &as
}

// api validates an API's flags, whose names are port followed by -addr and -access. title names the API in messages.
func (v *validator) api(a API, port, title string) {
	if a.Addr == "" {
		return
	}
	switch host, _, err := splitAddr(a.Addr); {
	case err != nil:
		v.bad(port+"-addr", "%v", err)
	case !slices.Contains([]string{"", ForEveryone, ForUsers}, a.Access):
		v.bad(port+"-access", "%s is not everyone or users", clip(a.Access))
	case a.For(v.n) == ForUsers && v.n.CertsDir == "" && !loopback(host):
		v.bad("certs-dir", "missing: %s requires authentication, and passwords are not accepted without TLS "+
			"(chronik cert creates certificates; --%s-access everyone disables authentication)", title, port)
	}
}
