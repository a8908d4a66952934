package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/service/reconcile"
)

// A node that authenticates clients turns ACLs on for its cluster, unless somebody has chosen a mode, or that would lock
// out running applications.

var (
	errNoAdministrator = errors.New("the cluster begins to authenticate its clients (TLS or SASL), and nobody could " +
		"create their ACLs without an administrator. Name one with --bootstrap-user-cert, or with --bootstrap-user-file " +
		"for a SASL listener, or give every client full access with --kafka-config authorizer.mode=off")
	errOthersEnforce = errors.New("other nodes enforce ACLs by their own settings, and this one would give every client " +
		"full access. Start it with --kafka-config authorizer.mode=enforce, or with off if you mean that")
)

func storedMode(img *metadata.Image) string { return img.BrokerConfigs[-1][config.AuthorizerMode] }

// locksOutNobody reports whether ACLs can be enforced without stopping an application that could go on otherwise.
func locksOutNobody(cfg *config.Node, img *metadata.Image) bool {
	if img.Topics.Len() == 0 {
		return true
	}

	// A single node that is being secured loses all its clients anyway.
	self := img.Nodes[cfg.ID()]
	wasOpen := len(img.Nodes) == 1 && self != nil && len(self.Endpoints) == 0
	staysOpen := slices.ContainsFunc(cfg.Listeners(), func(l config.Listener) bool { return !l.RequiresCredentials() })
	return wasOpen && !staysOpen
}

// enforceFromTheStart runs before the node registers, because the registration replaces its former listeners.
func (n *Node) enforceFromTheStart(c *Core) error {
	if !n.cfg.ExpectsACLs() || n.cfg.Remote.Restore != "" { // A restore brings its mode, or fails.
		return nil
	}

	return n.setAccessConfigs(c, func(img *metadata.Image) (map[string]string, error) {
		if storedMode(img) != "" || !locksOutNobody(n.cfg, img) {
			return nil, nil
		}
		return n.enforcingConfigs()
	})
}

// completeAccess runs between the registration and the first client.
func (n *Node) completeAccess(c *Core) error {
	if n.cfg.ExpectsACLs() && storedMode(c.metadata.Image()) == "" {
		if c.broker.OthersEnforceACLs(n.ctx) {
			return errOthersEnforce
		}
		n.log.Warn("ACLs are off, because the cluster has served clients without them, so every authenticated client " +
			"may read and delete every topic: begin with chronik acl mode trial")
	}

	return n.setAccessConfigs(c, func(img *metadata.Image) (map[string]string, error) {
		if n.cfg.BootstrapUserCert == "" || len(c.broker.Guard().Settings(img).SuperUsers()) > 0 {
			return nil, nil
		}

		// Until the cluster has a super user, either any client could make itself one, or none.
		super, err := n.firstSuperUsers()
		if err != nil {
			n.log.Warn("the cluster has no administrator", "error", err)
			return nil, nil
		}
		return map[string]string{config.SuperUsers: super}, nil
	})
}

// enforcingConfigs returns the cluster-wide configs with which enforcement begins. It fails if the cluster would have
// no administrator.
func (n *Node) enforcingConfigs() (map[string]string, error) {
	if !n.cfg.NamesAdministrator() {
		return nil, errNoAdministrator
	}
	err := n.inspectFirstUsers()

	configs := map[string]string{config.AuthorizerMode: config.AuthorizerEnforce}
	if err == nil && n.cfg.BootstrapUserCert != "" {
		configs[config.SuperUsers], err = n.firstSuperUsers()
	}
	return configs, err
}

// firstSuperUsers returns super.users with the holder of --bootstrap-user-cert. It has the users of --bootstrap-user-file
// too, because another node may add those before this one writes the list.
func (n *Node) firstSuperUsers() (string, error) {
	name, err := certs.SubjectIn(n.cfg.BootstrapUserCert)
	if err == nil {
		name, err = n.certs.rules.Name(name)
	}
	if err != nil {
		return "", fmt.Errorf("--bootstrap-user-cert: %w", err)
	}

	principals := []string{string(auth.User(name))}
	logins, _ := n.bootstrapLogins() // There may be no file, and createFirstUsers reports a bad one.
	for _, l := range logins {
		principals = append(principals, string(auth.User(l.name)))
	}
	return strings.Join(principals, ";"), nil
}

// setAccessConfigs sets the cluster-wide configs that decide returns for the current metadata, or fails with its error.
// It waits for the cluster only if the node's own metadata, which may be stale or empty, leave something to do.
func (n *Node) setAccessConfigs(c *Core, decide func(*metadata.Image) (map[string]string, error)) error {
	configs, rejection := decide(c.metadata.Image())
	if len(configs) == 0 && rejection == nil {
		return nil
	}

	err := reconcile.Register(n.ctx, c.env.Clock, c.log, func(attempt context.Context) error {
		img, err := c.controller.Read(attempt)
		if err != nil {
			return err
		}
		if configs, rejection = decide(img); len(configs) == 0 || rejection != nil {
			return nil
		}

		change := controller.ConfigChange{Resource: controller.Resource{Type: controller.ResourceBroker}}
		for name, value := range configs {
			change.Ops = append(change.Ops, config.Op{Kind: config.OpSet, Name: name, Value: &value})
		}
		result := c.controller.AlterConfigs(attempt, []controller.ConfigChange{change}, false)[0]
		if result.Err != nil {
			return result.Err
		}

		for name, value := range configs {
			n.audit.Changed(string(audit.ConfigChanged), "resource", "Broker", "config", name, "new", value, "by", "the node's start")
		}
		_, err = c.metadata.Await(attempt, result.Index)
		return err
	})
	if err != nil {
		return err
	}
	return rejection
}

// inspectAdministrator returns the error that enforceFromTheStart would return in a new cluster, unless
// inspectFirstUsers does.
func (n *Node) inspectAdministrator() error {
	if n.hasIdentity() || n.cfg.Remote.Restore != "" || !n.cfg.ExpectsACLs() || n.inspectFirstUsers() != nil {
		return nil
	}
	_, err := n.enforcingConfigs()
	return err
}
