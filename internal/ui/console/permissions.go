package console

import (
	"html/template"
	"net/netip"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/schema/registry"
)

// permissions decides which links and buttons a user gets. It reads the node's ACLs, because probing with requests would
// fill the audit log with denials. It protects nothing: the cluster still authorizes each request.
//
// The zero value allows everything. The exported methods are for templates.
type permissions struct {
	policy *auth.Policy // nil unless ACLs are enforced
	who    auth.Identity
	host   netip.Addr
}

func (r *request) permissions() permissions {
	policy := r.console.node.ACLPolicy()
	if policy == nil || policy.Trial {
		return permissions{}
	}

	as := r.as()
	return permissions{policy, as.Identity(), auth.HostOf(as.Remote)}
}

func (p permissions) has(op auth.Operation, kind auth.ResourceType, name string) bool {
	return p.policy == nil || p.policy.Allowed(p.who, p.host, kind, name).Has(op)
}

func (p permissions) onCluster(op auth.Operation) bool {
	return p.has(op, auth.Cluster, auth.ClusterName)
}

// Open reports whether the user may open a page of the menu.
func (p permissions) Open(page string) bool {
	switch page {
	case "/schemas":
		return p.has(auth.Read, auth.Topic, client.SchemasTopic)
	case "/nodes", "/moves", "/backups", "/links":
		return p.onCluster(auth.Describe)
	case "/access":
		return p.onCluster(auth.Describe) && p.onCluster(auth.DescribeConfigs)
	case "/settings":
		return p.onCluster(auth.DescribeConfigs)
	}
	return true // The other pages list what the user may see.
}

// Topic reports whether the user may perform an operation, such as "Read", on a topic.
func (p permissions) Topic(operation, name string) (bool, error) {
	op, err := auth.ParseOperation(operation)
	return p.has(op, auth.Topic, name), err
}

// Group is like Topic, for a group.
func (p permissions) Group(operation, name string) (bool, error) {
	op, err := auth.ParseOperation(operation)
	return p.has(op, auth.Group, name), err
}

// Cluster is like Topic, for the cluster.
func (p permissions) Cluster(operation string) (bool, error) {
	op, err := auth.ParseOperation(operation)
	return p.onCluster(op), err
}

// Subject is like Topic, for a subject of the schema registry.
func (p permissions) Subject(operation, name string) (bool, error) {
	op, err := auth.ParseOperation(operation)
	return registry.Permissions{Policy: p.policy, Identity: p.who, Host: p.host}.Allows(op, name), err
}

// Abort reports whether the user may abort the transaction of a transactional id.
func (p permissions) Abort(id string) bool { return p.has(auth.Write, auth.TransactionalID, id) }

// Configure reports whether the user may change the configs of an owner, such as "topic:orders" or "brokers".
func (p permissions) Configure(owner string) bool {
	if topic, ok := strings.CutPrefix(owner, "topic:"); ok {
		return p.has(auth.AlterConfigs, auth.Topic, topic)
	}
	return p.onCluster(auth.AlterConfigs)
}

// SetMode reports whether the user may decide whether ACLs apply. Once there is a super user, nobody else may.
func (p permissions) SetMode() bool {
	return p.policy == nil || p.policy.IsSuper(p.who) || len(p.policy.Super) == 0 && p.onCluster(auth.AlterConfigs)
}

// Produce reports whether the user may write to some topic, or register a schema under some subject.
func (p permissions) Produce() bool {
	return p.policy == nil || p.policy.AllowedOnAny(p.who, p.host, auth.Write, auth.Topic)
}

// Requeue reports whether the user may requeue the dead letters of a share group.
func (p permissions) Requeue(g groupPage) bool {
	writes := func(t client.TopicLag) bool { return p.has(auth.Write, auth.Topic, t.Topic) }
	return slices.ContainsFunc(g.Topics, writes) &&
		p.has(auth.Read, auth.Topic, g.Letters) &&
		p.has(auth.Read, auth.Group, g.Group+client.RequeuedSuffix)
}

// Take reports whether the user may take the step that a finding suggests.
func (p permissions) Take(f finding) bool {
	switch f.Step {
	case diagnose.RemoveNode, diagnose.AddReplicas:
		return p.onCluster(auth.Alter)
	case diagnose.ResumeMoves:
		return p.onCluster(auth.AlterConfigs)
	case diagnose.LowerRetention:
		return p.Configure("topic:" + f.Of)
	}
	return true
}

// CreateTopics reports whether the user may create a topic with some name.
func (p permissions) CreateTopics() bool {
	return p.onCluster(auth.Create) || p.policy.AllowedOnAny(p.who, p.host, auth.Create, auth.Topic)
}

// SeeSizes reports whether the nodes tell the user the sizes of partitions.
func (p permissions) SeeSizes() bool { return p.onCluster(auth.Describe) }

// TopicLink returns the URL of a topic's records, or of its partitions for a user who may not read it.
func (f frame) TopicLink(name string) template.URL {
	if f.May.has(auth.Read, auth.Topic, name) {
		return path("/topic", "name", name)
	}
	return path("/topic/partitions", "name", name)
}
