package broker

import (
	"context"
	"errors"
	"maps"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// This file has the code that the APIs of ACLs and users share. ACLs can be described and changed while
// they are enforced or in trial mode.

// errNoAuthorizer refuses every ACL that should be created or deleted while ACLs are off.
var errNoAuthorizer = request.Coded(kerr.SecurityDisabled, "No Authorizer is configured.")

// errUnknownACL closes the connection, as Kafka does.
var errUnknownACL = errors.New("a request about ACLs has an element of the type 0, which means unknown")

// knownACL says whether an ACL, or a filter for ACLs, has no element of Kafka's type "unknown",
// which is 0. As in Kafka, it accepts all other numbers.
func knownACL(resource, pattern, operation, permission int8) bool {
	return resource != 0 && pattern != 0 && operation != 0 && permission != 0
}

// mayChangeACLs returns the error for a client that wants to change ACLs, or nil.
func (b *Broker) mayChangeACLs(rc *request.Context) error {
	if rc.Policy == nil {
		return errNoAuthorizer
	}
	return b.mayCluster(rc, auth.Alter)
}

// denyByRule logs and returns a denial that comes from a built-in rule instead of an ACL.
func (b *Broker) denyByRule(rc *request.Context, op auth.Operation, rule string) error {
	b.cfg.Audit.Refused(auth.Attempt{
		Principal: rc.Who.Principal, Host: rc.Who.Host, Operation: op.String(), Resource: auth.Cluster.String(),
		Name: auth.ClusterName,
	},
		false, func() string { return rule })
	return request.Coded(kerr.ClusterAuthorizationFailed, rule)
}

// mayChangeUsers returns a function that checks whether the client may change a given user's credentials. A client that
// sets the password of a super user can authenticate as that user, so only super users may do it. All live nodes are
// asked for their super users, because a node's startup configs can make a user a super user on that node only.
func (b *Broker) mayChangeUsers(ctx context.Context, rc *request.Context) func(user string) error {
	if err := b.mayCluster(rc, auth.Alter); err != nil {
		return func(string) error { return err }
	}
	p := rc.Policy
	if p == nil || p.Trial || p.IsSuper(rc.Who.Identity) {
		return func(string) error { return nil }
	}
	super := map[auth.Principal]bool{}
	nodes, silent := b.configOfNodes(ctx, b.env.Cluster.Image(), config.SuperUsers)
	for _, values := range nodes {
		for _, list := range values {
			maps.Copy(super, auth.ParseSuperUsers(list))
		}
	}
	return func(user string) error {
		if p.Super[auth.User(user)] || super[auth.User(user)] {
			return superOnly{b.denyByRule(rc, auth.Alter, "Only a super user may change the credentials of a super user.")}
		}
		return silent
	}
}

// changeSecurity makes a change of users or ACLs, and waits until all live nodes know it, for configsVisible at most.
// From then on the change applies to every request, wherever the client is connected.
func (b *Broker) changeSecurity(ctx context.Context, change func(context.Context) []controller.SecurityResult) []controller.SecurityResult {
	ctx, cancel := clock.WithTimeout(ctx, b.env.Clock, b.env.RequestTimeout)
	defer cancel()
	results := change(ctx)
	var index uint64
	for _, r := range results {
		if r.Err == nil {
			index = max(index, r.Index)
		}
	}
	if index > 0 {
		b.awaitPermissions(ctx, index)
	}
	return results
}
