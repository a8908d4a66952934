package kafkaenv

import (
	"cmp"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/config"
)

type address struct{ host, port string }

func (a address) String() string { return net.JoinHostPort(a.host, a.port) }

const everywhere = "0.0.0.0"

func wildcard(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }

func loopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

type listener struct {
	name           string
	protocol       config.Protocol
	at, advertised address
	preset         bool // no config names the listener
}

// listeners has Kafka's listeners by their purpose.
type listeners struct {
	clients []listener
	// controller has no address on a node that is only a broker.
	controller listener
}

func (all listeners) any(has func(config.Protocol) bool) bool {
	return slices.ContainsFunc(all.clients, func(l listener) bool { return has(l.protocol) })
}

// endpoints reads a list of NAME://host:port.
func (t *translation) endpoints(name string) (all []listener) {
	for _, text := range list(t.take(name)) {
		scheme, addr, _ := strings.Cut(text, "://")
		host, port, err := net.SplitHostPort(addr)
		if err != nil || strings.ContainsAny(text, "\"' ") {
			t.reject("%s: %q is not NAME://host:port", t.origin(name), text)
			continue
		}
		all = append(all, listener{name: strings.ToUpper(scheme), at: address{host, port}})
	}
	return all
}

// protocols returns the protocol for each name of a listener.
func (t *translation) protocols(controllers []string) map[string]config.Protocol {
	known := map[string]config.Protocol{}
	for _, p := range []config.Protocol{config.Plaintext, config.SSL, config.SASLPlaintext, config.SASLSSL} {
		known[string(p)] = p
	}
	byName := maps.Clone(known)
	for _, name := range controllers {
		byName[name] = cmp.Or(known[name], config.Plaintext)
	}
	for _, pair := range list(strings.ToUpper(t.take("listener.security.protocol.map"))) {
		name, protocol, _ := strings.Cut(pair, ":")
		byName[strings.TrimSpace(name)] = known[strings.TrimSpace(protocol)]
	}
	return byName
}

func (t *translation) readListeners() (all listeners) {
	controllers := list(strings.ToUpper(t.take("controller.listener.names")))
	if len(controllers) == 0 {
		controllers = []string{"CONTROLLER"}
	}
	protocols := t.protocols(controllers)
	all.controller = listener{name: controllers[0], protocol: protocols[controllers[0]]}
	bound := t.endpoints("listeners")
	advertised := t.endpoints("advertised.listeners")
	if len(bound)+len(advertised) == 0 {
		t.refuseOpenDefault(protocols, controllers)
		t.refuseUnusedCredentials()
	}
	if len(bound) == 0 {
		bound, advertised = t.defaultListeners(advertised)
	}
	told := map[string]address{}
	for _, l := range advertised {
		told[l.name] = l.at
	}
	for _, l := range bound {
		l.at.host = cmp.Or(l.at.host, everywhere)
		l.advertised = cmp.Or(told[l.name], l.at)
		delete(told, l.name)
		if wildcard(l.advertised.host) {
			l.advertised.host = t.Hostname
		}
		l.protocol = protocols[l.name]
		switch {
		case l.protocol == "":
			t.reject("the listener %s has no known protocol: give it PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL in %s",
				l.name, t.variable("listener.security.protocol.map"))
		case l.name == all.controller.name:
			all.controller = l
		case !slices.Contains(controllers, l.name):
			all.clients = append(all.clients, l)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(told)) {
		t.reject("the listener %s is only advertised: add it to %s", name, t.variable("listeners"))
	}
	return all
}

// refuseOpenDefault is called if no listeners are configured. It rejects a protocol map that names a secured listener,
// because earlier Bitnami images then had secured default listeners, named CLIENT and INTERNAL.
func (t *translation) refuseOpenDefault(protocols map[string]config.Protocol, controllers []string) {
	for _, name := range slices.Sorted(maps.Keys(protocols)) {
		if p := protocols[name]; p != config.Plaintext && string(p) != name && !slices.Contains(controllers, name) {
			t.reject("the listener %s asks for %s, but has no address: set %s", name, p, t.variable("listeners"))
		}
	}
}

// refuseUnusedCredentials is called if no listeners are configured. It rejects users and certificates, because the default
// listener would ask for neither, and nobody has chosen plaintext.
func (t *translation) refuseUnusedCredentials() {
	if t.allowsPlaintext() || t.node.IsGiven("kafka-addr") {
		return
	}

	var unused []string
	for _, variable := range []string{"KAFKA_CLIENT_USERS", "KAFKA_TLS_CLIENT_AUTH"} {
		if value := t.secret(variable); value != "" && value != config.ClientAuthNone {
			unused = append(unused, variable)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(t.node.Kafka)) {
		if (tlsConfig.MatchString(name) || name == "sasl.jaas.config") && config.IsRefusedSecurity(name, t.get(name)) {
			unused = append(unused, t.origin(name))
		}
	}

	if len(unused) > 0 {
		t.reject("the default listener would admit every client, in spite of %s: name a listener with SSL or SASL in %s, "+
			"or one with PLAINTEXT to leave it open", strings.Join(unused, ", "), t.variable("listeners"))
	}
}

// defaultListeners follows Kafka's images, which listen on the advertised ports, or else on 9092.
func (t *translation) defaultListeners(given []listener) (bound, advertised []listener) {
	if len(given) == 0 && t.inImage() && !t.node.IsGiven("kafka-addr") {
		at := address{cmp.Or(t.take("advertised.host.name"), "localhost"), cmp.Or(t.take("advertised.port"), "9092")}
		if t.bitnami && t.origins["advertised.host.name"] == "" {
			at.host = t.Hostname
		}
		return []listener{{name: "PLAINTEXT", at: address{port: "9092"}, preset: true}}, []listener{{name: "PLAINTEXT", at: at}}
	}
	for _, l := range given {
		bound = append(bound, listener{name: l.name, at: address{port: l.at.port}})
	}
	return bound, given
}

// serve sets --kafka-addr.
func (t *translation) serve(all listeners) {
	closed := slices.Contains([]string{"no", "false", "0"}, strings.ToLower(t.env["ALLOW_PLAINTEXT_LISTENER"]))
	if closed && !all.any(config.Protocol.SASL) && !all.any(config.Protocol.TLS) {
		t.reject("no listener is protected, which ALLOW_PLAINTEXT_LISTENER forbids: name one with SASL or SSL in %s", t.variable("listeners"))
	}
	shared := t.sharedTLS()
	t.takeOwn(all.controller, "ssl.") // Nodes authenticate each other with the certificates in --certs-dir.
	var addrs []string
	for i, l := range all.clients {
		addr := t.scheme(l) + l.at.String() + "?name=" + url.QueryEscape(l.name)
		if i > 0 || !t.node.IsGiven("advertised-kafka-addr") {
			addr += "&advertised=" + l.advertised.String()
		}
		if l.protocol.TLS() {
			addr += t.tlsOptions(l, shared)
		}
		if l.protocol != config.Plaintext && t.node.IsGiven("kafka-addr") {
			t.reject("--kafka-addr would replace the listener %s, which asks for %s: remove one of the two", l.name, l.protocol)
		}
		if _, named := t.node.Kafka[config.AuthorizerClass]; !named && l.protocol != config.Plaintext {
			t.node.Kafka[config.AuthorizerClass] = "" // Kafka authenticates without authorizing, unless it is given a class.
		}
		addrs = append(addrs, addr)
	}
	if len(addrs) > 0 {
		t.node.Suggest("kafka-addr", strings.Join(addrs, ","), t.variable("listeners"))
	}
}

// scheme returns the beginning of a listener in --kafka-addr. It is empty if nobody has chosen the protocol, so that
// the node's own settings decide.
func (t *translation) scheme(l listener) string {
	if l.preset && l.protocol == config.Plaintext && !t.allowsPlaintext() {
		return ""
	}
	return strings.ToLower(string(l.protocol)) + "://"
}

func (t *translation) allowsPlaintext() bool {
	return slices.Contains([]string{"yes", "true", "1"}, strings.ToLower(t.env["ALLOW_PLAINTEXT_LISTENER"]))
}

// dotted normalizes the separators in a name, because most files write SASL_HOST where the images expect SASL__HOST.
var dotted = strings.NewReplacer("_", ".", "-", ".")

// takeOwn consumes a listener's own configs, listener.name.NAME.REST, in which REST begins with prefix. It returns them
// keyed by REST.
func (t *translation) takeOwn(l listener, prefix string) map[string]string {
	own := map[string]string{}
	for name := range t.node.Kafka {
		rest, ok := strings.CutPrefix(dotted.Replace(name), "listener.name."+dotted.Replace(strings.ToLower(l.name))+".")
		if ok && strings.HasPrefix(rest, prefix) && (prefix != "ssl." || tlsConfig.MatchString(rest)) {
			own[rest] = t.take(name)
		}
	}
	return own
}
