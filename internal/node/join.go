package node

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/service/reconcile"
)

// join registers a node that did not bootstrap the cluster and has none of its metadata yet. It asks the nodes
// of --peers.
func (c *Core) join(ctx context.Context) (r controller.Registered, err error) {
	machine, err := controller.NewStateMachine(controller.MachineConfig{Logger: c.log, Clock: c.env.Clock}, 0, 0, nil)
	if err != nil {
		return r, err
	}
	var peers []int32
	for _, p := range c.cfg.Members() {
		if p.ID != c.cfg.ID() {
			peers = append(peers, p.ID)
			if err := c.env.Peers.AddPeer(p.ID, p.Addr); err != nil {
				return r, err
			}
		}
	}
	claims := false // the cluster knows this node's id with another directory
	ctl, err := controller.New(controller.Config{
		Version: transport.ProtocolVersion,
		NodeID:  c.cfg.ID(), Machine: machine, Caller: c.env.Peers, Peers: func() []int32 { return peers }, Clock: c.env.Clock, Logger: c.log,
		Learned: func(_ uint64, nodes []*metadata.Node) { // --peers may lack the leader
			for _, n := range nodes {
				claims = claims || n.ID == c.cfg.ID() && n.Dir != c.env.Identity.Dir
				if n.ID == c.cfg.ID() || n.RaftAddr == "" {
					continue
				}
				if err := c.env.Peers.AddPeer(n.ID, n.RaftAddr); err != nil {
					c.log.Warn("a registered node can't be reached by its address", "node", n.ID, "addr", n.RaftAddr, "error", err)
				}
			}
		},
		Defaults: func() (int32, int16) { return c.cfg.NumPartitions, c.cfg.Replication(1) }, StaticConfigs: c.cfg.Static(),
	})
	if err != nil {
		return r, err
	}
	defer ctl.Close()
	var held []net.Listener
	defer func() {
		for _, l := range held {
			l.Close()
		}
	}()
	at := endpoints(c.cfg.Listeners(), func(l config.Listener) int32 {
		// This listener lets the kernel choose its port, but the cluster registers no node without a port. So the
		// node binds a temporary port while it joins, and later registers the port on which it really serves clients.
		bound, failed := net.Listen("tcp", l.Addr)
		if failed != nil {
			err = fmt.Errorf("kafka address %s: %w (another --kafka-addr)", l.Addr, failed)
			return 0
		}
		held = append(held, bound)
		return int32(bound.Addr().(*net.TCPAddr).Port)
	})
	if err != nil {
		return r, err
	}
	again, told := false, ""
	err = reconcile.Register(ctx, c.env.Clock, c.log, func(attempt context.Context) error {
		if again && c.env.Follow != nil && c.env.WAL.Group(metadata.MetadataGroup) == nil {
			if c.env.Identity.Incarnation, err = c.env.Follow(attempt); err != nil {
				return err
			}
		}
		again = true
		if err := c.timesync.AwaitAgreement(attempt, peers, c.stage); err != nil {
			return err
		}
		r, err = ctl.Register(attempt, c.describe(at))
		if claims && err != nil && ctx.Err() == nil && !errors.Is(err, controller.ErrNodeIdentity) && err.Error() != told {
			told = err.Error()
			c.stage("the cluster to retire its old data directory: " + told)
			c.log.Warn("this node has a new data directory, and waits for the cluster to retire its old one. If the old "+
				"disk is only unmounted, stop the node and mount it. Otherwise see chronik cluster status", "reason", err)
		}
		return err
	})
	return r, err
}

// Register registers this node's addresses with the cluster, and returns once the node has opened all replicas that
// the cluster assigns to it.
func (c *Core) Register(ctx context.Context, at []metadata.Endpoint) error {
	self := c.describe(at)
	err := reconcile.Register(ctx, c.env.Clock, c.log, func(attempt context.Context) error {
		r, err := c.controller.Register(attempt, self)
		if err == nil {
			_, err = c.metadata.Await(attempt, r.Index)
		}
		return err
	})
	if err != nil {
		return err
	}
	c.timesync.Registered()
	c.stage("a peer's time, to check this machine's clock")
	if _, err := clock.Recv(c.env.Clock, ctx, c.timesync.Ready()); err != nil {
		return err
	}
	c.stage("the cluster's metadata")
	if err := c.tiers.registered(ctx, c); err != nil {
		return err
	}
	for _, line := range c.cfg.Conceal(layers(c.cfg, c.cfg.Kafka, c.metadata.Image()).OverriddenAtRunTime()) {
		c.log.Warn(line)
	}
	c.configs.outdated.Store(false)
	c.reconciler.Registered(self)
	if c.env.Registered != nil {
		c.env.Registered()
	}
	c.stage("the node's partitions")
	return c.reconciler.Await(ctx, c.metadata.Image().Index)
}

// describe returns this node as it registers with the cluster.
func (c *Core) describe(at []metadata.Endpoint) metadata.Node {
	cfg := c.cfg
	n := metadata.Node{ID: cfg.ID(), Dir: c.env.Identity.Dir, KafkaHost: at[0].Host, KafkaPort: at[0].Port, RaftAddr: cfg.PeerAddr(), Rack: cfg.Rack}
	if len(at) > 1 || at[0].Listener != metadata.PlaintextListener {
		n.Endpoints = at
	}
	return n
}

// stage sets the reason for which a starting node waits.
func (c *Core) stage(waitingFor string) {
	if c.env.Stage != nil {
		c.env.Stage(waitingFor)
	}
}
