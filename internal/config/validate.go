package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Problem is one thing wrong with a node's configuration.
type Problem struct {
	// Flag is the flag to change, without dashes: "raft-addr". It is empty if the problem concerns
	// no flag.
	Flag string
	// Text describes the problem and suggests a fix.
	Text string
}

// String is one line for a terminal.
func (p Problem) String() string {
	if p.Flag == "" {
		return p.Text
	}
	return "--" + p.Flag + ": " + p.Text
}

// ValidationError lists every problem of a configuration.
type ValidationError struct{ Problems []Problem }

// Error is one line for one problem, else a list with a line for each.
func (e *ValidationError) Error() string {
	if len(e.Problems) == 1 {
		return "configuration: " + e.Problems[0].String()
	}
	lines := make([]string, 0, len(e.Problems)+1)
	lines = append(lines, fmt.Sprintf("configuration: %d problems", len(e.Problems)))
	for _, p := range e.Problems {
		lines = append(lines, "  "+p.String())
	}
	return strings.Join(lines, "\n")
}

// Validate checks all of the configuration at once. The error is a *ValidationError that lists
// every problem found, those of reading flags, environment and file first.
func (n *Node) Validate() error {
	v := &validator{n: n, out: slices.Clone(n.problems)}
	v.identity()
	v.peers()
	v.raft()
	v.kafka()
	v.certificates()
	v.protection()
	v.policies()
	v.admin()
	v.api(v.n.Registry, RegistryPort, "the schema registry")
	v.api(v.n.HTTP, HTTPPort, "--http-addr")
	v.remote()
	v.remoteReplication()
	v.clashes()
	v.kafkaConfigs()
	v.oauth()
	v.kerberos()
	v.groups()
	v.oidc()
	v.limits()
	for i, p := range v.out {
		v.out[i] = n.explain(p)
	}
	if len(v.out) > 0 {
		return &ValidationError{Problems: v.out}
	}
	return nil
}

type validator struct {
	n   *Node
	out []Problem
}

// bad adds a problem for a flag. It does nothing if the flag's value could not be parsed: that is reported already, and
// the value being checked is not the one that was given.
func (v *validator) bad(flag, format string, args ...any) {
	for _, p := range v.n.problems {
		if p.Flag == flag && flag != kafkaSetting { // --kafka-config may have several problems.
			return
		}
	}
	v.out = append(v.out, Problem{Flag: flag, Text: fmt.Sprintf(format, args...)})
}

func (v *validator) identity() {
	n := v.n
	switch {
	case !n.hasID() && len(n.Peers) > 0:
		v.bad("node-id", "missing: a node with --peers needs an id of its own, for example --node-id 1")
	case n.NodeID < 0:
		v.bad("node-id", "%d is not a node id: ids begin at 0", n.NodeID)
	}
	if strings.TrimSpace(n.DataDir) == "" {
		v.bad("data-dir", "missing: the node needs a directory of its own, for example --data-dir ./data")
	}
}

func (v *validator) peers() {
	if listed := len(v.n.Peers); listed > MaxNodes {
		v.bad("peers", "%d nodes are listed, and a cluster has at most %d", listed, MaxNodes)
	}

	ids := map[int32]bool{}
	addrs := map[string]int32{}
	for _, p := range v.n.Peers {
		if p.ID < 0 {
			v.bad("peers", "%d is not a node id: ids begin at 0", p.ID)
		}
		if ids[p.ID] {
			v.bad("peers", "node id %d is listed twice: each node needs its own id", p.ID)
		}
		ids[p.ID] = true
		host, port, err := splitAddr(p.Addr)
		switch {
		case err != nil:
			v.bad("peers", "node %d: %v", p.ID, err)
			continue
		case wildcard(host):
			v.bad("peers", "node %d: peers can't connect to %q: name the node's host", p.ID, p.Addr)
		case port == 0:
			v.bad("peers", "node %d: peers can't connect to port 0 of %q", p.ID, p.Addr)
		}
		if other, ok := addrs[p.Addr]; ok && other != p.ID {
			v.bad("peers", "nodes %d and %d have the same address %s", other, p.ID, p.Addr)
		}
		addrs[p.Addr] = p.ID
	}
}

func (v *validator) raft() {
	n := v.n
	if n.RaftAddr == "" {
		if len(n.Peers) > 0 {
			v.bad("raft-addr", "missing: a node with --peers must listen for them, for example --raft-addr 0.0.0.0:5001")
		}
		if n.AdvertisedRaftAddr != "" {
			v.bad("advertised-raft-addr", "has no effect without --raft-addr")
		}
		return
	}
	host, _, err := splitAddr(n.RaftAddr)
	if err != nil {
		v.bad("raft-addr", "%v", err)
		return
	}
	if n.AdvertisedRaftAddr != "" {
		h, p, err := splitAddr(n.AdvertisedRaftAddr)
		switch {
		case err != nil:
			v.bad("advertised-raft-addr", "%v", err)
		case wildcard(h) || p == 0:
			v.bad("advertised-raft-addr", "peers can't connect to %q: name this node's host and port", n.AdvertisedRaftAddr)
		default:
			v.clashWithPeer("advertised-raft-addr", n.AdvertisedRaftAddr)
		}
		return
	}
	if !v.listsSelf() {
		if wildcard(host) {
			v.bad("raft-addr", "%q stands for every address of this machine, and peers can't connect to that: "+
				"add this node to --peers, or set --advertised-raft-addr", n.RaftAddr)
		} else {
			v.clashWithPeer("raft-addr", n.RaftAddr)
		}
	} else if !wildcard(host) && n.PeerAddr() != n.RaftAddr {
		v.clashWithPeer("raft-addr", n.RaftAddr) // the command line may have been copied from another node
	}
}

func (v *validator) listsSelf() bool {
	return slices.ContainsFunc(v.n.Peers, func(p Peer) bool { return p.ID == v.n.ID() })
}

func (v *validator) clashWithPeer(flag, addr string) {
	if !v.n.hasID() {
		return // identity has reported the missing node id
	}
	for _, p := range v.n.Peers {
		if p.ID != v.n.ID() && p.Addr == addr {
			v.bad(flag, "--peers gives %s as the address of node %d", addr, p.ID)
		}
	}
}

func (v *validator) kafka() {
	n := v.n
	listeners, errs := n.listeners()
	for _, err := range errs {
		v.bad("kafka-addr", "%v", err)
	}
	if n.AdvertisedKafkaAddr != "" {
		h, _, err := splitAddr(n.AdvertisedKafkaAddr)
		switch {
		case err != nil:
			v.bad("advertised-kafka-addr", "%v", err)
			return
		case wildcard(h):
			v.bad("advertised-kafka-addr", "clients can't connect to %q: name this node's host", n.AdvertisedKafkaAddr)
			return
		}
	}
	for _, l := range listeners {
		host, _, _ := splitAddr(l.Addr)
		switch {
		case l.Protocol.TLS() && l.CertsDir == "":
			v.bad("certs-dir", "missing: the listener %s needs certificates (chronik cert makes them)", l)
		case wildcard(l.Host):
			v.bad("advertised-kafka-addr", "missing: --kafka-addr %s stands for every address of this machine, and "+
				"clients can't connect to that: set the host and port at which they reach this node", l.Addr)
		case l.Host == host && loopback(host) && v.remotePeers():
			v.bad("advertised-kafka-addr", "missing: the peers are on other hosts, but only clients on this host can "+
				"reach --kafka-addr %s: listen on another address, and set the host and port at which clients "+
				"reach this node", l.Addr)
		}
	}
}

// certificates checks the settings related to certs-dir.
func (v *validator) certificates() {
	n := v.n
	switch {
	case !slices.Contains([]string{"", PeerTLSOff, PeerTLSOptional, PeerTLSRequired}, n.PeerTLS):
		v.bad("peer-tls", "%q is not off, optional or required", n.PeerTLS)
	case n.PeerSecurity() != PeerTLSOff && n.CertsDir == "":
		v.bad("certs-dir", "missing: --peer-tls %s needs certificates (chronik cert makes them)", n.PeerTLS)
	}
	if n.ClientCA != "" && n.CertsDir == "" {
		v.bad("certs-dir", "missing: --client-ca replaces its ca.crt for clients; a listener with certs=DIR uses ca.crt in DIR")
	}
	names := map[string]int32{}
	for _, p := range n.PeerNames {
		if other, ok := names[p.Addr]; p.ID < 0 || p.Addr == "" || ok && other != p.ID {
			v.bad("peer-names", "%d@%s: an element is the id of a node, @, and a name that only its certificate has", p.ID, clip(p.Addr))
		}
		names[p.Addr] = p.ID
	}
}

func (v *validator) remotePeers() bool {
	return slices.ContainsFunc(v.n.Peers, func(p Peer) bool {
		host, _, err := splitAddr(p.Addr)
		return err == nil && p.ID != v.n.ID() && !loopback(host)
	})
}

func (v *validator) admin() {
	if v.n.AdminAddr == "" {
		return
	}
	if _, _, err := splitAddr(v.n.AdminAddr); err != nil {
		v.bad("admin-addr", "%v", err)
	}
	if !slices.Contains([]string{"", ForEveryone, ForUsers, ConsoleOff}, v.n.ConsoleAccess) {
		v.bad("console-access", "%s is not everyone, users or off", clip(v.n.ConsoleAccess))
	}
	switch {
	case !slices.Contains([]string{"", ForEveryone, ForUsers, ForAdmins, ForLocal}, v.n.MetricsAccess):
		v.bad("metrics-access", "%s is not everyone, users, admins or local", clip(v.n.MetricsAccess))
	case slices.Contains([]string{ForUsers, ForAdmins}, v.n.MetricsAccess) && v.n.CertsDir == "" && !v.n.AdminIsLocal():
		v.bad("certs-dir", "missing: --metrics-access %s needs certificates (chronik cert makes them), because "+
			"passwords are not accepted without TLS", v.n.MetricsAccess)
	case v.n.MetricsTokenFile != "" && v.n.CertsDir == "" && !v.n.AdminIsLocal():
		v.bad("certs-dir", "missing: --metrics-token-file needs certificates (chronik cert makes them), because tokens are not accepted without TLS")
	}
}

// clashes finds listeners that need the same port.
func (v *validator) clashes() {
	n := v.n
	type address struct{ flag, addr string }
	var listeners []address
	for _, l := range n.Listeners() {
		listeners = append(listeners, address{"kafka-addr", l.Addr})
	}
	listeners = append(listeners, address{"raft-addr", n.RaftAddr}, address{"admin-addr", n.AdminAddr}, address{"schema-registry-addr", n.Registry.Addr},
		address{"http-addr", n.HTTP.Addr})
	for i, a := range listeners {
		for _, b := range listeners[:i] {
			if samePort(a.addr, b.addr) {
				v.bad(a.flag, "%s and --%s %s use the same port: choose another one", a.addr, b.flag, b.addr)
			}
		}
	}
}

// samePort reports whether two addresses can't both be listened on.
func samePort(a, b string) bool {
	ha, pa, errA := splitAddr(a)
	hb, pb, errB := splitAddr(b)
	if errA != nil || errB != nil || pa != pb || pa == 0 {
		return false
	}
	return ha == hb || wildcard(ha) || wildcard(hb) || loopback(ha) && loopback(hb) && (ha == "localhost" || hb == "localhost")
}

func (v *validator) kafkaConfigs() {
	n := v.n
	for _, name := range slices.Sorted(maps.Keys(n.Kafka)) {
		d, err := Brokers.Find(name)
		if unsafe := refuseSecurity(name, n.Kafka[name]); unsafe != nil {
			v.bad("kafka-config", "%v", unsafe)
			continue
		}
		switch flag, own := ownFlags[name]; {
		case err != nil:
			v.bad("kafka-config", "%v%s", err, meantConfig(name))
		case own:
			v.bad("kafka-config", "%s is set by --%s", name, flag)
		default:
			_, err := d.FromTyped(n.Kafka[name])
			if err == nil {
				err = d.Validate(n.Kafka[name])
			}
			if err != nil {
				v.bad("kafka-config", "%v", err)
			}
		}
	}
}

// ownFlags maps the broker configs that have an equivalent flag to that flag. Only the flag holds the value, so that
// the two can't disagree.
var ownFlags = map[string]string{
	"node.id": "node-id", "broker.id": "node-id", "broker.rack": "rack", "listeners": "kafka-addr",
	"advertised.listeners": "advertised-kafka-addr", "log.dir": "data-dir", "log.dirs": "data-dir",
	"num.partitions": "num-partitions", "default.replication.factor": "replication-factor",
	"auto.create.topics.enable": "auto-create-topics", "socket.request.max.bytes": "max-request-bytes",
	"max.connections": "max-connections", "max.connections.per.ip": "max-connections-per-addr",
	"connections.max.idle.ms": "idle-timeout",
}

// limits checks each setting against its limit in the table.
func (v *validator) limits() {
	for _, s := range settings() {
		if s.check == nil {
			continue
		}
		if reason := s.check(v.n); reason != "" {
			v.bad(s.name, "%s", reason)
		}
	}
}
