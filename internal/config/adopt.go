package config

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
)

// adopt maps Kafka's broker configs to the equivalent node settings, unless those were set explicitly.
// It adds warnings for the operator to notes, and errors that prevent startup to problems. hostname is
// os.Hostname.
func (n *Node) adopt(hostname func() (string, error)) {
	for _, name := range slices.Sorted(maps.Keys(n.Kafka)) {
		n.setBroker(name, n.Kafka[name])
	}

	// adoptListeners removes these configs, and reports their errors.
	bound, _ := parseListeners(n.Kafka["listeners"])
	advertised, _ := parseListeners(n.Kafka["advertised.listeners"])

	n.adoptListeners(hostname)
	n.takeName("log.dirs", "log.dir")
	n.takeName("node.id", "broker.id")
	if dirs := SplitList(n.Kafka["log.dir"]); len(dirs) > 1 {
		n.note("log.dirs names several directories, and only the first is used: a node has one data directory")
		n.Kafka["log.dir"] = dirs[0]
	}
	for _, name := range slices.Sorted(maps.Keys(n.Kafka)) {
		value := strings.TrimSpace(n.Kafka[name])
		flag, own := ownFlags[name]
		if !own {
			continue
		}
		if name == "broker.id" && value == "-1" ||
			strings.HasPrefix(name, "max.connections") && value == fmt.Sprint(unlimited) {
			value = "" // the same as unset
		}
		value, caveat := asFlagValue(name, value)
		switch s, origin := settingNamed(flag), cmp.Or(n.written[name], name); {
		case value == "" && Brokers.index[name].Type != Boolean: // An empty boolean is an error, as in Kafka.
		case !n.given[flag]:
			n.apply(s, value, origin)
			if caveat != "" {
				n.note("%s", caveat)
			}
		case n.fromFile[name]:
			overridden(n, s, value, origin)
		case !sameValue(n, s, value):
			n.problem(kafkaSetting, "%s=%s contradicts --%s=%s: remove one of them", name, clip(value), flag, s.get(n))
		}
		delete(n.Kafka, name)
	}
	n.checkPeers(slices.Concat(bound, advertised), hostname)
}

// takeName moves the value of one config to another.
func (n *Node) takeName(from, to string) {
	value, ok := n.Kafka[from]
	if delete(n.Kafka, from); ok && strings.TrimSpace(value) != "" {
		if other := n.Kafka[to]; other != "" && other != value {
			n.note("%s=%s is not used: %s=%s overrides it", to, other, from, value)
		}
		n.Kafka[to], n.fromFile[to] = value, n.fromFile[from]
		if n.written == nil {
			n.written = map[string]string{}
		}
		n.written[to] = from
	}
}

func (n *Node) note(format string, args ...any) {
	n.notes = append(n.notes, fmt.Sprintf(format, args...))
}

// Notes returns lines for the log about settings that were given and are not used as given.
func (n *Node) Notes() []string {
	return n.Conceal(slices.Concat(n.notes, unusedListeners(n), unusedFlags(n), kerberosNotes(n), unusedConfigs(n.Kafka), replicationNotes(n)))
}

const protocolMap = "listener.security.protocol.map"

// listener is an element of Kafka's listeners: NAME://host:port.
type listener struct {
	name, host, port string
	// scheme is plaintext:// if Kafka's configs choose that protocol, and empty if they choose none.
	scheme string
}

func (l listener) String() string { return l.name + "://" + l.addr() }

func (l listener) addr() string { return net.JoinHostPort(l.host, l.port) }

func parseListeners(value string) (out []listener, err error) {
	for _, part := range SplitList(value) {
		name, addr, ok := strings.Cut(part, "://")
		host, port, err := net.SplitHostPort(addr)
		if !ok || err != nil {
			return nil, fmt.Errorf("%s is not NAME://host:port", clip(part))
		}
		out = append(out, listener{name: strings.ToUpper(name), host: host, port: port})
	}
	return out, nil
}

// adoptListeners sets --kafka-addr and --advertised-kafka-addr from Kafka's listeners and
// advertised.listeners. Of several listeners for clients the first one is used.
func (n *Node) adoptListeners(hostname func() (string, error)) {
	protocols := map[string]string{}
	for _, pair := range SplitList(n.Kafka[protocolMap]) {
		name, protocol, _ := strings.Cut(pair, ":")
		protocols[strings.ToUpper(strings.TrimSpace(name))] = strings.ToUpper(strings.TrimSpace(protocol))
	}
	controllers := SplitList(strings.ToUpper(n.Kafka["controller.listener.names"]))
	read := func(config string) (clients []listener) {
		value := n.Kafka[config]
		delete(n.Kafka, config)
		all, err := parseListeners(value)
		if err != nil {
			n.problem(kafkaSetting, "%s: %v", config, err)
		}
		for _, l := range all {
			protocol, mapped := protocols[l.name]
			if !mapped {
				protocol = l.name
			}
			if protocol == string(Plaintext) {
				l.scheme = "plaintext://"
			}
			switch {
			case protocol == "SSL" || strings.HasPrefix(protocol, "SASL_"):
				n.problem(kafkaSetting, "%s: %s %s", config, l, refusedProtocol(protocol))
			case !slices.Contains(controllers, l.name):
				clients = append(clients, l)
			default:
				n.note("%s: %s is not used: nodes reach each other at --raft-addr", config, l)
			}
		}
		return clients
	}
	listeners, advertised := read("listeners"), read("advertised.listeners")
	if n.given["kafka-addr"] {
		overriddenListeners(n, listeners, advertised)
		return
	}
	if len(listeners)+len(advertised) == 0 {
		if n.Kafka[zooKeeper] != "" || n.Kafka["process.roles"] != "" { // Kafka needs one of these to start.
			n.note("listeners is not set: Kafka then listens on all interfaces, and this node only on %s. "+
				"For clients on other machines, add listeners=PLAINTEXT://:9092", n.KafkaAddr)
		}
		return
	}
	var at listener
	from := "listeners"
	if len(listeners) > 0 {
		at = listeners[0]
	} else {
		at = listener{port: "9092", scheme: advertised[0].scheme} // Kafka's default
		from = "advertised.listeners"
	}
	n.adoptAs("kafka-addr", at.scheme+at.addr(), from)
	advertise := at
	if len(advertised) > 0 {
		from = "advertised.listeners"
	}
	if i := slices.IndexFunc(advertised, func(l listener) bool { return l.name == at.name }); i >= 0 {
		advertise = advertised[i]
	} else if len(advertised) > 0 {
		advertise = advertised[0]
	}
	furtherListeners(n, listeners, advertised, advertise)
	if n.given["advertised-kafka-addr"] {
		if len(advertised) > 0 {
			overridden(n, settingNamed("advertised-kafka-addr"), advertise.addr(), from)
		}
		return
	}
	if advertise.host == "" { // Kafka advertises the machine's name then
		name, err := hostname()
		if err != nil || name == "" {
			return // Validate asks for --advertised-kafka-addr
		}
		advertise.host = name
		n.note("clients are told to connect to %s; set --advertised-kafka-addr if they reach this node elsewhere", net.JoinHostPort(name, advertise.port))
	}
	n.adoptAs("advertised-kafka-addr", advertise.addr(), from)
}

// adoptAs sets a setting from one of Kafka's configs.
func (n *Node) adoptAs(flag, value, from string) {
	n.apply(settingNamed(flag), value, from)
}

// refusedProtocol explains why a secured listener in Kafka's configs is rejected.
func refusedProtocol(protocol string) string {
	if protocol == string(SSL) {
		return "asks for SSL, and Kafka's settings do not say where Chronik finds its certificates: " +
			"remove the listener there, and give it with --kafka-addr ssl://host:port and --certs-dir"
	}
	return "asks for " + protocol + ", and Kafka's settings do not define the users: remove the listener there, and give it with --kafka-addr " +
		strings.ToLower(protocol) + "://host:port and --bootstrap-user-file"
}
