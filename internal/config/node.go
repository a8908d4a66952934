package config

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Defaults of a node.
const (
	DefaultNodeID    = 1
	defaultKafkaAddr = "localhost:9092"
	defaultAdminAddr = "localhost:9644"
	defaultDataDir   = "./data"

	defaultMaxFrameBytes         = 100 << 20
	defaultMaxConnections        = 10000
	defaultMaxConnectionsPerAddr = 2000
	defaultSessions              = 2000
	defaultSessionPartitions     = 500_000
	defaultPeerCalls             = 8192
	defaultIdleTimeout           = 10 * time.Minute
	defaultRequestMemory         = 48 << 20
	defaultFetchMemory           = 48 << 20
	defaultDecodedMemory         = 32 << 20
	defaultResponseMemory        = 32 << 20
	defaultPeerMemory            = 128 << 20
	defaultInflateMemory         = 160 << 20
	DefaultCleanerMemory         = 128 << 20
	defaultGroupMemory           = 128 << 20
	defaultProducerMemory        = 256 << 20
	defaultRemoteMemory          = 256 << 20
	defaultWALFileBytes          = 64 << 20
	defaultWALMaxBytes           = 512 << 20
	defaultWALCacheBytes         = 32 << 20
	defaultMaxOpenFiles          = 1024
	DefaultElectionTimeout       = time.Second
	defaultHeartbeatInterval     = 300 * time.Millisecond

	// MaxPartitionsPerTopic bounds one topic, and so the number of partitions that a single request
	// can make a cluster build.
	MaxPartitionsPerTopic = 10000
	// autoReplication is the replication factor of topics created without one, if the cluster has at least that many
	// nodes.
	autoReplication = 3
)

// Peer is an element of --peers: a node of the cluster.
type Peer struct {
	ID int32
	// Addr is the host:port at which this node reaches the peer's raft listener.
	Addr string
}

// Peers lists the nodes that form a cluster. It may or may not contain the node itself.
type Peers []Peer

// String is the form that parsePeers reads: 1@h1:5001,2@h2:5001.
func (p Peers) String() string {
	parts := make([]string, len(p))
	for i, peer := range p {
		parts[i] = fmt.Sprintf("%d@%s", peer.ID, peer.Addr)
	}
	return strings.Join(parts, ",")
}

// parsePeers reads "1@h1:5001,2@h2:5001". It ignores white space around elements and empty
// elements. The error names every element that is wrong. Node.Validate finds duplicates.
func parsePeers(s string) (Peers, error) {
	var peers Peers
	var bad []string
	for _, part := range strings.Split(s, ",") {
		part = strings.TrimSpace(part)
		if part == "" {
			continue
		}
		id, addr, ok := strings.Cut(part, "@")
		n, err := strconv.ParseInt(strings.TrimSpace(id), 10, 32)
		if !ok || err != nil {
			bad = append(bad, fmt.Sprintf("%q is not id@host:port", part))
			continue
		}
		peers = append(peers, Peer{ID: int32(n), Addr: strings.TrimSpace(addr)})
	}
	if len(bad) > 0 {
		return peers, fmt.Errorf("%s", strings.Join(bad, "; "))
	}
	return peers, nil
}

// Limits bound the resources of a node. Sizes are in bytes.
type Limits struct {
	// MaxFrameBytes is the largest Kafka request, checked before anything is allocated.
	MaxFrameBytes int64
	// MaxConnections and MaxConnectionsPerAddr bound Kafka clients' connections, in all and from
	// one address.
	MaxConnections, MaxConnectionsPerAddr int
	// HTTPConnections and RegistryConnections bound the connections to the HTTP gateway and to the schema registry.
	HTTPConnections, RegistryConnections int
	// Sessions bounds the fetch sessions, and separately the share sessions unless group.share.max.share.sessions is set.
	// SessionPartitions bounds the partitions in all sessions of each kind.
	Sessions, SessionPartitions int
	// PeerCalls bounds the concurrent calls that the node accepts from each peer. The node's own forwarded requests stay
	// below it, and below the limits of its peers.
	PeerCalls int
	// IdleTimeout is how long a Kafka connection may go without a request before it is closed. A
	// connection that waits for a response is not idle.
	IdleTimeout time.Duration
	// MemoryLimit is the memory that the process may use; 0 means that of the machine. Fit adapts
	// the other limits to it.
	MemoryLimit int64
	// memoryHigh is Machine.MemoryHigh if that applies, and otherwise 0. See BufferMemory.
	memoryHigh int64
	// RequestMemory bounds the requests in progress. While they use it up, the node does not read
	// from its clients.
	RequestMemory int64
	// RemoteMemory bounds the objects that are being uploaded and the cache of downloads, half
	// each. Only the cache grows with the machine.
	RemoteMemory int64
	// FetchMemory bounds the records in responses that clients have not read yet, ResponseMemory
	// all other responses, and DecodedMemory large requests after they are decoded.
	FetchMemory, ResponseMemory, DecodedMemory int64
	// InflateMemory bounds the memory for decompressing batches. A batch that needs more by itself
	// is refused.
	InflateMemory int64
	// CleanerMemory is the memory for the keys of compaction, unless log.cleaner.dedupe.buffer.size
	// is set.
	CleanerMemory int64
	// GroupMemory bounds the members and offsets of the consumer groups that the node coordinates.
	GroupMemory int64
	// TransactionalIDMemory bounds the index of the node's transactional ids. It is 0 if MemoryLimit is unknown.
	TransactionalIDMemory int64
	// TransactionMemory bounds the open transactions that the node coordinates. It is 0 if MemoryLimit is unknown.
	TransactionMemory int64
	// ProducerMemory bounds the state of idempotent producers in all partitions.
	ProducerMemory int64
	// PeerMemory bounds the messages that wait for one peer, and the responses to its requests.
	PeerMemory int64
	// PeerConnections bounds the connections that the peer port accepts.
	PeerConnections int
	// WALFileBytes is the size of one file of the write-ahead log. WALMaxBytes is the size that the
	// log is kept within unless partitions need more of it.
	WALFileBytes, WALMaxBytes int64
	// WALCacheBytes bounds the entries kept in memory for followers and apply.
	WALCacheBytes int64
	// MaxOpenFiles bounds the open segment files.
	MaxOpenFiles int
	// MaxExtents bounds the open files that the write-ahead log has for busy partitions.
	MaxExtents int
	// ElectionTimeout is how long followers wait to hear from their leader before they elect
	// another. HeartbeatInterval is how often a leader tells them that it is alive.
	ElectionTimeout, HeartbeatInterval time.Duration

	// SpoolBytes bounds the temporary file for slow clients. 0 derives it from MemoryLimit. Only tests set it.
	SpoolBytes int64
}

// Node is the configuration of a node and of its cluster membership. Set its fields, or use Flags
// and Load; then call Validate before anything else.
type Node struct {
	// NodeID is this node's id. No other node may ever use it, nor this one after it has lost its
	// disk. 0 is an id only if it was set by Set, a flag, a variable or a file; otherwise the node
	// has none.
	NodeID int32
	// Peers are the nodes that form the cluster at its first start. If empty, this node forms a
	// cluster by itself.
	Peers Peers
	// RaftAddr is the address on which the node listens for its peers. It may be empty if there are
	// none.
	RaftAddr string
	// AdvertisedRaftAddr is the address at which peers reach this node. If empty, it is the one in
	// Peers, else RaftAddr.
	AdvertisedRaftAddr string
	// KafkaAddr is the address on which the node listens for Kafka clients, or several, separated
	// by commas. parseListener describes them. The host "localhost" means both 127.0.0.1 and ::1.
	KafkaAddr string
	// AdvertisedKafkaAddr is the address that clients of the first listener are told to connect to. If empty, it is the
	// address in KafkaAddr.
	AdvertisedKafkaAddr string
	// ProxyMode enables single-endpoint (proxy) mode: the node advertises one broker as the leader of
	// every partition, and forwards requests to the actual leaders.
	ProxyMode bool
	// CertsDir is the directory of the node's certificates (package certs). If empty, connections
	// are not encrypted.
	CertsDir string
	// ClientCA names the CA file for verifying client certificates. If empty, the CA in CertsDir is
	// used. A listener with its own certificate directory uses the CA there.
	ClientCA string
	// PeerTLS protects the connections between nodes. PeerSecurity resolves an empty value.
	PeerTLS string
	// PeerNames are the names in nodes' certificates, for CAs that can't put the node's id
	// into them. Addr is the name.
	PeerNames Peers
	// CertificateNames has the rules that turn the subject of a client's certificate into the
	// client's name, as Kafka's ssl.principal.mapping.rules. If empty, the name is the subject.
	CertificateNames string
	// AdminAddr is the address that serves metrics, health and readiness over HTTP. If empty, they
	// are not served.
	AdminAddr string
	// Registry has the settings of the schema registry.
	Registry API
	// HTTP has the settings of the HTTP API for producing, consuming and job queues.
	HTTP API
	// HTTPOrigins lists the origins of the web pages that may use that API, separated by commas. See CORSOrigins.
	HTTPOrigins string
	// Remote has the object storage settings.
	Remote Remote
	// RemoteReplicationURL names the bucket for remote replication (package objstore). If empty, there is none.
	RemoteReplicationURL string
	// LinksDir is the directory with a file NAME.properties for each cluster link. If empty, the node can't connect to
	// any source cluster.
	LinksDir string
	// MetricsAccess says which clients may read the metrics. MetricsFor resolves an empty value.
	MetricsAccess string
	// MetricsTokenFile names a file with a bearer token that reads the metrics. It may be empty.
	MetricsTokenFile string
	// TrustLocal lets programs on the node's machine use parts of AdminAddr without authentication.
	// TrustsLocal resolves nil.
	TrustLocal *bool
	// ConsoleAccess names the clients that may use the console. ConsoleFor resolves an empty value.
	ConsoleAccess string
	// OIDC has the settings of single sign-on.
	OIDC OIDC
	// Kerberos has the settings of the mechanism GSSAPI.
	Kerberos Kerberos
	// ClusterName is the label that the console shows for the cluster. It may be empty.
	ClusterName string
	// DataDir is the directory that holds the node's data.
	DataDir string
	// Rack is the node's rack or zone, over which replicas are spread. It may be empty.
	Rack string
	// AutoCreateTopics creates a topic when a client asks for one that does not exist.
	AutoCreateTopics bool
	// NumPartitions is the default partition count for new topics.
	NumPartitions int32
	// ReplicationFactor is the default replication factor for new topics. The method Replication resolves the value 0.
	ReplicationFactor int16
	// BootstrapUserFile names a file with the initial administrators, one NAME:PASSWORD per line. It
	// is read only if the cluster has never had any.
	BootstrapUserFile string
	// BootstrapUserCert names a client certificate whose principal becomes the cluster's first super user.
	BootstrapUserCert string
	// Kafka holds broker configs by Kafka's names, for example log.retention.ms. Configs set at run
	// time take precedence.
	Kafka map[string]string
	// KafkaEnv makes the server read the environment variables of Kafka's container images.
	KafkaEnv bool
	// Users has the passwords, by name, of the users that those variables declare.
	Users map[string]string
	// AuditLog is the file for denied requests, authentications, and changes that affect other
	// clients. If it is empty, denials and changes go to the node's log.
	AuditLog string
	// LogLevel is debug, info, warn or error; LogFormat text or json.
	LogLevel, LogFormat string
	Limits              Limits

	grownBy [budgetCount]int64 // the bytes that grow has added to each budget
	// connectionsByMemory is the default of --max-connections that too few file descriptors have prevented, or 0.
	connectionsByMemory int

	mayLackPeers bool // see MayLackPeers

	problems []Problem         // found while flags, environment and file were read; for Validate
	notes    []string          // warnings from the same reading; for the log
	unserved []unserved        // listeners that are configured but not opened; for Notes
	sizes    []string          // how sizes with ambiguous units were read; for Sizes
	given    map[string]bool   // the settings that were given, by name
	origins  map[string]string // each given setting's source: a variable, a file, a Kafka config, or "" for a flag
	fromFile map[string]bool   // the configs in the field Kafka whose value comes from the file
	written  map[string]string // for a config in the field Kafka, the name that the operator used, if it differs

	replacedListeners []Listener // those of a value of --kafka-addr that another source has overridden

	placeholders map[string]placeholder // by the name of their broker config
}

// Default returns the configuration of a single node: Kafka clients connect to localhost:9092, data
// is in ./data, and localhost:9644 serves health and metrics.
func Default() *Node {
	return &Node{
		KafkaAddr: defaultKafkaAddr, AdminAddr: defaultAdminAddr, DataDir: defaultDataDir,
		AutoCreateTopics: true, NumPartitions: 1, LogLevel: "info", LogFormat: "text",
		Limits: Limits{
			MaxFrameBytes: defaultMaxFrameBytes, MaxConnections: defaultMaxConnections, MaxConnectionsPerAddr: defaultMaxConnectionsPerAddr,
			HTTPConnections: HTTPConnections, RegistryConnections: RegistryConnections,
			Sessions: defaultSessions, SessionPartitions: defaultSessionPartitions, PeerCalls: defaultPeerCalls,
			IdleTimeout: defaultIdleTimeout, RequestMemory: defaultRequestMemory,
			RemoteMemory: defaultRemoteMemory,
			FetchMemory:  defaultFetchMemory, ResponseMemory: defaultResponseMemory, DecodedMemory: defaultDecodedMemory,
			InflateMemory: defaultInflateMemory, GroupMemory: defaultGroupMemory,
			ProducerMemory: defaultProducerMemory, PeerMemory: defaultPeerMemory, PeerConnections: mostPeerConnections,
			CleanerMemory: DefaultCleanerMemory,
			WALFileBytes:  defaultWALFileBytes, WALMaxBytes: defaultWALMaxBytes, WALCacheBytes: defaultWALCacheBytes,
			MaxOpenFiles: defaultMaxOpenFiles, MaxExtents: mostExtents,
			ElectionTimeout: DefaultElectionTimeout, HeartbeatInterval: defaultHeartbeatInterval,
		},
	}
}

// hasID reports whether the node was given an id.
func (n *Node) hasID() bool { return n.NodeID != 0 || n.given["node-id"] }

// ID returns the effective node id: NodeID, or 1 for a node without an id and without peers.
func (n *Node) ID() int32 {
	if !n.hasID() && len(n.Peers) == 0 {
		return DefaultNodeID
	}
	return n.NodeID
}

// Members returns the nodes that form the cluster, this one included, in order of id.
func (n *Node) Members() Peers {
	self := Peer{ID: n.ID(), Addr: n.PeerAddr()}
	members := Peers{self}
	for _, p := range n.Peers {
		if p.ID != self.ID {
			members = append(members, p)
		}
	}
	slices.SortFunc(members, func(a, b Peer) int { return int(a.ID) - int(b.ID) })
	return members
}

// PeerAddr returns the address at which peers reach this node: AdvertisedRaftAddr, else its address
// in Peers, else RaftAddr.
func (n *Node) PeerAddr() string {
	if n.AdvertisedRaftAddr != "" {
		return n.AdvertisedRaftAddr
	}
	for _, p := range n.Peers {
		if p.ID == n.ID() {
			return p.Addr
		}
	}
	return n.RaftAddr
}

// Replication returns the replication factor of a topic that is created without one:
// ReplicationFactor, or if that is 0, three, or one replica on each node if the cluster has fewer
// nodes.
func (n *Node) Replication(nodes int) int16 {
	if n.ReplicationFactor > 0 {
		return n.ReplicationFactor
	}
	return int16(min(max(nodes, 1), autoReplication))
}

// Static returns the broker configs that this node was started with, by Kafka's names, for
// Layers.Static. It contains the given configs, those that identify the node, and the replication
// factor, which depends on the size of the cluster.
func (n *Node) Static() map[string]string {
	var listeners, advertised, protocols []string
	for _, l := range n.Listeners() {
		listeners, advertised = append(listeners, l.String()), append(advertised, l.advertisedString())
		protocols = append(protocols, l.Name+":"+string(l.Protocol))
	}
	m := map[string]string{
		"node.id":              strconv.Itoa(int(n.ID())),
		"broker.id":            strconv.Itoa(int(n.ID())),
		"listeners":            strings.Join(listeners, ","),
		"advertised.listeners": strings.Join(advertised, ","),
	}
	if all := strings.Join(protocols, ","); all != "PLAINTEXT:PLAINTEXT" {
		m["listener.security.protocol.map"] = all
	}
	if n.Rack != "" {
		m["broker.rack"] = n.Rack
	}
	def := Default()
	put := func(name, value, builtin string) {
		if value != builtin {
			m[name] = value
		}
	}
	put("log.dir", n.DataDir, def.DataDir)
	put("log.dirs", n.DataDir, def.DataDir)
	put("num.partitions", strconv.Itoa(int(n.NumPartitions)), strconv.Itoa(int(def.NumPartitions)))
	put("auto.create.topics.enable", strconv.FormatBool(n.AutoCreateTopics), strconv.FormatBool(def.AutoCreateTopics))
	m["default.replication.factor"] = strconv.Itoa(int(n.Replication(len(n.Members())))) // never 0, which would tell clients nothing
	put("socket.request.max.bytes", strconv.FormatInt(n.Limits.MaxFrameBytes, 10), strconv.FormatInt(def.Limits.MaxFrameBytes, 10))
	put("max.connections", strconv.Itoa(n.Limits.MaxConnections), strconv.Itoa(def.Limits.MaxConnections))
	put("max.connections.per.ip", strconv.Itoa(n.Limits.MaxConnectionsPerAddr), strconv.Itoa(def.Limits.MaxConnectionsPerAddr))
	put("connections.max.idle.ms", strconv.FormatInt(n.Limits.IdleTimeout.Milliseconds(), 10), strconv.FormatInt(def.Limits.IdleTimeout.Milliseconds(), 10))
	for k, v := range n.Kafka {
		m[k] = v
	}
	n.OIDC.report(m)
	n.Kerberos.report(m)
	if delete(m, RemoteSystem); n.Remote.URL != "" {
		m[RemoteSystem] = "true"
	}
	return m
}

// splitAddr splits host:port. The port is a number from 0 to 65535.
func splitAddr(addr string) (host string, port int, err error) {
	host, p, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, fmt.Errorf("%q is not host:port", addr)
	}
	port, err = strconv.Atoi(p)
	if err != nil || port < 0 || port > 65535 {
		return "", 0, fmt.Errorf("%q: the port is not a number from 0 to 65535", addr)
	}
	if strings.ContainsAny(host, " \t/@?#,") {
		return "", 0, fmt.Errorf("%q is not host:port", addr)
	}
	return host, port, nil
}

// wildcard reports whether host stands for every address of a machine. A client can't connect to
// such an address.
func wildcard(host string) bool {
	if host == "" || host == "*" {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.Unmap().IsUnspecified()
}

// loopback reports whether host can be reached only from this machine.
func loopback(host string) bool {
	if strings.EqualFold(host, "localhost") {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.Unmap().IsLoopback()
}
