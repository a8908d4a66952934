package node

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/service/recovery"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// rebootstrap performs the recovery that `chronik recover` has requested, if any.
func (c *Core) rebootstrap(ctx context.Context) error {
	e := c.env
	f := recovery.BootstrapConfig{
		Identity: e.Identity, WAL: e.WAL, Clock: e.Clock, Logger: c.log, Peers: e.Peers, Invite: e.Invite, Stage: c.stage,
		CheckFence: e.CheckFence,
	}
	if e.Stores.Own != nil {
		f.Store = &objstore.Client{Store: e.Stores.Own, Clock: e.Clock, Timeout: c.tune.StoreTimeout}
	}
	return recovery.Bootstrap(ctx, f)
}

func newRecovery(c *Core) *recovery.Service {
	return recovery.New(recovery.Config{
		Node: c.cfg.ID(), Clock: c.env.Clock, Logger: c.log, ElectionTimeout: c.cfg.Limits.ElectionTimeout,
		Peers: c.env.Peers, View: c.view, WAL: c.env.WAL, RaftGroups: c.raft, Partitions: c.partitions, Metadata: c.metadata,
		Controller: c.controller, Groups: c.coordinator, Transactions: c.transactions, Registry: c.Registry, Reconciled: c.reconciler.Await,
		WhyClosed: c.reconciler.WhyClosed, Store: c.tiers.forRecovery(),
	})
}

// recovering returns a function that reports whether a partition is being recovered or restored, according to the
// current image.
func (c *Core) recovering() func(topic string, index int32) bool {
	return func(topic string, index int32) bool { return c.metadata.Image().Recovering(topic, index) }
}

// choosing reports whether a partition is in the first stage of a recovery, in which the logs of its surviving
// replicas are compared.
func (c *Core) choosing(raftGroup uint64) bool { return c.metadata.Image().Choosing(raftGroup) }

// invite implements CoreConfig.Invite. It sends n a Hello, which carries the invitation, at its --peers address or
// else at its registered address.
func (p *peers) invite(ctx context.Context, n *metadata.Node) error {
	err := fmt.Errorf("no address of node %d is known: name it in --peers", n.ID)
	for _, addr := range p.addrsOf(n) {
		if _, err = p.node.client.Hello(ctx, addr); err == nil {
			return p.node.client.AddPeer(n.ID, addr)
		}
	}
	return err
}

// invitation returns what follows the incarnation in the payload of this node's Hello: its recovery request as
// JSON, while the node starts.
func (p *peers) invitation() []byte {
	order := p.node.formation.Identity().Recovery
	if order == nil || p.node.core.Load() != nil {
		return nil
	}
	b, _ := json.Marshal(order) // it can't fail
	return b
}

// receiveInvitation passes the invitation in a peer's Hello on to watchRecoveries, if the Hello carries an
// invitation.
func (p *peers) receiveInvitation(from transport.PeerInfo) {
	incarnation, n := binary.Uvarint(from.Payload)
	founder := bootstrap.Identity{Node: from.NodeID, Dir: from.Dir, ClusterID: from.ClusterID, Incarnation: incarnation}
	if n <= 0 || json.Unmarshal(from.Payload[n:], &founder.Recovery) != nil {
		return
	}
	select {
	case p.invitations <- founder:
	default: // The channel is full, but the founder will repeat its invitation.
	}
}

// considerInvitation joins the recovery that the node founder has started. It declines if this node's cluster still
// works, or if the recovery is a drill, which runs on a disk copy of a member that is itself still running.
func (p *peers) considerInvitation(c *Core, founder bootstrap.Identity) {
	formation := p.node.formation
	id := formation.Identity()
	if _, invited := id.Following(founder); !invited {
		return
	}
	seen := p.probeAll(id, cmp.Or(c.metadata.Image().Nodes[founder.Node], &metadata.Node{ID: founder.Node}))
	var err error
	switch {
	case bootstrap.RunsIn(seen, bootstrap.Founder{Node: founder.Node, Dir: founder.Dir}, id.Incarnation):
		err = formation.RejectDrill(founder)
	case p.node.ctx.Err() != nil || p.node.client.Connected(founder.Node):
		// Decide nothing yet. Either this node is stopping, or the member with the founder's id is still connected
		// but has not responded to the probe in time.
	case c.Recovery.MayFollow(founder.Node):
		err = formation.Accept(founder)
	}
	if err != nil {
		p.node.log.Error("this node can't store whether it follows the recovery of the cluster", "error", err)
	}
}
