package config

import (
	"net"
	"slices"
	"strconv"
	"strings"
)

// This file finds out whether Kafka's configs describe one broker of a larger cluster. Without --peers, each broker of
// that cluster would bootstrap a cluster of its own. The hosts in these configs are never resolved or dialled.

const (
	quorumVoters  = "controller.quorum.voters"
	quorumServers = "controller.quorum.bootstrap.servers"
)

// PeersAdvice says how the brokers of one Kafka cluster become one Chronik cluster.
const PeersAdvice = "If the Kafka cluster has other brokers, give every node the same --peers 1@host:port,2@host:port,…, " +
	"and its own --raft-addr. Nodes that have already formed separate clusters can't merge their data."

// MayLackPeers reports whether the node has no --peers, although its Kafka configs suggest that there are other brokers.
func (n *Node) MayLackPeers() bool { return n.mayLackPeers }

// checkPeers reports a node without --peers whose Kafka configs refer to other servers. Several controllers are a
// problem. All other signs get only a warning, because the files of single brokers have them too. It must run after
// the node's id is known. listeners has all of Kafka's listeners and advertised listeners.
func (n *Node) checkPeers(listeners []listener, hostname func() (string, error)) {
	if len(n.Peers) > 1 {
		return
	}
	if len(n.Peers) == 1 {
		n.checkOnlyPeer()
		return
	}
	for _, name := range []string{quorumVoters, quorumServers} {
		if others := SplitList(n.Kafka[name]); len(others) > 1 {
			n.mayLackPeers = true
			n.problem("peers", "missing: %s names %d nodes, but without --peers this node would form a cluster of its "+
				"own. Give every node the same --peers 1@host:port,2@host:port,…, and its own --raft-addr",
				name, len(others))
			return
		}
	}
	if n.KafkaEnv {
		return // Package kafkaenv has applied its own rules.
	}

	machine, _ := hostname() // Without a name, only the listeners identify the node.
	if sign := otherBrokers(n.Kafka, n.ID(), listeners, machine); sign != "" {
		n.mayLackPeers = true
		n.note("%s, but without --peers this node does not look for other brokers, and forms a cluster of its own. "+
			"%s If this is the only broker, remove that config", sign, PeersAdvice)
	}
}

// checkOnlyPeer warns if --peers names only this node, although Kafka's configs name several controllers.
func (n *Node) checkOnlyPeer() {
	for _, name := range []string{quorumVoters, quorumServers} {
		if others := SplitList(n.Kafka[name]); len(others) > 1 && n.Peers[0].ID == n.ID() {
			n.note("%s names %d nodes, but --peers only this one, which therefore forms a cluster of its own", name, len(others))
			return
		}
	}
}

// otherBrokers returns a clause that names the config which suggests other brokers, or "". set names at most one
// controller.
func otherBrokers(set map[string]string, id int32, listeners []listener, machine string) string {
	roles := SplitList(set["process.roles"])
	voter, _, hasVoter := strings.Cut(set[quorumVoters], "@")
	server := strings.TrimSpace(set[quorumServers])

	switch {
	case strings.TrimSpace(set["zookeeper.connect"]) != "":
		return "zookeeper.connect is set"
	case len(roles) > 0 && !(slices.Contains(roles, "broker") && slices.Contains(roles, "controller")):
		return "process.roles gives this node only one of the two roles"
	case hasVoter && strings.TrimSpace(voter) != strconv.Itoa(int(id)):
		return quorumVoters + " names another node"
	case !hasVoter && server != "" && !isOwnAddress(server, listeners, machine):
		return quorumServers + " names another node"
	}
	return ""
}

// isOwnAddress reports whether host:port is the address of one of the node's listeners, as far as the names tell.
func isOwnAddress(addr string, listeners []listener, machine string) bool {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}

	ownPort := slices.ContainsFunc(listeners, func(l listener) bool { return l.port == port })
	ownHost := slices.ContainsFunc(listeners, func(l listener) bool { return strings.EqualFold(l.host, host) })
	return ownPort && (ownHost || loopback(host) || strings.EqualFold(host, machine))
}
