package broker

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// authorizer has the authorization rules that go beyond one ACL check by access.Guard, and gives denials Kafka's errors.
type authorizer struct {
	env         *request.Env
	guard       *access.Guard
	audit       *auth.Audit
	nodeConfigs *nodeConfigs
}

// mayCluster returns the error for a client that may not do something to the cluster, or nil.
func (az *authorizer) mayCluster(rc *request.Context, op auth.Operation) error {
	_, err := az.permitCluster(rc, op)
	return err
}

// permitCluster is like mayCluster, for requests that may be forwarded to another node: it also
// returns the permit for that.
func (az *authorizer) permitCluster(rc *request.Context, op auth.Operation) (access.Permit, error) {
	if may := az.guard.Permit(rc.Subject, op, auth.Cluster, auth.ClusterName); may.Given() {
		return may, nil
	}
	if rc.Policy.AllowUncovered && op != auth.Describe && op != auth.DescribeConfigs {
		return access.Permit{}, request.Coded(kerr.ClusterAuthorizationFailed,
			fmt.Sprintf("Only super users, and users with an ACL that allows %s on the cluster, may do this.", op))
	}
	return access.Permit{}, kerr.ClusterAuthorizationFailed
}

// clusterOperationBits is Guard.OperationBits for the cluster. It is empty for a client that may not
// describe the cluster.
func (az *authorizer) clusterOperationBits(rc *request.Context) int32 {
	if !az.guard.May(rc.Subject, auth.Describe, auth.Cluster, auth.ClusterName) {
		return 0
	}
	return az.guard.OperationBits(rc.Subject, clusterOperations, auth.Cluster, auth.ClusterName)
}

// mayConfigs returns the error for a client that may not do something to the configs of a resource, or nil. Broker
// configs are authorized against the cluster resource.
func (az *authorizer) mayConfigs(rc *request.Context, op auth.Operation, kind kmsg.ConfigResourceType, name string) error {
	switch {
	case kind == kmsg.ConfigResourceTypeTopic && !az.guard.May(rc.Subject, op, auth.Topic, name):
		return kerr.TopicAuthorizationFailed
	case kind == kmsg.ConfigResourceTypeGroupConfig && !az.guard.May(rc.Subject, op, auth.Group, name):
		return kerr.GroupAuthorizationFailed
	case kind == kmsg.ConfigResourceTypeTopic, kind == kmsg.ConfigResourceTypeGroupConfig:
		return nil
	}
	return az.mayCluster(rc, op)
}

// mayCreate says whether the client may create a topic: any topic, or one of that name. Whoever creates
// a topic chooses its configs, so internal topics always need an ACL.
func (az *authorizer) mayCreate(rc *request.Context, name string) bool {
	anyTopic := az.guard.Sees(rc.Subject, auth.Create, auth.Cluster, auth.ClusterName)
	if access.Enforced(rc.Policy) && auth.ServersTopic(name) {
		anyTopic = rc.Policy.Granted(rc.Who.Identity, rc.Who.Host, auth.Create, auth.Cluster, auth.ClusterName)
	}
	return anyTopic || az.guard.May(rc.Subject, auth.Create, auth.Topic, name)
}

func (az *authorizer) mayDescribeAll(rc *request.Context, topics []string) error {
	if slices.ContainsFunc(topics, func(name string) bool { return !az.guard.May(rc.Subject, auth.Describe, auth.Topic, name) }) {
		return kerr.TopicAuthorizationFailed
	}
	return nil
}

// mayChangeACLs returns the error for a client that wants to change ACLs, or nil.
func (az *authorizer) mayChangeACLs(rc *request.Context) error {
	if rc.Policy == nil {
		return errNoAuthorizer
	}
	if err := az.mayCluster(rc, auth.Alter); err != nil {
		return err
	}
	return az.mayAdminister(rc)
}

// administration returns Guard.Administration, or nil if another node has authorized the request.
func (az *authorizer) administration(rc *request.Context) *auth.Policy {
	switch {
	case access.Enforced(rc.Policy):
		return rc.Policy
	case rc.Who == nil:
		return nil
	}
	return az.guard.Administration()
}

// mayAdminister returns the error for a client that may not change users and ACLs, whatever the mode, or nil.
func (az *authorizer) mayAdminister(rc *request.Context) error {
	p := az.administration(rc)
	if p == nil || p.Granted(rc.Who.Identity, rc.Who.Host, auth.Alter, auth.Cluster, auth.ClusterName) {
		return nil
	}
	return az.denyByRule(rc, auth.Alter, "Only super users, and users with an ACL that allows Alter on the cluster, "+
		"may change ACLs and users, even while ACLs are not enforced.")
}

// mayChangeUsers returns a function that checks whether the client may change a given user's credentials. A client that
// sets the password of a super user can authenticate as that user, so only super users may do it. All live nodes are
// asked for their super users, because a node's startup configs can make a user a super user on that node only.
func (az *authorizer) mayChangeUsers(ctx context.Context, rc *request.Context) func(user string) error {
	if err := az.mayCluster(rc, auth.Alter); err != nil {
		return func(string) error { return err }
	}
	p := az.administration(rc)
	if p == nil || p.IsSuper(rc.Who.Identity) {
		return func(string) error { return nil }
	}
	if err := az.mayAdminister(rc); err != nil {
		return func(string) error { return err }
	}

	super := map[auth.Principal]bool{}
	nodes, silent := az.nodeConfigs.configOfNodes(ctx, az.env.Cluster.Image(), config.SuperUsers)
	for _, values := range nodes {
		for _, list := range values {
			maps.Copy(super, auth.ParseSuperUsers(list))
		}
	}
	return func(user string) error {
		if p.Super[auth.User(user)] || super[auth.User(user)] {
			return superOnly{az.denyByRule(rc, auth.Alter, "Only a super user may change the credentials of a super user.")}
		}
		return silent
	}
}

// deletesLastSuperUser reports whether the changes would delete the client's own user, a super user, and leave no other
// super user with a password. One with a certificate or a token may exist only on paper, and can delete the user itself.
func (az *authorizer) deletesLastSuperUser(rc *request.Context, changes []auth.UserChange) bool {
	if rc.Who == nil || !rc.Who.HasAccount() {
		return false
	}
	img := az.env.Cluster.Image()
	super := az.guard.Settings(img).SuperUsers()
	if !super[rc.Who.Principal] {
		return false
	}

	left := img.Users.With(nil, changes...)
	for who := range super {
		if who == auth.User(who.Name()) && left.Has(who.Name()) {
			return false
		}
	}
	return true
}

// mayDiagnose admits only super users, even while ACLs are off, because the log shows what all clients do. In a cluster
// without super users, the administrators are those who may alter the cluster.
func (az *authorizer) mayDiagnose(rc *request.Context) error {
	return az.mayAsSuperUser(rc, auth.Describe, "Only a super user may collect a debug bundle.")
}

// mayAsSuperUser denies op by a rule unless the client is a super user. A cluster without any asks for Alter instead.
func (az *authorizer) mayAsSuperUser(rc *request.Context, op auth.Operation, rule string) error {
	settings := az.guard.Settings(az.env.Cluster.Image())
	switch {
	case len(settings.SuperUsers()) == 0:
		return az.mayCluster(rc, auth.Alter)
	case !settings.IsSuper(rc.Who.Identity):
		return az.denyByRule(rc, op, rule)
	}
	return nil
}

// denyByRule logs and returns a denial that comes from a built-in rule instead of an ACL.
func (az *authorizer) denyByRule(rc *request.Context, op auth.Operation, rule string) error {
	az.audit.Refused(auth.Attempt{
		Principal: rc.Who.Principal, Host: rc.Who.Host, Operation: op.String(), Resource: auth.Cluster.String(),
		Name: auth.ClusterName,
	},
		false, func() string { return rule })
	return request.Coded(kerr.ClusterAuthorizationFailed, rule)
}
