package console

import (
	"html/template"
	"net/netip"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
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
