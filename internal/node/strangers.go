package node

import (
	"time"
)

const (
	// openPortCheck is the time between two looks at whether a node admits strangers.
	openPortCheck = time.Second
	// openPortReminder is the time between two lines about it.
	openPortReminder = 24 * time.Hour
)

// admitsStrangers reports whether ACLs are enforced although any program that reaches this node's
// port for other nodes can join the cluster, and so bypass them. New clusters refuse to enforce
// ACLs in this state, and clusters of earlier releases go on.
func (n *Node) admitsStrangers(c *Core) bool {
	return n.cfg.AdmitsStrangers() && c.broker.Guard().HidesTopics()
}

// watchStrangers logs an error every day while the node admits strangers.
func (n *Node) watchStrangers(c *Core) {
	var told time.Time
	for ; n.ctx.Err() == nil; pause(n.ctx, openPortCheck) {
		if !n.admitsStrangers(c) {
			told = time.Time{}
		} else if time.Since(told) > openPortReminder {
			told = time.Now()
			n.log.Error("ACLs protect nothing: any program that reaches the port for other nodes can join the cluster without a certificate, and read everything. "+
				"Start every node with --certs-dir, and without --peer-tls=optional", "raft-addr", n.cfg.RaftAddr)
		}
	}
}
