package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/service/reconcile"
)

var errNoAdministrator = errors.New("a new cluster that authenticates its clients (TLS or SASL) enforces ACLs, " +
	"and nobody could create them without an administrator. Name one with --bootstrap-user-cert, --bootstrap-user-file " +
	"or --kafka-config super.users=User:NAME, or give every client full access with --kafka-config authorizer.mode=off")

// enforceFromTheStart turns on ACLs in a cluster that is about to authenticate its first client. It runs before the node
// registers, so no client is ever served without them. Later it would lock out running applications.
func (n *Node) enforceFromTheStart(c *Core) error {
	due := func(img *metadata.Image) bool { return beginsToAuthenticate(n.cfg, c.env.Identity.Founders, img) }
	known := c.metadata.Image() // It is empty on a node that joins.
	if !n.cfg.ExpectsACLs() || len(known.Nodes) > 0 && !due(known) {
		return nil
	}

	var rejection error
	err := reconcile.Register(n.ctx, c.env.Clock, c.log, func(attempt context.Context) error {
		img, err := c.controller.Read(attempt)
		if err != nil || !due(img) {
			return err
		}

		var configs []config.Op
		if configs, rejection = n.enforcingConfigs(); rejection != nil {
			return nil
		}

		change := controller.ConfigChange{Resource: controller.Resource{Type: controller.ResourceBroker}, Ops: configs}
		err = c.controller.AlterConfigs(attempt, []controller.ConfigChange{change}, false)[0].Err
		if err == nil {
			n.audit.Changed("ACLs are enforced, because the cluster authenticates its clients")
		}
		return err
	})
	return errors.Join(err, rejection)
}

// beginsToAuthenticate reports whether ACLs can be enforced without locking out any client that could go on otherwise.
func beginsToAuthenticate(cfg *config.Node, founders []bootstrap.Founder, img *metadata.Image) bool {
	if cfg.Remote.Restore != "" || img.BrokerConfigs[-1][config.AuthorizerMode] != "" || img.HasFirstUsers {
		return false
	}

	// Only the founders show whether the cluster is new, because a node that joins registers before it gets here.
	mayHaveServed := func(f bootstrap.Founder) bool { return img.Nodes[f.Node] == nil || img.Nodes[f.Node].Registered() }
	if !slices.ContainsFunc(founders, mayHaveServed) {
		return true
	}

	// A single node that is being secured loses all its clients anyway.
	self := img.Nodes[cfg.ID()]
	wasOpen := len(img.Nodes) == 1 && self != nil && len(self.Endpoints) == 0
	staysOpen := slices.ContainsFunc(cfg.Listeners(), func(l config.Listener) bool { return !l.RequiresCredentials() })
	return wasOpen && !staysOpen && cfg.NamesAdministrator()
}

// enforcingConfigs returns the cluster-wide configs with which enforcement begins. It fails if the cluster would have
// no administrator.
func (n *Node) enforcingConfigs() ([]config.Op, error) {
	if !n.cfg.NamesAdministrator() {
		return nil, errNoAdministrator
	}
	if err := n.inspectFirstUsers(); err != nil {
		return nil, err
	}

	configs := []config.Op{{Kind: config.OpSet, Name: config.AuthorizerMode, Value: new(config.AuthorizerEnforce)}}
	if n.cfg.BootstrapUserCert == "" {
		return configs, nil
	}

	name, err := certs.SubjectIn(n.cfg.BootstrapUserCert)
	if err == nil {
		name, err = n.certs.rules.Name(name)
	}
	if err != nil {
		return nil, fmt.Errorf("--bootstrap-user-cert: %w", err)
	}
	return append(configs, config.Op{Kind: config.OpSet, Name: config.SuperUsers, Value: new(string(auth.User(name)))}), nil
}

// inspectAdministrator returns the error that enforceFromTheStart would return in a new single-node cluster, unless
// inspectFirstUsers does.
func (n *Node) inspectAdministrator() error {
	if !n.bootstrapsAlone() || !n.cfg.ExpectsACLs() || n.inspectFirstUsers() != nil {
		return nil
	}
	_, err := n.enforcingConfigs()
	return err
}
