package config

import (
	"cmp"
	"fmt"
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
	zooKeeper     = "zookeeper.connect"
)

// PeersAdvice says how the brokers of one Kafka cluster become one Chronik cluster.
const PeersAdvice = "If the Kafka cluster has other brokers, give every node the same --peers 1@host:port,2@host:port,…, " +
	"and its own --raft-addr. Nodes that have already formed separate clusters can't merge their data."

// MayLackPeers reports whether the node has no --peers, although its Kafka configs suggest that there are other brokers.
func (n *Node) MayLackPeers() bool { return n.mayLackPeers }

// checkPeers keeps a node without --peers from bootstrapping a cluster if its Kafka configs refer to other brokers. It
// must run after the node's id is known. listeners has all of Kafka's listeners and advertised listeners.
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
	sign := otherBrokers(n.Static(), n.ID(), listeners, machine)
	if sign != "" && !n.hasStarted() {
		n.problem("peers", "missing: %s, so each broker would form a cluster of its own, and clients would see only some "+
			"records. Give every node the same --peers 1@host:port,2@host:port,…, and its own --raft-addr, or remove "+
			"%s if this is the only broker", sign, quorumConfigs(n.Kafka))
		return
	}

	// The file of a single broker with ZooKeeper can't be told from those of two brokers with the ids 0 and 1 that
	// replicate nothing.
	if sign != "" || strings.TrimSpace(n.Kafka[zooKeeper]) != "" {
		n.mayLackPeers = true
		n.note("%s, but without --peers this node does not look for other brokers. %s If this is the only broker, remove %s",
			cmp.Or(sign, zooKeeper+" is set"), PeersAdvice, quorumConfigs(n.Kafka))
	}
}

// quorumConfigs lists the configs in set by which a Kafka broker finds its cluster.
func quorumConfigs(set map[string]string) string {
	names := []string{zooKeeper, "process.roles", quorumVoters, quorumServers}
	return strings.Join(slices.DeleteFunc(names, func(name string) bool { return set[name] == "" }), " and ")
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
	case strings.TrimSpace(set[zooKeeper]) != "":
		return SharesZooKeeper(set, int(id), func(name string) string { return name })
	case len(roles) > 0 && !(slices.Contains(roles, "broker") && slices.Contains(roles, "controller")):
		return "process.roles gives this node only one of the two roles"
	case hasVoter && strings.TrimSpace(voter) != strconv.Itoa(int(id)):
		return quorumVoters + " names another node"
	case !hasVoter && server != "" && !isOwnAddress(server, listeners, machine):
		return quorumServers + " names another node"
	}
	return ""
}

// SharesZooKeeper describes any evidence in a broker's configs that other brokers use the same ZooKeeper, or returns "".
// Only ZooKeeper knows for certain, but a single broker normally has the id 0, 1 or 1001, and replication factors of 1.
// written returns the name by which the operator gives a config.
func SharesZooKeeper(set map[string]string, id int, written func(name string) string) string {
	const offsets = "offsets.topic.replication.factor"
	const sign = "Chronik does not ask ZooKeeper for other brokers, but "
	if strings.TrimSpace(set[zooKeeper]) == "" {
		return ""
	}

	// ZooKeeper gives 1001 to the first broker without an id, and users copy that id into their files.
	if id > 1 && id != 1001 {
		return sign + fmt.Sprintf("the id %d suggests some", id)
	}
	for _, name := range []string{offsets, "default.replication.factor"} {
		if replicas, _ := strconv.Atoi(strings.TrimSpace(set[name])); replicas > 1 {
			return sign + written(name) + " suggests some"
		}
	}
	if strings.TrimSpace(set[offsets]) == "" {
		return sign + "Kafka needs three without " + written(offsets) + "=1"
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
