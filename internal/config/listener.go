package config

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Protocol is a listener's security protocol, as Kafka names it.
type Protocol string

// The protocols of listeners.
const (
	Plaintext     Protocol = "PLAINTEXT"
	SSL           Protocol = "SSL"
	SASLPlaintext Protocol = "SASL_PLAINTEXT"
	SASLSSL       Protocol = "SASL_SSL"
)

// protocols are the security protocols that --kafka-addr accepts.
var protocols = []Protocol{Plaintext, SSL, SASLPlaintext, SASLSSL}

// TLS reports whether connections are encrypted.
func (p Protocol) TLS() bool { return p == SSL || p == SASLSSL }

// SASL reports whether clients must authenticate before their first request.
func (p Protocol) SASL() bool { return p == SASLPlaintext || p == SASLSSL }

// The values of Listener.ClientAuth, which are those of Kafka's ssl.client.auth.
const (
	ClientAuthNone      = "none"
	ClientAuthRequested = "requested"
	ClientAuthRequired  = "required"
)

// Listener is an address at which a node serves Kafka clients.
type Listener struct {
	// Name distinguishes the listeners of a node. A client that connects to a listener gets the addresses of all nodes'
	// listeners with the same name.
	Name     string
	Protocol Protocol
	// Addr is the host:port to listen on. The host "localhost" means both 127.0.0.1 and ::1.
	Addr string
	// Host and Port are the address that clients are told to connect to. Port 0 stands for the port
	// that the listener was given.
	Host string
	Port int32
	// ProxyMode is Node.ProxyMode for this listener.
	ProxyMode bool
	// ClientAuth says whether clients must show a certificate. It is empty without TLS.
	ClientAuth string
	// CertsDir has the listener's certificates. It is empty without TLS.
	CertsDir string
}

// Listeners returns the listeners for Kafka clients. The configuration has been validated.
func (n *Node) Listeners() []Listener {
	out, _ := n.listeners()
	return out
}

// listeners reads KafkaAddr, and completes it from other settings. It returns an error for each
// listener that can't be read.
func (n *Node) listeners() (out []Listener, errs []error) {
	advertised := n.AdvertisedKafkaAddr
	for _, text := range strings.Split(n.kafkaAddr(), ",") {
		l, err := parseListener(strings.TrimSpace(text))
		if err != nil {
			errs = append(errs, err)
			continue
		}
		l.ProxyMode = l.ProxyMode || n.ProxyMode
		if l.Protocol.TLS() && l.CertsDir == "" {
			l.CertsDir = n.CertsDir
		}
		if l.Host == "" {
			at := l.Addr
			if advertised != "" {
				at, advertised = advertised, "" // It applies only to the first listener that advertises no address itself.
			}
			host, port, err := splitAddr(at)
			if err == nil {
				l.Host, l.Port = host, int32(port)
			}
		}
		if slices.ContainsFunc(out, func(o Listener) bool { return o.Name == l.Name }) {
			errs = append(errs, n.nameIsTaken(l.Name))
		}
		out = append(out, l)
	}
	return out, errs
}

func (n *Node) nameIsTaken(name string) error {
	advice := "give them names, for example ?name=public"
	if name == string(SSL) && slices.ContainsFunc(SplitList(n.KafkaAddr), func(text string) bool { return !hasProtocol(text) }) {
		advice = "with --certs-dir, an address without a protocol uses TLS. Write plaintext:// before one that is " +
			"meant to be open, or " + advice
	}
	return fmt.Errorf("two listeners have the name %s: %s", name, advice)
}

// kafkaAddr returns KafkaAddr, with the protocol that certificates imply.
func (n *Node) kafkaAddr() string {
	if n.CertsDir == "" {
		return n.KafkaAddr
	}

	texts := strings.Split(n.KafkaAddr, ",")
	for i, text := range texts {
		texts[i] = n.withProtocol(strings.TrimSpace(text))
	}
	return strings.Join(texts, ",")
}

// withProtocol completes an element of --kafka-addr: on a node with certificates, one without a protocol uses TLS.
func (n *Node) withProtocol(text string) string {
	if n.CertsDir == "" || hasProtocol(text) {
		return text
	}
	return "ssl://" + text
}

func hasProtocol(text string) bool { return strings.Contains(text, "://") }

// parseListener reads an element of --kafka-addr: protocol://host:port?option=value&option=value.
// Without a protocol it is PLAINTEXT.
func parseListener(text string) (l Listener, err error) {
	l.Protocol = Plaintext
	rest := text
	if scheme, after, ok := strings.Cut(text, "://"); ok {
		l.Protocol, rest = Protocol(strings.ToUpper(scheme)), after
		if !slices.Contains(protocols, l.Protocol) {
			return l, fmt.Errorf("%s: the protocols are plaintext, ssl, sasl_plaintext and sasl_ssl, for example ssl://%s", clip(text), after)
		}
	}
	l.Name = string(l.Protocol)
	switch {
	case l.Protocol == SASLSSL: // a name and a password identify the client
		l.ClientAuth = ClientAuthNone
	case l.Protocol.TLS():
		l.ClientAuth = ClientAuthRequired
	}
	addr, options, _ := strings.Cut(rest, "?")
	l.Addr = addr
	if _, _, err := splitAddr(addr); err != nil {
		return l, err
	}
	values, err := url.ParseQuery(options)
	if err != nil {
		return l, fmt.Errorf("%s: the options can't be read: %w", clip(text), err)
	}
	for name, all := range values {
		if len(all) != 1 || all[0] == "" {
			return l, fmt.Errorf("%s: option %s needs one value", clip(text), clip(name))
		}
		if err := l.option(name, all[0]); err != nil {
			return l, fmt.Errorf("%s: %w", clip(text), err)
		}
	}
	return l, nil
}

// addListeners adds listeners to those that were given before.
func addListeners(n *Node, value string) string { return n.KafkaAddr + "," + value }

func (l *Listener) option(name, value string) error {
	switch name {
	case "name":
		l.Name = strings.ToUpper(value)
		if strings.Trim(l.Name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.") != "" || len(l.Name) > 100 {
			return errors.New("the name of a listener has letters, digits, points, - and _ only")
		}
	case "advertised":
		host, port, err := splitAddr(value)
		if err != nil {
			return err
		}
		if wildcard(host) {
			return fmt.Errorf("clients can't connect to %q: name this node's host", value)
		}
		l.Host, l.Port = host, int32(port)
	case "mode":
		if value != "direct" && value != "one-address" {
			return fmt.Errorf("unknown option %q: the options are mode=one-address and mode=direct", "mode="+value)
		}
		l.ProxyMode = value == "one-address"
	case "client-auth", "certs":
		if !l.Protocol.TLS() {
			return fmt.Errorf("option %s needs TLS: ssl://%s", name, l.Addr)
		}
		if name == "certs" {
			l.CertsDir = ExpandHome(value)
			return nil
		}
		if !slices.Contains([]string{ClientAuthNone, ClientAuthRequested, ClientAuthRequired}, value) {
			return fmt.Errorf("client-auth=%s is not none, requested or required", clip(value))
		}
		l.ClientAuth = value
	default:
		return fmt.Errorf("unknown option %q: the options are name, advertised, mode, client-auth and certs", clip(name))
	}
	return nil
}

// Local reports whether only programs on this machine reach the listener.
func (l Listener) Local() bool {
	host, _, err := splitAddr(l.Addr)
	return err == nil && loopback(host)
}

// String returns the listener in the form of Kafka's listeners: NAME://host:port.
func (l Listener) String() string { return l.Name + "://" + l.Addr }

// advertisedString returns the listener in the form of Kafka's advertised.listeners.
func (l Listener) advertisedString() string {
	return l.Name + "://" + net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port)))
}

// The values of PeerTLS.
const (
	// PeerTLSOff leaves the connections between nodes in plaintext.
	PeerTLSOff = "off"
	// PeerTLSOptional accepts connections with and without TLS, and connects without TLS to nodes that do not have it
	// yet.
	PeerTLSOptional = "optional"
	// PeerTLSRequired accepts only nodes with a certificate.
	PeerTLSRequired = "required"
)

// PeerSecurity returns the value of PeerTLS in force: with certificates, connections between nodes
// need them unless PeerTLS says otherwise.
func (n *Node) PeerSecurity() string {
	switch {
	case n.PeerTLS != "":
		return n.PeerTLS
	case n.CertsDir != "":
		return PeerTLSRequired
	}
	return PeerTLSOff
}

// SecuresAnything reports whether the node has certificates.
func (n *Node) SecuresAnything() bool {
	return n.CertsDir != "" || slices.ContainsFunc(n.Listeners(), func(l Listener) bool { return l.CertsDir != "" })
}

// The values of MetricsAccess.
const (
	ForEveryone = "everyone"
	// ForUsers needs a client's certificate, or the name and password of a user of the cluster.
	ForUsers = "users"
	// ForAdmins needs the credentials of a super user.
	ForAdmins = "admins"
	// ForLocal is for users, and for all programs on the node's machine.
	ForLocal = "local"
)

// TrustsLocal returns the effective TrustLocal. By default a protected node does not trust programs on its machine,
// because the clients of a proxy or a port forwarder can't be told from them.
func (n *Node) TrustsLocal() bool {
	if n.TrustLocal != nil {
		return *n.TrustLocal
	}
	return !n.Protected()
}

// distrustsLocal reports whether the operator has said that loopback connections may come from other machines.
func (n *Node) distrustsLocal() bool { return n.TrustLocal != nil && !*n.TrustLocal }

// MetricsFor returns the effective MetricsAccess. By default, a node that secures any port does not
// consider a loopback address secure, because a proxy may forward to it.
func (n *Node) MetricsFor() string {
	protected := n.CertsDir != "" || n.MetricsTokenFile != "" || n.Protected()
	who := ForEveryone
	switch {
	case n.MetricsAccess != "":
		who = n.MetricsAccess
	case n.AdminIsLocal() && (protected || n.distrustsLocal()):
		who = ForLocal
	case n.CertsDir != "":
		who = ForUsers
	}
	if who == ForLocal && n.distrustsLocal() {
		return ForUsers
	}
	return who
}

// MetricNamesFor returns those among MetricsFor who see the names of topics and groups. The others get pseudonyms, so
// that alerts work without credentials.
func (n *Node) MetricNamesFor() string {
	switch who := n.MetricsFor(); {
	case !n.Protected(), n.MetricsAccess == ForEveryone, who == ForUsers, who == ForAdmins:
		return who
	case n.TrustsLocal():
		return ForLocal
	}
	return ForUsers
}

// ConsoleOff is the value of ConsoleAccess that turns the console off.
const ConsoleOff = "off"

// ConsoleFor returns the effective ConsoleAccess. By default, the console is no more open than the
// Kafka listeners: it skips authentication only if it is reachable from this machine alone, the node
// trusts that machine, and some listener is plaintext.
func (n *Node) ConsoleFor() string {
	switch {
	case n.ConsoleAccess != "":
		return n.ConsoleAccess
	case n.AdminIsLocal() && n.TrustsLocal() &&
		slices.ContainsFunc(n.Listeners(), func(l Listener) bool { return l.Protocol == Plaintext }):
		return ForEveryone
	}
	return ForUsers
}

// ConsoleTakes reports whether the console accepts client certificates and passwords. By default it
// does so only if a Kafka listener accepts them too, so that an upgrade does not let credentials
// issued for metrics read records. saslPasswords says whether a password mechanism is enabled.
func (n *Node) ConsoleTakes(saslPasswords bool) (certificates, passwords bool) {
	return n.consoleTakes(func(Protocol) bool { return saslPasswords })
}

// ConsoleTakesTokens reports whether the console accepts tokens, by the rule of ConsoleTakes.
// withoutTLS says whether SASL listeners without TLS accept them.
func (n *Node) ConsoleTakesTokens(withoutTLS bool) bool {
	_, tokens := n.consoleTakes(func(p Protocol) bool { return p.TLS() || withoutTLS })
	return tokens
}

// consoleTakes reports whether the console accepts client certificates and one kind of SASL
// credential. offered says whether a protocol has a mechanism for that kind.
func (n *Node) consoleTakes(offered func(Protocol) bool) (certificates, secrets bool) {
	if n.ConsoleAccess != "" && n.ConsoleAccess != ConsoleOff {
		return true, true
	}
	for _, l := range n.Listeners() {
		switch {
		case l.Local() && !n.adminIsPrivate() && n.CertsDir != "": // Without TLS, only local clients may use passwords.
		case l.Protocol.SASL():
			secrets = secrets || offered(l.Protocol) && l.ClientAuth != ClientAuthRequired
		case l.ClientAuth == ClientAuthRequired:
			certificates = certificates || l.CertsDir == n.CertsDir
		default:
			return true, true
		}
	}
	return certificates, secrets
}

// adminIsPrivate reports whether the credentials of local listeners count at AdminAddr.
func (n *Node) adminIsPrivate() bool { return !n.distrustsLocal() && n.AdminIsLocal() }

// AdminIsLocal reports whether only programs on this machine reach AdminAddr.
func (n *Node) AdminIsLocal() bool {
	host, _, err := splitAddr(n.AdminAddr)
	return err == nil && loopback(host)
}
