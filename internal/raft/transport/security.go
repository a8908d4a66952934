package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	grpcpeer "google.golang.org/grpc/peer"
)

// Security encrypts and authenticates the connections between nodes with mTLS. The Server and the
// Client of a node share one value.
type Security struct {
	// Server and Client configure TLS. Unless Optional is set, they refuse a peer whose certificate
	// Node would refuse.
	Server, Client *tls.Config
	// Node verifies the certificate that a peer has shown, and returns the id of the node that it
	// belongs to.
	Node func(tls.ConnectionState) (int32, error)
	// Optional is for a cluster that changes to TLS, or back. Peers without TLS, or with a
	// certificate that Node refuses, are served too: they are not authenticated, as without TLS.
	// The client tries TLS first.
	Optional bool
	// Refused is called for each peer that was rejected, or accepted only because Optional is set. It may be nil.
	Refused func(remote net.Addr, accepted bool, why error)

	mu   sync.Mutex
	open map[*securedConn]struct{}
}

// ErrPlaintext says that a peer does not speak TLS.
var ErrPlaintext = errors.New("the node connects without TLS: start it with --certs-dir, " +
	"or all nodes with --peer-tls=optional while the cluster changes to TLS")

// unknownNode is the id of a node that has shown no valid certificate.
const unknownNode = -1

// certified is the AuthInfo of a connection with TLS.
type certified struct {
	credentials.CommonAuthInfo
	node int32 // unknownNode if the certificate was not accepted
}

// AuthType implements credentials.AuthInfo.
func (certified) AuthType() string { return "tls" }

// certifiedNode returns the id of the node at the other end of a connection, unknownNode if no
// certificate has shown it.
func certifiedNode(p *grpcpeer.Peer) int32 {
	if p != nil {
		if c, ok := p.AuthInfo.(certified); ok {
			return c.node
		}
	}
	return unknownNode
}

// impostor returns a message for the operator if a peer claims a node id that differs from its
// certificate's, otherwise "".
func impostor(p *grpcpeer.Peer, claimed int32) string {
	if id := certifiedNode(p); id != unknownNode && id != claimed {
		return fmt.Sprintf("a node that calls itself %d has the certificate of node %d: each node needs its own --certs-dir", claimed, id)
	}
	return ""
}

// securedConn is an open connection between nodes.
type securedConn struct {
	net.Conn
	s       *Security
	state   *tls.ConnectionState // nil without TLS
	node    int32
	own     []byte // this node's certificate, if this node has opened the connection
	closing sync.Once
}

// Close implements net.Conn.
func (c *securedConn) Close() error {
	c.closing.Do(func() {
		c.s.mu.Lock()
		delete(c.s.open, c)
		c.s.mu.Unlock()
	})
	return c.Conn.Close()
}

func (s *Security) track(c *securedConn) net.Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = map[*securedConn]struct{}{}
	}
	c.s = s
	s.open[c] = struct{}{}
	return c
}

// Unverified returns how many open connections are not encrypted, or with a peer whose certificate
// was refused.
func (s *Security) Unverified() (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.open {
		if c.node == unknownNode {
			n++
		}
	}
	return n
}

// redialPause is the time between two connections that Renew closes, so that nodes do not lose all
// connections at once.
const redialPause = 100 * time.Millisecond

// Renew closes the connections that the current certificates no longer allow, and those that this
// node opened with a certificate that it has since replaced. The nodes reconnect at once. It
// returns when it is done or ctx has ended.
func (s *Security) Renew(ctx context.Context) {
	s.mu.Lock()
	var old, invalid []*securedConn
	for c := range s.open {
		if c.state == nil {
			continue
		}
		if _, err := s.Node(*c.state); err != nil && c.node != unknownNode {
			invalid = append(invalid, c)
		} else if c.own != nil && !slices.Equal(c.own, s.ownCertificate()) {
			old = append(old, c)
		}
	}
	s.mu.Unlock()
	for _, c := range invalid {
		_ = c.Close()
	}
	for _, c := range old {
		select {
		case <-ctx.Done():
			return
		case <-time.After(redialPause):
		}
		_ = c.Close()
	}
}

func (s *Security) ownCertificate() []byte {
	c, err := s.Client.GetClientCertificate(&tls.CertificateRequestInfo{})
	if err != nil || len(c.Certificate) == 0 {
		return nil
	}
	return c.Certificate[0]
}

func (s *Security) report(remote net.Addr, accepted bool, why error) {
	if s.Refused != nil {
		s.Refused(remote, accepted, why)
	}
}

// peerCredentials implements credentials.TransportCredentials.
type peerCredentials struct{ *Security }

// ServerHandshake implements credentials.TransportCredentials.
func (c peerCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	first := make([]byte, 1)
	if _, err := raw.Read(first); err != nil {
		return nil, nil, err // a probe of the port, or a node that has gone
	}
	conn := net.Conn(&replayed{raw, first})
	if first[0] != 0x16 { // the type of a TLS handshake; HTTP/2 begins with a P
		c.report(raw.RemoteAddr(), c.Optional, ErrPlaintext)
		if !c.Optional {
			return nil, nil, ErrPlaintext
		}
		return c.plaintext(conn)
	}
	t := tls.Server(conn, c.Server)
	if err := t.Handshake(); err != nil {
		c.report(raw.RemoteAddr(), false, err)
		return nil, nil, err
	}
	return c.accept(t, nil)
}

// ClientHandshake implements credentials.TransportCredentials.
func (c peerCredentials) ClientHandshake(ctx context.Context, _ string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	own := c.ownCertificate()
	t := tls.Client(raw, c.Client)
	err := t.HandshakeContext(ctx)
	if err == nil {
		return c.accept(t, own)
	}
	if !c.Optional || ctx.Err() != nil {
		return nil, nil, err
	}
	remote := raw.RemoteAddr()
	_ = raw.Close()
	var d net.Dialer
	if raw, err = d.DialContext(ctx, remote.Network(), remote.String()); err != nil {
		return nil, nil, err
	}
	return c.plaintext(raw)
}

func (c peerCredentials) plaintext(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	_, info, err := insecure.NewCredentials().ClientHandshake(context.Background(), "", raw)
	return c.track(&securedConn{Conn: raw, node: unknownNode}), info, err
}

// accept identifies the node at the other end of a connection.
func (c peerCredentials) accept(t *tls.Conn, own []byte) (net.Conn, credentials.AuthInfo, error) {
	state := t.ConnectionState()
	id, err := c.Node(state)
	if err != nil {
		c.report(t.RemoteAddr(), c.Optional, err)
		if !c.Optional {
			_ = t.Close()
			return nil, nil, err
		}
		id = unknownNode
	}
	conn := c.track(&securedConn{Conn: t, state: &state, node: id, own: own})
	// The certificate is checked again, because a Renew that ran since the first check did not see this connection.
	if _, err := c.Node(state); err != nil && id != unknownNode {
		c.report(t.RemoteAddr(), false, err)
		_ = conn.Close()
		return nil, nil, err
	}
	return conn, certified{credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}, id}, nil
}

// Info implements credentials.TransportCredentials.
func (peerCredentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// Clone implements credentials.TransportCredentials.
func (c peerCredentials) Clone() credentials.TransportCredentials { return c }

// OverrideServerName implements credentials.TransportCredentials. Peers are not known by the names
// of their hosts.
func (peerCredentials) OverrideServerName(string) error { return nil }

// replayed is a connection whose first bytes were read already.
type replayed struct {
	net.Conn
	first []byte
}

// Read implements net.Conn.
func (r *replayed) Read(p []byte) (int, error) {
	if len(r.first) > 0 {
		n := copy(p, r.first)
		r.first = r.first[n:]
		return n, nil
	}
	return r.Conn.Read(p)
}
