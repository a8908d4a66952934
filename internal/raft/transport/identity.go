package transport

import (
	"context"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"uuid"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// The headers in which both sides identify themselves. A server sends its own before it reads a
// frame.
const (
	mdCluster    = "chronik-cluster"
	mdNode       = "chronik-node"
	mdTarget     = "chronik-target" // the node that the caller wants to reach
	mdDir        = "chronik-dir"
	mdVersion    = "chronik-version"
	mdMinVersion = "chronik-min-version"
	mdMark       = "chronik-mark"
	mdKnown      = "chronik-known"
	mdAddr       = "chronik-addr" // escaped, because a header takes printable ASCII only

	mdIncarnation = "chronik-incarnation" // hexadecimal; left out if it is 0
	mdMaxCalls    = "chronik-max-calls"   // left out unless it exceeds LeastCalls
)

// maxAddrBytes bounds the address that a peer announces.
const maxAddrBytes = 300

// These are the gRPC status codes with which a server rejects or ends a peer's stream.
const (
	codeRefused    = codes.PermissionDenied   // the configuration is wrong and must be changed
	codeNotFormed  = codes.FailedPrecondition // the server belongs to no cluster yet, which is normal while a cluster starts
	codeSuperseded = codes.Aborted            // the same peer has opened a newer stream
)

func (p PeerInfo) headers() metadata.MD {
	md := metadata.Pairs(
		mdCluster, p.ClusterID,
		mdNode, strconv.Itoa(int(p.NodeID)),
		mdDir, p.Dir.String(),
		mdVersion, strconv.FormatUint(uint64(p.Version), 10),
		mdMinVersion, strconv.FormatUint(uint64(p.MinVersion), 10),
	)
	if p.Incarnation != 0 {
		md.Set(mdIncarnation, strconv.FormatUint(p.Incarnation, 16))
	}
	if p.MaxCalls > LeastCalls {
		md.Set(mdMaxCalls, strconv.Itoa(p.MaxCalls))
	}
	if p.Mark != "" {
		md.Set(mdMark, p.Mark)
	}
	if p.Known != "" {
		md.Set(mdKnown, p.Known)
	}
	if p.Addr != "" {
		md.Set(mdAddr, url.PathEscape(p.Addr))
	}
	return md
}

// identify adds this node's identity to the context of a request to target.
func identify(ctx context.Context, self PeerInfo, target int32) context.Context {
	md := self.headers()
	md.Set(mdTarget, strconv.Itoa(int(target)))
	return metadata.NewOutgoingContext(ctx, md)
}

func mdInt32(md metadata.MD, key string) (int32, error) {
	v := md.Get(key)
	if len(v) != 1 {
		return 0, fmt.Errorf("header %s is missing: not a Chronik node?", key)
	}
	n, err := strconv.ParseInt(v[0], 10, 32)
	if err != nil || n < 0 {
		return 0, fmt.Errorf("header %s is %.40q", key, v[0])
	}
	return int32(n), nil
}

// parseHeaders reads the headers in which a node identifies itself.
func parseHeaders(md metadata.MD) (p PeerInfo, err error) {
	if p.NodeID, err = mdInt32(md, mdNode); err != nil {
		return p, err
	}
	if v := md.Get(mdDir); len(v) == 1 {
		if p.Dir, err = uuid.Parse(v[0]); err != nil {
			return p, fmt.Errorf("header %s is %.40q", mdDir, v[0])
		}
	}
	if v := md.Get(mdCluster); len(v) == 1 {
		p.ClusterID = v[0]
	}
	if v := md.Get(mdIncarnation); len(v) == 1 {
		if p.Incarnation, err = strconv.ParseUint(v[0], 16, 64); err != nil {
			return p, fmt.Errorf("header %s is %.40q", mdIncarnation, v[0])
		}
	}
	if v := md.Get(mdMaxCalls); len(v) == 1 {
		if p.MaxCalls, err = strconv.Atoi(v[0]); err != nil {
			return p, fmt.Errorf("header %s is %.40q", mdMaxCalls, v[0])
		}
	}
	if v := md.Get(mdMark); len(v) == 1 {
		p.Mark = v[0]
	}
	if v := md.Get(mdKnown); len(v) == 1 {
		p.Known = v[0]
	}
	if v := md.Get(mdAddr); len(v) == 1 && len(v[0]) <= maxAddrBytes {
		p.Addr, _ = url.PathUnescape(v[0]) // an unreadable address counts as none
	}
	version, err := mdInt32(md, mdVersion)
	if err != nil {
		return p, err
	}
	oldest, err := mdInt32(md, mdMinVersion)
	if err != nil {
		return p, err
	}
	p.Version, p.MinVersion = uint32(version), uint32(oldest)
	return p, nil
}

// tooOld is the mismatch with a peer of a release before 0.8.0.
func tooOld(peer, self int32) string {
	return fmt.Sprintf("node %d runs a release before 0.8.0, which can't work with that of node %d: "+
		"upgrade all nodes to 0.8.0 first, or stop them all and start them with the new release", peer, self)
}

// refusalOfTooOld matches the reason that such a peer gives. Its advice, to upgrade that peer, would end the quorum.
var refusalOfTooOld = regexp.MustCompile(`protocol 8 to \d+, node \d+ speaks \d to [1-7]: upgrade the older one$`)

// reasonOf returns the reason for a peer's refusal of this node.
func reasonOf(refusal string, peer, self int32) string {
	if refusalOfTooOld.MatchString(refusal) {
		return tooOld(peer, self)
	}
	return refusal
}

// mismatch returns a sentence for the operator that says why two nodes can't work together, "" if
// they can.
func mismatch(self, peer PeerInfo) string {
	switch {
	case peer.Version < MinProtocolVersion && self.MinVersion >= MinProtocolVersion:
		return tooOld(peer.NodeID, self.NodeID)
	case peer.Version < self.MinVersion || peer.MinVersion > self.Version:
		return fmt.Sprintf("node %d speaks peer protocol %d to %d, node %d speaks %d to %d: upgrade the older one",
			peer.NodeID, peer.MinVersion, peer.Version, self.NodeID, self.MinVersion, self.Version)
	case peer.ClusterID != self.ClusterID:
		return fmt.Sprintf("node %d belongs to cluster %q, node %d to cluster %q: check the peer addresses and data directories",
			peer.NodeID, peer.ClusterID, self.NodeID, self.ClusterID)
	case peer.Incarnation != self.Incarnation:
		return fmt.Sprintf("the cluster was recovered, and node %d belongs to its incarnation %x, node %d to %x: "+
			"unless the recovery is a drill, stop the node that the recovery has left out, and start it with an empty --data-dir",
			peer.NodeID, peer.Incarnation, self.NodeID, self.Incarnation)
	case peer.NodeID == self.NodeID:
		return fmt.Sprintf("both sides are configured as node %d: node ids must be unique", self.NodeID)
	}
	return ""
}

// Seeker returns the node id and the cluster of the last peer that tried to reach this node before this node belonged
// to a cluster, nil if there was none.
func (s *Server) Seeker() *PeerInfo { return s.seeker.Load() }

// admit checks the identity of the node that opens a stream or sends a call. A refusal is logged,
// and returned as a gRPC status.
func (s *Server) admit(ctx context.Context, what, remote string) (PeerInfo, error) {
	self := s.cfg.self()
	md, _ := metadata.FromIncomingContext(ctx)
	peer, err := parseHeaders(md)
	if self.ClusterID == "" || s.cfg.joining() {
		conn, _ := grpcpeer.FromContext(ctx)
		if target, bad := mdInt32(md, mdTarget); err == nil && bad == nil && target == self.NodeID && impostor(conn, peer.NodeID) == "" {
			s.seeker.Store(&PeerInfo{NodeID: peer.NodeID, ClusterID: peer.ClusterID})
		}
		return PeerInfo{}, status.Errorf(codeNotFormed, "node %d belongs to no cluster yet", self.NodeID)
	}
	var reason string
	if err != nil {
		reason = err.Error()
	} else if reason = mismatch(self, peer); reason == "" {
		if target, err := mdInt32(md, mdTarget); err != nil {
			reason = err.Error()
		} else if target != self.NodeID {
			reason = fmt.Sprintf("node %d was meant, this is node %d: check the peer addresses", target, self.NodeID)
		} else if conn, _ := grpcpeer.FromContext(ctx); impostor(conn, peer.NodeID) != "" {
			reason = impostor(conn, peer.NodeID)
		} else if s.cfg.Verify != nil {
			peer.Checked = what == "call" // a caller has already checked this node's identity when it opened its streams
			if err := s.cfg.Verify(peer); err != nil {
				reason = err.Error()
			}
		}
	}
	if reason == "" {
		return peer, nil
	}
	s.refusals.WarnKey(fmt.Sprintf("%d/%s", peer.NodeID, reason), "refused a peer", "peer", peer.NodeID, "remote", remote,
		"stream", what, "reason", reason)
	return PeerInfo{}, status.Error(codeRefused, reason)
}

// checkAnswer checks the identity in the headers with which a server accepted a stream. It returns
// the reason to refuse the server, "" if there is none.
func checkAnswer(cfg *Config, node int32, conn *grpcpeer.Peer, md metadata.MD) (PeerInfo, string) {
	peer, err := parseHeaders(md)
	if err != nil {
		return peer, err.Error()
	}
	if reason := mismatch(cfg.self(), peer); reason != "" {
		return peer, reason
	}
	if peer.NodeID != node {
		return peer, fmt.Sprintf("node %d was meant, node %d answered: check the peer addresses", node, peer.NodeID)
	}
	if reason := impostor(conn, node); reason != "" {
		return peer, reason
	}
	if err := cfg.removed(peer); err != nil {
		return peer, err.Error()
	}
	if cfg.Verify != nil {
		peer.Checked = true
		if err := cfg.Verify(peer); err != nil {
			return peer, err.Error()
		}
	}
	return peer, ""
}
