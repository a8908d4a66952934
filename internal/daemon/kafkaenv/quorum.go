package kafkaenv

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/chronik-go/chronik/internal/config"
)

const (
	votersConfig = "controller.quorum.voters"
	// brokersPort is the default Raft port of a broker that has no controller listener.
	brokersPort = "5001"
)

// joinQuorum translates the controller quorum's voters into --peers, and the controller listener into --raft-addr.
func (t *translation) joinQuorum(all listeners) {
	roles := list(t.take("process.roles"))
	between := t.betweenBrokers(all)
	peers, own := t.voters()
	if len(roles) > 0 && !slices.Contains(roles, "broker") {
		t.reject("%s lacks broker, but every node of Chronik holds records: remove this service, "+
			"and name the brokers in their %s, each with a free port", t.origin("process.roles"), t.variable(votersConfig))
		return
	}
	if len(peers) == 0 && len(t.node.Peers) == 0 {
		t.mayRunAlone(all, len(roles) == 0 || slices.Contains(roles, "controller"))
		return
	}
	alone := len(peers) == 1 && own.port != "" && len(t.node.Peers) == 0
	reason := t.protection(all, between)
	exposed := reason != "" && t.node.CertsDir == "" && t.node.PeerTLS != config.PeerTLSOff
	if alone && (exposed || loopback(own.host) || wildcard(own.host)) {
		return // It needs no port for other nodes.
	}
	if exposed {
		// The node's own check reports no second problem for this flag.
		t.node.Reject("certs-dir", reason+", but any program could join the cluster as a node: give each node a certificate "+
			"(chronik cert node) in CHRONIK_CERTS_DIR, or accept that on a private network with CHRONIK_PEER_TLS=off")
	}
	secured := all.any(func(p config.Protocol) bool { return p != config.Plaintext })
	if secured && reason == "" && t.node.CertsDir == "" && t.node.PeerTLS == "" {
		t.node.Suggest("peer-tls", config.PeerTLSOff, "the PLAINTEXT listener between brokers")
	}
	if len(peers) == 0 {
		return
	}
	origin := t.variable(votersConfig)
	at := cmp.Or(all.controller.at, address{everywhere, cmp.Or(own.port, brokersPort)})
	if loopback(own.host) {
		at.host = own.host
	}
	if own.port == "" && !t.node.IsGiven("raft-addr") {
		t.node.Suggest("advertised-raft-addr", address{cmp.Or(between.advertised.host, t.Hostname), at.port}.String(), origin)
	}
	t.node.Suggest("peers", strings.Join(peers, ","), origin)
	t.node.Suggest("raft-addr", at.String(), origin)
}

func (t *translation) nodeID() string {
	if t.node.IsGiven("node-id") {
		return fmt.Sprint(t.node.NodeID)
	}
	return cmp.Or(t.get("node.id"), t.get("broker.id"))
}

// voter matches ID@host:port. The initial controllers of KIP-853 add the id of a directory.
var voter = regexp.MustCompile(`^(\d+)@(?:\[(.*)\]|([^:]*)):(\d+)(?::[\w-]+)?$`)

// voters returns the elements of --peers, and this node's address among them, if any.
func (t *translation) voters() (peers []string, own address) {
	for _, text := range list(cmp.Or(t.take(votersConfig), t.env["KAFKA_INITIAL_CONTROLLERS"])) {
		m := voter.FindStringSubmatch(text)
		if m == nil {
			t.reject("%s: %q is not ID@host:port", t.origin(votersConfig), text)
			continue
		}
		at := address{m[2] + m[3], m[4]}
		if m[1] == t.nodeID() {
			own = at
		}
		peers = append(peers, m[1]+"@"+at.String())
	}
	return peers, own
}

// betweenBrokers returns the listener over which Kafka would replicate.
func (t *translation) betweenBrokers(all listeners) listener {
	protocol := cmp.Or(strings.ToUpper(t.take("security.inter.broker.protocol")), string(config.Plaintext))
	name := cmp.Or(strings.ToUpper(t.take("inter.broker.listener.name")), protocol)
	for _, l := range all.clients {
		if l.name == name {
			return l
		}
	}
	return listener{protocol: config.Protocol(protocol)}
}

// protection returns why the port for other nodes must not be open to everyone, or "".
func (t *translation) protection(all listeners, between listener) string {
	switch {
	case all.controller.protocol != config.Plaintext:
		return "the controllers' listener asks for " + string(all.controller.protocol)
	case between.protocol != config.Plaintext:
		return "the listener between brokers asks for " + string(between.protocol)
	case t.get(config.AuthorizerClass) != "":
		return t.origin(config.AuthorizerClass) + " asks for ACLs"
	case len(all.clients) > 0 && !all.any(func(p config.Protocol) bool { return p == config.Plaintext }):
		return "all listeners are protected"
	}
	return ""
}

// mayRunAlone refuses a node without voters if its settings suggest that there are other nodes.
func (t *translation) mayRunAlone(all listeners, controller bool) {
	const serversConfig = "controller.quorum.bootstrap.servers"
	var sign string
	switch servers := list(t.take(serversConfig)); {
	case !controller:
		sign = t.origin("process.roles") + " lacks controller"
	case len(servers) > 1, len(servers) == 1 && !t.isOwn(servers[0], all):
		sign = t.origin(serversConfig) + " names other nodes without their ids"
	default:
		sign = t.sharesZooKeeper()
	}
	if sign != "" {
		t.reject("%s, and this node would bootstrap a cluster of its own: give all nodes the same "+
			"%s=1@host1:9099,2@host2:9099,… with their ids and a free port. A single node names only itself", sign, t.variable(votersConfig))
	}
}

func (t *translation) isOwn(server string, all listeners) bool {
	host, port, _ := net.SplitHostPort(server)
	named := func(l listener) bool { return l.advertised.host == host }
	return port == all.controller.at.port &&
		(loopback(host) || host == t.Hostname || named(all.controller) || slices.ContainsFunc(all.clients, named))
}

// sharesZooKeeper describes any evidence that other brokers use the same ZooKeeper, or returns "".
func (t *translation) sharesZooKeeper() string {
	set := map[string]string{}
	if t.bitnami {
		set["offsets.topic.replication.factor"] = "1" // the default of that image
	}
	maps.Copy(set, t.node.Kafka)

	id, _ := strconv.Atoi(t.nodeID())
	return config.SharesZooKeeper(set, id, func(name string) string { return cmp.Or(t.origins[name], t.variable(name)) })
}
