package change

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

const unknownEffects = "The effect on permissions is unknown, because the ACLs or the cluster's configs can't be read."

// CommonOperations are the operations for which a plan shows the effect of ACLs.
var CommonOperations = []auth.Operation{
	auth.Read, auth.Write, auth.Create, auth.Delete, auth.Alter, auth.Describe, auth.DescribeConfigs, auth.AlterConfigs,
}

// aclEffect is a permission that is gained or lost.
type aclEffect struct {
	on           auth.Resource
	who, outcome string
	operation    auth.Operation
}

// effectsOf compares two policies for the principals and resources of the ACLs in which they differ.
func effectsOf(acls []auth.ACL, before, after *auth.Policy) []aclEffect {
	var all []aclEffect
	for _, a := range acls {
		for _, who := range []auth.Principal{a.Principal, auth.Everyone} {
			e := aclEffect{on: a.Resource, who: who.Argument()}
			if who == auth.Everyone {
				e.who = "users without ACLs of their own"
			}

			was := allowedBy(before, who, a)
			is := allowedBy(after, who, a)
			for _, e.operation = range CommonOperations {
				e.outcome = "becomes refused"
				if is.Has(e.operation) {
					e.outcome = "becomes allowed"
				}
				if was.Has(e.operation) != is.Has(e.operation) {
					all = append(all, e)
				}
			}
		}
	}
	return distinct(all, func(e aclEffect) aclEffect { return e })
}

// allowedBy returns what a principal may do on the resource of an ACL, from the ACL's host.
func allowedBy(policy *auth.Policy, who auth.Principal, a auth.ACL) auth.Operations {
	host, err := netip.ParseAddr(a.Host)
	if err != nil {
		host = netip.IPv4Unspecified()
	}
	return policy.Allowed(client.IdentityOf(who), host.Unmap().WithZone(""), a.Resource.Type, a.Resource.Name)
}

// futility returns why a new ACL does not decide its principal's requests, or "".
func futility(a auth.ACL, after *auth.Policy, configs map[string]string) string {
	matches := a.Principal.Unmatched(!after.IgnoreGroups) == ""
	switch {
	case after.IsSuper(client.IdentityOf(a.Principal)):
		return a.Principal.Argument() + " is a super user, and bypasses all ACLs"
	case a.Permission == auth.Deny && client.AuthorizerMode(configs) == config.AuthorizerTrial:
		return "ACLs are in trial mode, so denials are only logged"
	case a.Permission == auth.Deny || a.Operation == auth.All || !matches:
		return ""
	case !allowedBy(after, a.Principal, a).Has(a.Operation):
		return fmt.Sprintf("%v on %v stays denied, because a deny ACL takes precedence", a.Operation, a.Resource)
	}
	return ""
}

// qualifyEffects says for whom the effects of ACLs may be other than the plan shows.
func (p *Plan) qualifyEffects(acls []auth.ACL) {
	forMany := func(a auth.ACL) bool { return a.Principal == auth.Everyone || a.Principal.IsGroup() }
	if slices.ContainsFunc(acls, forMany) {
		p.say("The effect may differ for users with other groups, or with ACLs of their own.")
	}
	if slices.ContainsFunc(acls, func(a auth.ACL) bool { return coversMany(a.Resource) }) {
		p.say("A pattern covers many names. The effect may differ for names with ACLs of their own.")
	}
}

func coversMany(r auth.Resource) bool { return r.Pattern == auth.Prefixed || r.Name == auth.Wildcard }

// storedACLs returns all ACLs, within the time for measuring.
func storedACLs(ctx context.Context, c *client.Cluster) ([]auth.ACL, error) {
	ctx, cancel := measuring(ctx, c)
	defer cancel()
	return c.StoredACLs(ctx, "")
}

func principalOf(a auth.ACL) auth.Principal { return a.Principal }

func resourceOf(a auth.ACL) auth.Resource { return a.Resource }

// distinct returns the different values that a function has for some items, in the order of the items.
func distinct[T any, V comparable](items []T, of func(T) V) (values []V) {
	seen := map[V]bool{}
	for _, item := range items {
		if v := of(item); !seen[v] {
			seen[v] = true
			values = append(values, v)
		}
	}
	return values
}
