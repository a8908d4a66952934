package node

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/httpserver"
	"github.com/chronik-go/chronik/internal/schema/registry"
)

func newRegistry(c *Core) (*registry.Registry, error) {
	return registry.New(registry.Config{
		Node: c.cfg.ID(), Clock: c.env.Clock, Logger: c.log, Image: c.metadata.Image, Log: c.logOf(metadata.SchemasTopic),
		Leader: c.view.Leader, Peers: c.leaderCalls, Claim: c.claimSchemas, Waits: c.env.Waits,
		LatestImage: c.controller.Read, Audit: c.env.Audit, MemoryLimit: c.cfg.Limits.MemoryLimit,
		Policy: func() *auth.Policy { return c.broker.Guard().Policy() },
	})
}

// claimSchemas implements registry.Config.Claim. It creates the schemas topic, or checks that the built-in registry
// may use the existing one. A new topic gets the replication factor of __consumer_offsets.
func (c *Core) claimSchemas(ctx context.Context) error {
	t := c.metadata.Image().Topics.At(metadata.SchemasTopic)
	if !t.OfRegistry() {
		img, err := c.controller.Read(ctx)
		if err != nil {
			return err
		}
		t = img.Topics.At(metadata.SchemasTopic)
	}
	switch {
	case t == nil:
		if link := c.metadata.Image().AwaitsSchemas(); link != "" {
			return registry.Unusable("link %s will copy the topic %s once its source has it: "+
				"use the source's registry, or give the link --exclude %[2]s", link, metadata.SchemasTopic)
		}
	case t.Mirror.ReadOnly():
		return registry.Unusable("the topic %s is a mirror: run chronik link promote %s %[1]s first", t.Name, t.Mirror.Link)
	case len(t.Partitions) != 1:
		return registry.Unusable("the topic %s has %d partitions, and a schema registry needs it with one", t.Name, len(t.Partitions))
	case !metadata.Marked(t.Configs):
		return registry.Unusable("the topic %s may belong to another registry: stop that one, and then run chronik "+
			"topic alter %[1]s --set %s=true", t.Name, config.RegistryMark)
	}
	if t.OfRegistry() {
		return nil
	}
	if t == nil {
		_, replicas, configs, ok := c.internalTopic("offsets.topic.")()
		if !ok {
			return errors.New("not all nodes have joined the cluster yet")
		}
		configs[config.RegistryMark] = "true"
		ask := controller.NewTopic{Name: metadata.SchemasTopic, Partitions: 1, ReplicationFactor: replicas, Configs: configs}
		return c.controller.CreateTopics(ctx, []controller.NewTopic{ask}, false)[0].Err
	}
	return c.controller.AlterConfigs(ctx, []controller.ConfigChange{{
		Resource: controller.Resource{Type: controller.ResourceTopic, Name: metadata.SchemasTopic},
		Ops:      []config.Op{{Kind: config.OpSet, Name: "cleanup.policy", Value: new("compact")}},
	}}, false)[0].Err
}

// openRegistry opens the registry's address. The address opens last during startup, so that until then clients are
// refused and try the next node.
func openRegistry(n *Node, c *Core) error {
	if n.cfg.Registry.Addr == "" {
		return nil
	}
	cfg := httpserver.RegistryConfig{
		APIConfig: apiConfig(n, c, n.cfg.Registry), Registry: c.Registry, MemoryLimit: n.cfg.Limits.MemoryLimit,
		Connections: n.cfg.Limits.RegistryConnections,
	}
	s, err := httpserver.StartRegistry(cfg)
	if err != nil {
		return err
	}
	n.registry.Store(s)
	n.registryConfig.Store(&cfg)
	n.log.Info("serving the schema registry", "addr", s.Addr(), "access", n.cfg.Registry.For(n.cfg), "tls", cfg.TLS != nil)
	return nil
}

// registryPort is the part of a Node that serves the schema registry.
type registryPort struct {
	registry       atomic.Pointer[httpserver.Server]
	registryConfig atomic.Pointer[httpserver.RegistryConfig]
}

var errRegistryNeedsUser = errors.New("the schema registry requires authentication: use chronik schema register --user")

// AskRegistry serves a schema registry request for a console or gateway user. It fails if this node does not serve the
// registry, or if the user is anonymous and the registry requires authentication.
func (p *registryPort) AskRegistry(ctx context.Context, as auth.Connection, req registry.Request) (status int, body []byte, err error) {
	cfg := p.registryConfig.Load()
	if cfg == nil {
		return 0, nil, errors.New("this node serves no schema registry: start it with --schema-registry-addr")
	}
	may := registry.Permissions{Identity: as.Identity(), Host: auth.HostOf(as.Remote), Audit: cfg.Audit}
	if as.Name() == "" && !cfg.Open {
		return 0, nil, errRegistryNeedsUser
	}
	if may.Policy, err = cfg.Policy(ctx, as.User != ""); err != nil {
		return 0, nil, err
	}
	status, body = cfg.Registry.Serve(ctx, req, may)
	return status, body, nil
}

// RegistryAddr returns the address of the schema registry once the node is ready, empty if it has
// none.
func (p *registryPort) RegistryAddr() string {
	if s := p.registry.Load(); s != nil {
		return s.Addr()
	}
	return ""
}
