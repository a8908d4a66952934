package node

import (
	"context"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/balancer"
	"github.com/chronik-go/chronik/internal/cluster/gossip"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/coord/txn"
)

func (c *Core) openBalancer() {
	c.balancer = &balancer.Balancer{
		Node: c.cfg.ID(), Clock: c.env.Clock, Logger: c.log, Peers: c.env.Peers, View: c.view,
		Image: c.metadata.Image, Controller: c.controller, RaftGroups: c.raft, Report: c.report, Health: c.Health,
		LeaderRacks: func(img *metadata.Image, t *metadata.Topic) []string {
			return layers(c.cfg, c.configs.static, img).Topic(t.Configs).List(config.LeaderRacks)
		},
		Factors: func() map[string]int {
			factors := map[string]int{
				group.Topic: c.internalReplication("offsets.topic."),
				txn.Topic:   c.internalReplication("transaction.state.log."),
			}
			if c.metadata.Image().Topics.At(metadata.SchemasTopic).OfRegistry() {
				factors[metadata.SchemasTopic] = factors[group.Topic]
			}
			return factors
		},
	}
}

func (c *Core) preferLeaders() {
	var interval time.Duration
	if strings.EqualFold(layers(c.cfg, c.configs.static, c.metadata.Image()).BrokerValue(config.LeaderRebalance), "true") {
		interval = time.Duration(min(c.configs.number(config.LeaderCheck), 1<<30)) * time.Second
	}
	c.balancer.PreferLeaders(c.ctx, interval)
}

// TransferLeaderships gives this node's leaderships to other nodes before it stops. It returns how many are left when
// ctx ends.
func (c *Core) TransferLeaderships(ctx context.Context) (left int) {
	return c.balancer.TransferLeaderships(ctx, c.cfg.Limits.ElectionTimeout)
}

// report describes this node's disk and replicas.
func (c *Core) report() *gossip.Report {
	r := &gossip.Report{Unhealthy: c.reconciler.Unopened(), Hangs: c.raft.LogHangs()}
	r.ReplicaCapacity = uint64(c.cfg.ReplicaCapacity())
	r.MostReplicas = uint64(max(1, c.cfg.MostReplicas()))
	if size, free, err := (dataDir{c.env.FS, c.cfg.DataDir}).Space(); err == nil {
		r.DiskSize, r.DiskFree = size, free
	}
	for _, p := range c.partitions.Partitions() {
		r.Replicas = append(r.Replicas, gossip.ReplicaReport{RaftGroup: p.Group(), Bytes: uint64(p.Size()), Written: uint64(p.Written())})
		if replica, ok := c.raft.Group(p.Group()); ok && replica.Fenced() || len(p.Damage()) > 0 {
			r.Unhealthy = append(r.Unhealthy, p.ReplicaID())
		}
	}
	return r
}
