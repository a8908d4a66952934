package controller

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/transport"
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
		if max(supported, transport.MinProtocolVersion) < version {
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
	if err := r.cfg.checkVersions(op.Version, slices.Collect(maps.Values(r.nodesByID()))); err != nil {
		return nil, err
	}
	return &controllerpb.Command{Op: &controllerpb.Command_RequireVersion{RequireVersion: op}}, nil
}

// requireOldestVersion makes a batch of changes also raise MinVersion to transport.MinProtocolVersion. Nodes of release
// 0.8.0 raise MinVersion by themselves for some commands, and their images would otherwise differ from this node's.
func (r *round) requireOldestVersion() {
	version := min(r.cfg.Version, transport.MinProtocolVersion)
	if len(r.batch.Commands) == 0 || r.builder.MinVersion() >= version {
		return
	}

	op := &controllerpb.Command_RequireVersion{RequireVersion: &controllerpb.RequireVersion{Version: version}}
	r.batch.Commands = append(r.batch.Commands, &controllerpb.Command{Op: op})
}
