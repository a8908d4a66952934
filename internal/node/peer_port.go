package node

import (
	"time"
)

const (
	// openPortCheck is how often the node checks whether its peer port is unauthenticated.
	openPortCheck = time.Second
	// openPortReminder is how often the error about that is logged again.
	openPortReminder = 24 * time.Hour
)

// peerPortOpen reports whether ACLs are enforced although any program that reaches this node's peer port can
// join the cluster, and so bypass them. New clusters refuse to enforce ACLs in this state, and clusters of
// earlier releases keep running.
func (n *Node) peerPortOpen(c *Core) bool {
	return n.cfg.AllowsUnauthenticatedPeers() && c.broker.Guard().HidesTopics()
}

// watchPeerPort logs an error once a day while peerPortOpen is true.
func (n *Node) watchPeerPort(c *Core) {
	var told time.Time
	for ; n.ctx.Err() == nil; pause(n.ctx, openPortCheck) {
		if !n.peerPortOpen(c) {
			told = time.Time{}
		} else if time.Since(told) > openPortReminder {
			told = time.Now()
			n.log.Error("ACLs protect nothing: any program that reaches the peer port can join the cluster without a "+
				"certificate, and read everything. Start every node with --certs-dir, and without --peer-tls=optional", "raft-addr", n.cfg.RaftAddr)
		}
	}
}
