package clusterfile

import (
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
)

// Scope has the name prefixes to which pruning is limited. None of them may be empty. An empty Scope covers everything.
//
// A single name decides about each ACL and quota, so that two teams with distinct prefixes never own the same one.
type Scope []string

// clusterWide is the name of what all teams share. No prefix matches it.
const clusterWide = ""

func (s Scope) covers(name string) bool {
	return len(s) == 0 || slices.ContainsFunc(s, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// coversACL goes by the resource, because the owner of a topic decides who may use it.
func (s Scope) coversACL(a auth.ACL) bool {
	if a.Resource.Type == auth.Cluster {
		return s.covers(clusterWide)
	}
	return s.covers(a.Resource.Name)
}

// foreignACL reports whether an ACL is outside this scope, and could be in another team's.
func (s Scope) foreignACL(a auth.ACL) bool {
	return !s.coversACL(a) && a.Resource.Type != auth.Cluster && a.Resource.Name != auth.Wildcard
}

// coversQuota goes by the user, or by the client id of a quota that applies regardless of the user.
func (s Scope) coversQuota(who client.Entity) bool {
	name, forUser := who["user"]
	if !forUser {
		name = who["client-id"]
	}
	if name == nil {
		return s.covers(clusterWide)
	}
	return s.covers(*name)
}
