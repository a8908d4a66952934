package transport

import (
	"context"
	"log/slog"
	"net"
	"time"
	"uuid"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/defaults"
)

const (
	// ProtocolVersion is the newest version of the peer protocol that this code supports, and MinProtocolVersion the
	// oldest, which is that of release 0.8.0. Two nodes can talk to each other if their ranges overlap.
	ProtocolVersion    = 9
	MinProtocolVersion = 8
	// CredentialsVersion is the first version whose nodes can end the connections of a replaced password, and store a
	// password rotation.
	CredentialsVersion = 9

	// LeastCalls is how many concurrent calls and streams every node accepts on one connection.
	LeastCalls = 8192

	// MaxFrameBytes is the largest size of a frame, for the sender and the receiver.
	MaxFrameBytes = 64 << 20
	// MaxBodyBytes is the largest size of the body of one Call, Forward or Envelope, including
	// entries.
	MaxBodyBytes = MaxFrameBytes - 1<<20
)

// Config describes this node and how it talks to others. NewServer and NewClient take the same
// value. Fields that are zero get the defaults named below.
type Config struct {
	// NodeID is this node's configured number, >= 0.
	NodeID int32
	// ClusterID returns the cluster's id, "" before the cluster is formed. Until then the server
	// answers only Hello, and the client opens no stream. It is called often and from many
	// goroutines. nil means that it is always "".
	ClusterID func() string
	// Incarnation returns the random number that the cluster's last disaster recovery assigned, 0 if there has been no
	// recovery. Nodes of different incarnations refuse each other. It is called like ClusterID.
	Incarnation func() uint64
	// Dir is the UUID of this node's data directory.
	Dir uuid.UUID
	// Version and MinVersion default to ProtocolVersion and MinProtocolVersion; other values are
	// for tests.
	Version, MinVersion uint32
	// ClusterVersion returns the oldest protocol version whose nodes can join the cluster as it was
	// formed. nil, or a result of 0, allows every version.
	ClusterVersion func() uint32

	// Listen is the address that the server listens on, "host:port". Port 0 chooses a free port.
	Listen string
	// Advertise is the address at which other nodes reach this one. Peers get it as
	// PeerInfo.Addr. It may be empty.
	Advertise string

	// Hello returns the ClusterID, Founding and Payload that this node sends in a first contact, as one consistent
	// snapshot; the transport fills in the other fields. from is the node that asks, or zero when this node asks
	// another. It must not block. May be nil.
	Hello func(from PeerInfo) PeerInfo
	// Marks returns this node's latest mark, and the latest mark that this node knows of the peer. Marks reveal a node
	// that runs on an old copy of its disk. The peer gets them as PeerInfo.Mark and PeerInfo.Known. Marks must not
	// block. May be nil.
	Marks func(peer int32) (own, known string)
	// Verify may refuse a peer whose cluster and node ids are correct, for example because the
	// cluster knows another data directory for it. Both nodes log the error's text. It must not
	// block. May be nil.
	Verify func(PeerInfo) error
	// Removed returns an error for a peer whose id may belong to another node by now. This node
	// does not connect to such a peer, and drops its envelopes. The peer may still call. Removed
	// must not block. May be nil.
	Removed func(PeerInfo) error
	// Joining reports whether the cluster may still refuse NodeID to this node. The node then calls
	// its peers, but accepts no connection and announces no address: the messages for that id may
	// be meant for another process. It must not block. May be nil.
	Joining func() bool
	// OnInbound is called when a peer has opened a stream to this node's server. It is meant for
	// Client.Wake, which then connects to a peer that has just started without waiting. It must not
	// block. May be nil.
	OnInbound func(node int32)
	// OtherAddr returns another address at which a peer may be, or "". While the client can't connect, it alternates
	// between this address and the one given to AddPeer. It must not block. May be nil.
	OtherAddr func(node int32) string

	// Checksum returns the CRC-32C of the data of a Raft entry that is sent. It need not read all
	// bytes if it knows their CRC from elsewhere. If they have changed in memory since then, the
	// peer refuses the frame, and for a while the client checksums the data that it sends to that
	// peer itself. nil checksums the bytes.
	Checksum func([]byte) uint32
	// Offload takes checksums and decoding away from the goroutines that write and read the connections (offload.go). It
	// is for machines with many cores. Peers need not agree on it.
	Offload bool

	Logger *slog.Logger // default slog.Default()
	Clock  clock.Clock  // default clock.System

	// Security encrypts connections and certifies nodes; default: neither.
	Security *Security
	// ServerCredentials and ClientCredentials replace those of Security.
	ServerCredentials, ClientCredentials credentials.TransportCredentials
	// Dial opens connections; default: net.Dialer over TCP. It must return when ctx ends.
	Dial func(ctx context.Context, addr string) (net.Conn, error)

	// ControlBytes and BulkBytes limit the messages that wait for one peer on that stream; further
	// ones are dropped. Default 4 MiB and 64 MiB.
	ControlBytes, BulkBytes int
	// FrameBytes is the size from which a bulk frame takes no further message. Default 1 MiB.
	FrameBytes int
	// ForwardBytes limits the bytes of requests to one peer that are not answered yet, and on the
	// server the bytes of requests and responses of one stream. Default 64 MiB.
	ForwardBytes int
	// ForwardTimeout limits the wait for the answer to a Forward, and on the server how long
	// requests without an answer can block their stream. Default 30 s.
	ForwardTimeout time.Duration
	// MaxCalls limits the concurrent calls and streams that the server accepts on one connection. Further ones wait.
	// Joins of consumer groups and long polls wait in calls. It is at least LeastCalls.
	MaxCalls int
	// CallTimeout limits a Call whose context has no deadline, on both sides. Default 30 s.
	CallTimeout time.Duration
	// DialTimeout limits the time to open a connection, and separately the time of the handshake on
	// it. Default 3 s.
	DialTimeout time.Duration
	// BackoffMin and BackoffMax are the shortest and longest pause between attempts to connect.
	// Default 50 ms and 2 s.
	BackoffMin, BackoffMax time.Duration
	// KeepaliveTime is how long a connection may be silent before the client probes it (gRPC allows
	// no less than 10 s). KeepaliveTimeout is how long the answer may take. The server probes after
	// half of KeepaliveTime. Default 10 s and 5 s. Every KeepaliveTime the client also sends an
	// empty frame on the control and bulk streams, which the peer answers.
	KeepaliveTime, KeepaliveTimeout time.Duration
	// MaxConnections and MaxConnectionsPerAddr limit the connections that the server accepts, in
	// total and from one address. Further ones are closed at once. Default 256 and 64.
	MaxConnections, MaxConnectionsPerAddr int
	// IdleTimeout is how long the server keeps a connection without streams or calls. Default 2
	// min.
	IdleTimeout time.Duration
	// CloseTimeout is how long Server.Close waits for calls in progress before it aborts them.
	// Default 2 s.
	CloseTimeout time.Duration
}

// PeerInfo identifies a node.
type PeerInfo struct {
	NodeID              int32
	Dir                 uuid.UUID
	ClusterID           string // "" before the cluster is formed
	Version, MinVersion uint32
	// Incarnation is the peer's Config.Incarnation. It is 0 in a Hello.
	Incarnation uint64
	// Mark is the latest mark of the peer's data directory, and Known the latest one of this node's
	// directory that the peer knows. Both are opaque to the transport, and empty in a Hello.
	Mark, Known string
	// Addr is the peer's Config.Advertise. It is empty in a Hello.
	Addr string
	// MaxCalls is the peer's Config.MaxCalls. It may be 0 instead of LeastCalls, and is 0 in a Hello.
	MaxCalls int
	// Checked says that the peer has accepted the marks that Config.Marks returned for it.
	Checked bool
	// Founding and Payload are exchanged by Hello only.
	Founding []Founder
	Payload  []byte // opaque to the transport
}

// Founder is one of the nodes that bootstrap a cluster.
type Founder struct {
	NodeID int32
	Dir    uuid.UUID // uuid.Nil() if not known yet
	Addr   string
}

func (c Config) withDefaults() Config {
	if c.ClusterID == nil {
		c.ClusterID = func() string { return "" }
	}
	defaults.Set(&c.Version, ProtocolVersion)
	defaults.Set(&c.MinVersion, min(MinProtocolVersion, c.Version))
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.Clock == nil {
		c.Clock = clock.System{}
	}
	if c.Security != nil && c.ServerCredentials == nil && c.ClientCredentials == nil {
		c.ServerCredentials, c.ClientCredentials = peerCredentials{c.Security}, peerCredentials{c.Security}
	}
	if c.ServerCredentials == nil {
		c.ServerCredentials = insecure.NewCredentials()
	}
	if c.ClientCredentials == nil {
		c.ClientCredentials = insecure.NewCredentials()
	}
	if c.Dial == nil {
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "tcp", addr)
		}
	}
	defaults.Set(&c.ControlBytes, 4<<20)
	defaults.Set(&c.BulkBytes, 64<<20)
	defaults.Set(&c.FrameBytes, 1<<20)
	c.MaxCalls = max(c.MaxCalls, LeastCalls)
	defaults.Set(&c.ForwardBytes, 64<<20)
	defaults.Set(&c.ForwardTimeout, 30*time.Second)
	defaults.Set(&c.CallTimeout, 30*time.Second)
	defaults.Set(&c.DialTimeout, 3*time.Second)
	defaults.Set(&c.BackoffMin, 50*time.Millisecond)
	defaults.Set(&c.BackoffMax, 2*time.Second)
	defaults.Set(&c.KeepaliveTime, 10*time.Second)
	defaults.Set(&c.KeepaliveTimeout, 5*time.Second)
	defaults.Set(&c.MaxConnections, 256)
	defaults.Set(&c.MaxConnectionsPerAddr, 64)
	defaults.Set(&c.IdleTimeout, 2*time.Minute)
	defaults.Set(&c.CloseTimeout, 2*time.Second)
	c.FrameBytes = min(c.FrameBytes, MaxBodyBytes)
	return c
}

func (c *Config) removed(peer PeerInfo) error {
	if c.Removed == nil {
		return nil
	}
	return c.Removed(peer)
}

func (c *Config) joining() bool { return c.Joining != nil && c.Joining() }

// to returns the PeerInfo that this node sends to a peer with a stream or a call.
func (c *Config) to(peer int32) PeerInfo {
	p := c.self()
	if !c.joining() {
		p.Addr = c.Advertise
	}
	if c.Marks != nil {
		p.Mark, p.Known = c.Marks(peer)
	}
	return p
}

// self returns this node's current description of itself for its peers.
func (c *Config) self() PeerInfo {
	p := PeerInfo{NodeID: c.NodeID, Dir: c.Dir, ClusterID: c.ClusterID(), Version: c.Version, MinVersion: c.MinVersion}
	p.MaxCalls = c.MaxCalls
	if c.Incarnation != nil {
		p.Incarnation = c.Incarnation()
	}
	if c.ClusterVersion != nil {
		p.MinVersion = max(p.MinVersion, c.ClusterVersion())
	}
	return p
}
