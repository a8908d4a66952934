package certs_test

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/auth/certs/certstest"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

const bound = time.Minute // the limit of every wait

// quiet is a transport.Handler that answers every call with the caller's id.
type quiet struct{}

func (quiet) HandleEnvelopes(int32, []transport.Envelope)                          {}
func (quiet) HandleDropped(int32, uint64, uint64, bool)                            {}
func (quiet) HandlePeerUp(int32)                                                   {}
func (quiet) HandlePeerDown(int32)                                                 {}
func (quiet) HandleForward(_ int32, _ uint16, _ []byte, reply func([]byte, error)) { reply(nil, nil) }
func (quiet) HandleCall(_ context.Context, from int32, _ uint16, _ []byte) ([]byte, error) {
	return []byte{byte(from)}, nil
}

type peerNode struct {
	t      *testing.T
	id     int32
	store  *certs.Store
	secure *transport.Security // nil without TLS
	server *transport.Server
	client *transport.Client

	mu      sync.Mutex
	refused []string
}

// startPeer starts the transport of a node with the certificates in dir, without TLS if dir is
// empty.
func startPeer(t *testing.T, id int32, dir string, optional bool) *peerNode {
	t.Helper()
	n := &peerNode{t: t, id: id}
	if dir != "" {
		var err error
		if n.store, err = certs.Open(dir, certs.Use{Peers: true}, slog.New(slog.DiscardHandler)); err != nil {
			t.Fatal(err)
		}
		n.secure = &transport.Security{
			Server: n.store.PeerServer(nil, optional), Client: n.store.PeerClient(nil, optional), Optional: optional,
			Node: func(cs tls.ConnectionState) (int32, error) { return n.store.Peer(nil, cs) },
			Refused: func(_ net.Addr, accepted bool, why error) {
				n.mu.Lock()
				defer n.mu.Unlock()
				if !accepted {
					n.refused = append(n.refused, why.Error())
				}
			},
		}
	}
	cfg := transport.Config{NodeID: id, ClusterID: func() string { return "c" }, Dir: uuid.New(), Listen: "127.0.0.1:0",
		Logger: slog.New(slog.DiscardHandler), Security: n.secure, BackoffMin: time.Millisecond, BackoffMax: 20 * time.Millisecond}
	n.client = transport.NewClient(cfg, quiet{})
	var err error
	if n.server, err = transport.NewServer(cfg, quiet{}); err != nil {
		t.Fatal(err)
	}
	n.server.Start()
	t.Cleanup(func() {
		_ = n.client.Close()
		if err := n.server.Close(); err != nil {
			t.Error(err)
		}
	})
	return n
}

func (n *peerNode) reasons() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return strings.Join(n.refused, "\n")
}

// call calls node id at the address of to.
func (n *peerNode) call(id int32, to *peerNode) error {
	n.t.Helper()
	if err := n.client.AddPeer(id, to.server.Addr().String()); err != nil {
		n.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(n.t.Context(), bound)
	defer cancel()
	_, err := n.client.Call(ctx, id, 1, nil)
	return err
}

func TestOnlyNodesReachThePeerPort(t *testing.T) {
	ca, foreign := certstest.New(t, "ca"), certstest.New(t, "foreign")
	server := startPeer(t, 2, ca.Dir(2), false)
	if err := startPeer(t, 1, ca.Dir(1), false).call(2, server); err != nil {
		t.Fatalf("with the right certificate: %v", err)
	}
	if n := server.secure.Unverified(); n != 0 {
		t.Errorf("%d connections are not verified", n)
	}

	asClient := ca.Dir(1) // the certificate of a client of the same authority
	p, err := ca.Client("alice", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if err := certs.Replace(asClient, "node", p, nil); err != nil {
		t.Fatal(err)
	}
	trusting := foreign.Dir(1) // a certificate of a foreign authority, of a node that trusts ours
	foreign.Renew(trusting, 1, time.Hour, ca, foreign)
	for name, c := range map[string]struct {
		id          int32
		dir, reason string
	}{
		"a client":          {1, asClient, "is not a node certificate"},
		"a stranger":        {1, trusting, "not signed by any CA in ca.crt"},
		"without TLS":       {1, "", "connects without TLS"},
		"another node's":    {1, ca.Dir(3), ""},
		"a second node 2's": {1, ca.Dir(2), ""},
	} {
		n := startPeer(t, c.id, c.dir, false)
		if err := n.call(2, server); err == nil {
			t.Errorf("%s certificate opens the peer port", name)
		} else if c.reason == "" && !strings.Contains(err.Error(), "each node needs its own --certs-dir") {
			t.Errorf("%s: the caller is told %v", name, err)
		}
		if _, err := n.client.Hello(t.Context(), server.server.Addr().String()); err == nil {
			t.Errorf("%s certificate is answered a Hello", name)
		}
		poll.Until(t, bound, name+" is named", func() bool { return strings.Contains(server.reasons(), c.reason) })
	}

	// The caller does not speak to a node that has taken over another's address.
	impostor := startPeer(t, 2, ca.Dir(3), false)
	if err := startPeer(t, 1, ca.Dir(1), false).call(2, impostor); err == nil || !strings.Contains(err.Error(), "has the certificate of node 3") {
		t.Errorf("a node with another's certificate is called: %v", err)
	}
}

// While a cluster changes to TLS, every pair of nodes can talk, and the connections without
// certificates are counted.
func TestOptionalTLSConnectsEverybody(t *testing.T) {
	ca, foreign := certstest.New(t, "ca"), certstest.New(t, "foreign")
	plain := func(id int32) *peerNode { return startPeer(t, id, "", false) }
	optional := func(id int32) *peerNode { return startPeer(t, id, ca.Dir(id), true) }
	required := func(id int32) *peerNode { return startPeer(t, id, ca.Dir(id), false) }
	unknown := func(id int32) *peerNode { return startPeer(t, id, foreign.Dir(id), true) }
	for name, c := range map[string]struct {
		from, to func(int32) *peerNode
		proven   bool
	}{
		"plain to optional":    {plain, optional, false},
		"optional to plain":    {optional, plain, false},
		"optional to required": {optional, required, true},
		"required to optional": {required, optional, true},
		"unknown to optional":  {unknown, optional, false},
		"optional to unknown":  {optional, unknown, false},
	} {
		from, to := c.from(1), c.to(2) // of their own: the links of another pair may still be connecting
		if err := from.call(2, to); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		for _, n := range []*peerNode{from, to} {
			if n.secure != nil && (n.secure.Unverified() == 0) != c.proven {
				t.Errorf("%s: %d connections of node %d are not verified", name, n.secure.Unverified(), n.id)
			}
		}
	}
	if err := required(3).call(1, plain(1)); err == nil {
		t.Error("a node that requires TLS speaks without it")
	}
}

// An authority is replaced in three steps, and nodes can call each other all the time.
func TestAuthorityIsReplacedWithoutAnOutage(t *testing.T) {
	before, after := certstest.New(t, "before"), certstest.New(t, "after")
	dirs := []string{before.Dir(1), before.Dir(2)}
	a, b := startPeer(t, 1, dirs[0], false), startPeer(t, 2, dirs[1], false)
	if err := a.call(2, b); err != nil {
		t.Fatal(err)
	}
	reload := func(issuer *certstest.Authority, trusted ...*certstest.Authority) {
		t.Helper()
		for i, n := range []*peerNode{a, b} {
			issuer.Renew(dirs[i], int32(i+1), time.Hour, trusted...)
			if err := n.store.Reload(); err != nil {
				t.Fatal(err)
			}
			n.secure.Renew(t.Context())
			poll.Until(t, bound, "the nodes can talk", func() bool { return a.call(2, b) == nil && b.call(1, a) == nil })
		}
	}
	reload(before, before, after)
	reload(after, before, after)
	reload(after, after)
	stale := startPeer(t, 3, before.Dir(3), false)
	if err := stale.call(2, b); err == nil {
		t.Error("a certificate of the old authority is accepted")
	}
}
