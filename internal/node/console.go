package node

import (
	"context"
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/admin"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/broker"
	"github.com/chronik-go/chronik/internal/transport"
)

// Console serves pages on the admin address.
type Console interface {
	admin.Console
	// Close ends the requests of the pages, and waits for them.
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
	return fmt.Sprintf("%d@%s:1", n.cfg.ID(), broker.ConsoleListener)
}

// Users returns the users of the cluster, nil until the node is ready.
func (n *Node) Users() *auth.Users {
	if (identities{n}).broker() == nil {
		return nil
	}
	return n.core.Load().metadata.Image().Users
}

// EndLogin ends a login to the console on all nodes before its time.
func (n *Node) EndLogin(ctx context.Context, id []byte, ends time.Time) error {
	if (identities{n}).broker() == nil {
		return admin.ErrNotReady
	}
	core := n.core.Load()
	for node := range core.metadata.Image().Nodes {
		if v := n.client.PeerVersion(node); node != n.cfg.ID() && v > 0 && v < transport.ConsoleVersion {
			return fmt.Errorf("node %d runs an earlier release", node)
		}
	}
	return core.controller.EndLogin(ctx, id, ends)
}

// Answer has a node of the cluster answer a request of Kafka's protocol for the person in as.
func (n *Node) Answer(ctx context.Context, node int32, as auth.Connection, request []byte) ([]byte, error) {
	b := identities{n}.broker()
	if b == nil {
		return nil, admin.ErrNotReady
	}
	return b.AnswerConsole(ctx, node, as, request)
}

// Reaches returns an error if a node can't answer requests of the console now.
func (n *Node) Reaches(node int32) error {
	b := identities{n}.broker()
	if b == nil {
		return admin.ErrNotReady
	}
	return b.ConsoleReaches(node)
}

// ConsoleAccess returns the value of --console-access in force.
func (n *Node) ConsoleAccess() string { return n.cfg.ConsoleFor() }
