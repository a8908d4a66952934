package broker

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// This file validates changes to the authorization configs.

// accessAfter returns the authorization settings that would apply after a change of the cluster-wide broker configs.
func (ce *configEditor) accessAfter(img *metadata.Image, a alteration) (access.Settings, error) {
	set, err := ce.altered(img, a)
	if err != nil {
		return access.Settings{}, err
	}
	next, self := *img, ce.env.Cluster.NodeID()
	next.BrokerConfigs = map[int32]map[string]string{-1: set, self: img.BrokerConfigs[self]}
	return ce.guard.Settings(&next), nil
}

// accessConfigs are the authorization configs.
var accessConfigs = config.AuthorizationConfigs()

// keepingAccessConfigs converts a full replacement (AlterConfigs) of the cluster-wide broker configs into incremental
// edits that preserve the accessConfigs. Kafka's clients do not know these configs, and would turn ACLs off by omitting
// them. If the request does set one of the accessConfigs, omitting the others is taken to revoke access, and only the
// authorizer mode and the configs of groups are preserved.
//
// The result's keepOnly field makes the controller remove all other configs, even those that this node lacks.
func (a alteration) keepingAccessConfigs() alteration {
	if a.kind != kmsg.ConfigResourceTypeBroker || a.name != "" || !a.replace {
		return a
	}

	named := func(name string) bool {
		return slices.ContainsFunc(a.edits, func(e config.Op) bool { return e.Name == name })
	}
	edits := slices.Clone(a.edits)
	if slices.ContainsFunc(accessConfigs, named) {
		for _, name := range []string{config.SuperUsers, config.AllowWithoutACL} {
			if !named(name) {
				edits = append(edits, config.Op{Kind: config.OpDelete, Name: name})
			}
		}
	}
	return alteration{kind: a.kind, edits: edits, keepOnly: accessConfigs}
}

// withoutAccessConfigs returns the change without its edits of accessConfigs, for a client that is
// no super user. checkLockOut lets such a client repeat the values that this node knows. The
// controller may have newer values, which the repetition would overwrite.
func (a alteration) withoutAccessConfigs() alteration {
	if a.kind != kmsg.ConfigResourceTypeBroker || a.name != "" {
		return a
	}
	a.edits = slices.DeleteFunc(slices.Clone(a.edits), func(e config.Op) bool { return slices.Contains(accessConfigs, e.Name) })
	return a
}

// checkLockOut refuses two kinds of changes to the authorization configs. Once the cluster has a super user, it
// refuses any change by another client, because that client could make itself one. It also refuses a change that the
// client could not undo afterwards.
func (ce *configEditor) checkLockOut(rc *request.Context, img *metadata.Image, a alteration) error {
	if a.kind != kmsg.ConfigResourceTypeBroker || a.name != "" || rc.Who == nil {
		return nil
	}
	set, err := ce.altered(img, a)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(accessConfigs, func(name string) bool { return set[name] != img.BrokerConfigs[-1][name] }) {
		return nil
	}
	p := ce.authorizer.administration(rc)
	if p != nil && !p.IsSuper(rc.Who.Identity) {
		return superOnly{ce.authorizer.denyByRule(rc, auth.AlterConfigs, "Only a super user may change the super users, and whether ACLs apply.")}
	}
	switch s, err := ce.accessAfter(img, a); {
	case err != nil:
		return err
	case s.Mode != config.AuthorizerEnforce && rc.Who.NeedsACLs():
		return request.Coded(kerr.InvalidRequest, "Single sign-on works only while ACLs are enforced, so you could not undo this change. "+
			"Authenticate as a super user with a password or a certificate.")
	case s.Mode == config.AuthorizerEnforce && !s.IsSuper(rc.Who.Identity):
		return request.Coded(kerr.InvalidRequest, fmt.Sprintf("ACLs can be enforced only by a super user, and %s would not be one. "+
			"Authenticate as a user in super.users, or add this one.", rc.Who.Principal))
	case p != nil && len(s.SuperUsers()) > 0 && !s.IsSuper(rc.Who.Identity):
		return request.Coded(kerr.InvalidRequest, fmt.Sprintf("%s would no longer be a super user, and could not undo this change. "+
			"Add the new super users first, and let one of them remove you.", rc.Who.Principal))
	}
	return nil
}
