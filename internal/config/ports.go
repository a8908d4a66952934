package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Port is an address at which a node listens, with the clients that may use it.
type Port struct {
	// Name is the name of a listener for Kafka clients, or PeerPort, AdminPort, ConsolePort, RegistryPort or HTTPPort.
	Name string
	// Addr is the host:port to listen on.
	Addr string
	// Who says which clients may use the port: ForEveryone, ForUsers (with a password or a token), ForCertified,
	// ForAdmins, ForLocal, or ForNodes.
	Who string
	// TLS reports that connections to the port are encrypted.
	TLS bool
	// NoLocalTrust is set for the AdminPort of a node that does not trust its machine (Node.TrustsLocal).
	NoLocalTrust bool
}

// noLocalTrust is the fifth word in the text of a Port with NoLocalTrust (Port.String).
const noLocalTrust = "no-local-trust"

// The names of ports that are not for Kafka clients, in lower case unlike those of listeners.
const (
	PeerPort    = "peer"
	AdminPort   = "admin"
	ConsolePort = "console" // at the same address as AdminPort
)

// The values of Port.Who, besides those of MetricsAccess. ForCertified requires a client certificate, and ForNodes a
// node certificate.
const (
	ForCertified = "certified"
	ForNodes     = "nodes"
)

// Local reports whether only programs on the node's machine reach the port.
func (p Port) Local() bool {
	host, _, err := splitAddr(p.Addr)
	return err == nil && loopback(host)
}

// TrustsLocal reports whether this is an AdminPort that serves at least pprof profiles to local clients without
// authentication.
func (p Port) TrustsLocal() bool {
	host, _, err := splitAddr(p.Addr)
	return err == nil && p.Name == AdminPort && !p.NoLocalTrust &&
		(loopback(host) || wildcard(host) && (!p.TLS || p.Who == ForLocal))
}

// String is the form that ParsePorts reads.
func (p Port) String() string {
	text := fmt.Sprintf("%s %s %s %t", p.Name, p.Addr, p.Who, p.TLS)
	if p.NoLocalTrust {
		text += " " + noLocalTrust
	}
	return text
}

// Ports returns all ports of the node.
func (n *Node) Ports() (ports []Port) {
	for _, l := range n.Listeners() {
		p := Port{Name: l.Name, Addr: l.Addr, Who: ForEveryone, TLS: l.Protocol.TLS()}
		switch {
		case l.Protocol.SASL():
			p.Who = ForUsers
		case l.Protocol.TLS() && l.ClientAuth == ClientAuthRequired:
			p.Who = ForCertified
		}
		ports = append(ports, p)
	}
	if n.RaftAddr != "" {
		p := Port{Name: PeerPort, Addr: n.RaftAddr, Who: ForEveryone}
		if n.PeerSecurity() == PeerTLSRequired {
			p.Who, p.TLS = ForNodes, true
		}
		ports = append(ports, p)
	}
	if n.AdminAddr != "" {
		ports = append(ports, Port{Name: AdminPort, Addr: n.AdminAddr, Who: n.MetricNamesFor(), TLS: n.CertsDir != "",
			NoLocalTrust: !n.TrustsLocal()})
		if who := n.ConsoleFor(); who != ConsoleOff {
			ports = append(ports, Port{Name: ConsolePort, Addr: n.AdminAddr, Who: who, TLS: n.CertsDir != ""})
		}
	}
	if n.Registry.Addr != "" {
		ports = append(ports, Port{Name: RegistryPort, Addr: n.Registry.Addr, Who: n.Registry.For(n), TLS: n.CertsDir != ""})
	}
	if n.HTTP.Addr != "" {
		ports = append(ports, Port{Name: HTTPPort, Addr: n.HTTP.Addr, Who: n.HTTP.For(n), TLS: n.CertsDir != ""})
	}
	return ports
}

// AllowsUnauthenticatedPeers reports whether any process that reaches the peer port can join the
// cluster through this node.
func (n *Node) AllowsUnauthenticatedPeers() bool { return allowsUnauthenticatedPeers(n.Ports()) }

// AllowsUnauthenticatedPeers is like the method of Node, for the NodePorts that a node has reported.
func AllowsUnauthenticatedPeers(ports string) bool {
	return allowsUnauthenticatedPeers(ParsePorts(ports))
}

func allowsUnauthenticatedPeers(ports []Port) bool {
	for _, p := range ports {
		if p.Name == PeerPort && p.Who == ForEveryone {
			return true
		}
	}
	return false
}

// FormatPorts returns the value of NodePorts.
func FormatPorts(ports []Port) string {
	texts := make([]string, len(ports))
	for i, p := range ports {
		texts[i] = p.String()
	}
	return strings.Join(texts, ",")
}

// ParsePorts reads a value of NodePorts. It leaves out the parts that it does not understand.
func ParsePorts(value string) (ports []Port) {
	for _, text := range SplitList(value) {
		if f := strings.Fields(text); len(f) >= 4 {
			secure, _ := strconv.ParseBool(f[3])
			ports = append(ports, Port{f[0], f[1], f[2], secure, slices.Contains(f[4:], noLocalTrust)})
		}
	}
	return ports
}
