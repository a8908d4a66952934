package node

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/node/history"
	"github.com/chronik-go/chronik/internal/node/httpserver"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

// Console serves pages on the admin address.
type Console interface {
	httpserver.Console
	// RefreshLogin renews a single sign-on session for any node's console. Only consoles can read the messages.
	RefreshLogin(ctx context.Context, sealed []byte) ([]byte, error)
	// Close cancels the console's in-flight requests, and waits for them to end.
	Close()
}

// This file implements the interface through which the console uses its node.

// ID returns the node's id.
func (n *Node) ID() int32 { return n.cfg.ID() }

// ClusterID returns the id of the cluster, empty until the node belongs to one.
func (n *Node) ClusterID() string { return n.formation.Identity().ClusterID }

// ConsoleBrokers returns the address of this node for the console's requests, in the form that the
// cluster's metadata have.
func (n *Node) ConsoleBrokers() string {
	return fmt.Sprintf("%d@%s:1", n.cfg.ID(), request.ConsoleListener)
}

// Users returns the users of the cluster, nil until the node is ready.
func (n *Node) Users() *auth.Users {
	b := identities{n}.broker()
	if b == nil {
		return nil
	}
	return b.Guard().Users()
}

// EndLogin revokes a console session on all nodes before it expires.
func (n *Node) EndLogin(ctx context.Context, id []byte, ends time.Time) error {
	if (identities{n}).broker() == nil {
		return httpserver.ErrNotReady
	}
	return n.core.Load().controller.EndLogin(ctx, id, ends)
}

// Answer runs a Kafka request on a node of the cluster, on behalf of the console user in as.
func (n *Node) Answer(ctx context.Context, node int32, as auth.Connection, request []byte) ([]byte, error) {
	b := identities{n}.broker()
	if b == nil {
		return nil, httpserver.ErrNotReady
	}
	return b.AnswerConsole(ctx, node, as, request)
}

// Reaches returns an error if a node can't answer requests of the console now.
func (n *Node) Reaches(node int32) error {
	b := identities{n}.broker()
	if b == nil {
		return httpserver.ErrNotReady
	}
	return b.ConsoleReaches(node)
}

// Unreachable returns the nodes that this node can't reach, and the size of the cluster by its own metadata.
func (n *Node) Unreachable() (nodes []int32, of int) {
	b := identities{n}.broker()
	if b == nil {
		return nil, 0
	}
	return b.ConsoleUnreachable()
}

// ConsoleAccess returns the value of --console-access in force.
func (n *Node) ConsoleAccess() string { return n.cfg.ConsoleFor() }

// consoleData gives the console the information that the Kafka protocol does not expose.
type consoleData struct {
	of      *Node
	history history.Recorder
}

// ClusterName returns the value of --cluster-name.
func (f *consoleData) ClusterName() string { return f.of.cfg.ClusterName }

// ClientAddr returns the address that the node advertises on its first listener.
func (f *consoleData) ClientAddr() string {
	n := f.of
	if c := n.core.Load(); c != nil {
		if me := c.metadata.Image().Nodes[n.ID()]; me != nil {
			host, port := me.KafkaHost, me.KafkaPort
			if len(me.Endpoints) > 0 {
				host, port = me.Endpoints[0].Host, me.Endpoints[0].Port
			}
			return net.JoinHostPort(host, fmt.Sprint(port))
		}
	}
	return n.KafkaAddr()
}

// ACLPolicy returns the ACLs in force on this node, or nil while they are off. The node must be ready.
func (f *consoleData) ACLPolicy() *auth.Policy { return f.of.core.Load().broker.Guard().Policy() }

// History combines the nodes' answers to a query, as history.Gather does. The node must be ready.
func (f *consoleData) History(ctx context.Context, q history.Query) (_ history.Answer, lacking []int32) {
	n := f.of
	nodes := q.Nodes
	if nodes == nil {
		nodes = slices.Sorted(maps.Keys(n.core.Load().metadata.Image().Nodes))
	}

	return history.Gather(ctx, q, nodes, func(ctx context.Context, id int32, body []byte) ([]byte, error) {
		switch {
		case id == n.ID():
			return n.history.HandleCall(body)
		case n.client.PeerVersion(id) == 0:
			return nil, fmt.Errorf("node %d can't be reached", id)
		}
		return n.client.Call(ctx, id, rpc.MethodHistory, body)
	})
}
