package controller

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// RequireVersion permanently excludes nodes that do not support a version of the peer protocol
// (metadata.Image.MinVersion). A feature calls it before it stores or sends anything that such nodes would
// misread. Once that has succeeded, further calls cost nothing.
//
// The error matches ErrOlderNode while the cluster may have such a node. It may be called on any
// node.
func (c *Controller) RequireVersion(ctx context.Context, version uint32) error {
	img := c.machine.Image()
	if img.MinVersion >= version {
		return nil
	}

	// The leader repeats this check. It is needed here too, because the leader may itself be too old to understand
	// the request.
	if err := c.cfg.checkVersions(version, slices.Collect(maps.Values(img.Nodes))); err != nil {
		return err
	}

	what := &controllerpb.Ask_RequireVersion{RequireVersion: &controllerpb.RequireVersion{Version: version}}
	return c.askOne(ctx, &controllerpb.Ask{What: what})
}

// AllSpeak reports whether all nodes currently support a version of the peer protocol. Unlike RequireVersion, it does
// not stop older nodes from joining later.
func (c *Controller) AllSpeak(version uint32) bool {
	return c.cfg.checkVersions(version, slices.Collect(maps.Values(c.machine.Image().Nodes))) == nil
}

// checkVersions returns an error unless all nodes support a version of the peer protocol. A node that is down counts
// with the version of its last registration.
func (cfg *Config) checkVersions(version uint32, nodes []*metadata.Node) *Error {
	var older []int32
	for _, n := range nodes {
		supported := n.Version
		if n.ID == cfg.NodeID {
			supported = cfg.Version
		} else if cfg.PeerVersion != nil {
			supported = cmp.Or(cfg.PeerVersion(n.ID), supported)
		}
		if supported < version {
			older = append(older, n.ID)
		}
	}

	if len(older) == 0 {
		return nil
	}
	slices.Sort(older)
	return reject(ErrOlderNode, "nodes %v run an older release, or are down: upgrade, start or remove them first", older)
}

func (r *round) requireVersion(op *controllerpb.RequireVersion) (*controllerpb.Command, *Error) {
	if r.builder.MinVersion() >= op.Version {
		return nil, nil
	}
	if err := r.checkPeerVersion(op.Version); err != nil {
		return nil, err
	}
	return &controllerpb.Command{Op: &controllerpb.Command_RequireVersion{RequireVersion: op}}, nil
}

// checkPeerVersion returns an error while the cluster may have a node that does not support a version of the peer
// protocol.
func (r *round) checkPeerVersion(version uint32) *Error {
	if r.builder.MinVersion() >= version {
		return nil
	}

	var nodes []*metadata.Node
	r.builder.EachNode(func(n *metadata.Node) { nodes = append(nodes, n) })
	return r.cfg.checkVersions(version, nodes)
}

// excludeOlderNodes raises the cluster's minimum protocol version, to exclude the nodes that would ignore any of the
// configs (config.Def.PeerVersion).
func excludeOlderNodes(b *metadata.Builder, table *config.Table, configs map[string]string) {
	if version := table.PeerVersion(configs); version > 0 {
		b.RequireVersion(version)
	}
}

// applyGroupConfigs stores a group's configs.
func applyGroupConfigs(b *metadata.Builder, group string, configs map[string]string) {
	excludeOlderNodes(b, config.Groups, configs)
	b.PutGroupConfigs(group, configs)
}

// applyBrokerConfigs stores the configs of a node, or of all nodes.
func applyBrokerConfigs(b *metadata.Builder, node int32, configs map[string]string) {
	excludeOlderNodes(b, config.Brokers, configs)
	b.PutBrokerConfigs(node, configs)
}

// checkTopicConfigs rejects topic configs while an older node would ignore them.
func (r *round) checkTopicConfigs(want map[string]string) *Error {
	return r.checkPeerVersion(config.Topics.PeerVersion(want))
}

// applyTopicConfigs excludes the nodes that would ignore a topic's configs.
func applyTopicConfigs(b *metadata.Builder, configs map[string]string) {
	excludeOlderNodes(b, config.Topics, configs)
}

// checkAllCurrent rejects a feature unless all other nodes are known to run this release or a later one.
func (r *round) checkAllCurrent(feature string) *Error {
	if r.cfg.Current == nil {
		return nil
	}

	var others []int32
	r.builder.EachNode(func(n *metadata.Node) {
		if n.ID != r.cfg.NodeID {
			others = append(others, n.ID)
		}
	})
	slices.Sort(others)

	if older := r.cfg.Current(others); len(older) > 0 {
		return reject(ErrOlderNode,
			"nodes %v are down, or run a release that knows no %s: start, upgrade or remove them first", older, feature)
	}
	return nil
}
