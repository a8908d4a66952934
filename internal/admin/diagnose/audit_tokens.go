package diagnose

import (
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

// This file audits the settings by which a token gets its user and groups.

// values returns the sorted, distinct entries of a config on all nodes.
func (in identities) values(name string) []string {
	var all []string
	for _, configs := range in.nodes {
		all = append(all, config.SplitList(configs[name])...)
	}

	slices.Sort(all)
	return slices.Compact(all)
}

// aclsOf returns the ACLs with a permission whose principal matches.
func (in identities) aclsOf(permission auth.Permission, matches func(auth.Principal) bool) []auth.ACL {
	return slices.DeleteFunc(slices.Clone(in.acls), func(acl auth.ACL) bool { return acl.Permission != permission || !matches(acl.Principal) })
}

// sharedAudience reports a client id that is also the services' audience.
func (a *Audit) sharedAudience(in identities) {
	for _, id := range in.values(config.OIDCClients) {
		if slices.Contains(in.values(config.OAuthAudience), id) {
			a.Note("Give the services an audience of their own in "+config.OAuthAudience+".",
				"the single sign-on client %q is also the services' audience, so a token for it counts as a person's unless it shows "+
					"client credentials or another client", id)
		}
	}
}

// changedClaim reports a groups claim whose change is not confirmed, or that the nodes do not have.
func (a *Audit) changedClaim(in identities) {
	recorded := strings.Join(in.values(config.AuthorizerGroupsClaim), ",")
	if previous := in.values(config.AuthorizerPreviousClaims); len(previous) > 0 {
		a.Note("Check that --oidc-groups-claim is right now, and that the deny ACLs name that claim's groups, "+
			"and confirm it: chronik config alter brokers --unset "+config.AuthorizerPreviousClaims,
			"the groups claim has changed from %q to %q, and denials apply to the groups in both", strings.Join(previous, ","), recorded)
	}

	flags := strings.Join(in.values(config.OIDCGroupsClaim), ",")
	if recorded != "" && flags != "" && flags != recorded {
		a.Note("The flag applies once all nodes are up, and have the same value.",
			"the cluster's groups claim is %q, but the nodes' --oidc-groups-claim is %q", recorded, flags)
	}
}

// subjectFallback reports that a user's denial misses a service which is named by another claim.
func (a *Audit) subjectFallback(in identities) {
	claims := slices.DeleteFunc(in.values(config.OAuthUserClaim), func(claim string) bool { return claim == "sub" })
	denials := in.aclsOf(auth.Deny, func(p auth.Principal) bool { return !p.IsGroup() && p != auth.Everyone })
	if len(claims) > 0 && len(denials) > 0 && in.anyWith(config.OAuthAudience) {
		a.Note("Check each denied service's name with chronik whoami.",
			"with --oidc-user-claim, a service whose token lacks %q is named by sub, so %s may miss it", claims[0], firstACL(denials))
	}
}

// serviceIssuers reports what is open to all services of the further issuers, and the denials that a changed prefix has lifted.
func (a *Audit) serviceIssuers(in identities) {
	var prefixes []string
	for _, entry := range in.values(config.OIDCServiceIssuers) {
		issuers, _ := config.ParseServiceIssuers(entry) // The node has validated it.
		for _, issuer := range issuers {
			prefixes = append(prefixes, issuer.Prefix)
		}
	}
	if len(prefixes) == 0 {
		return
	}

	const everybody = "every service of an --oidc-service-issuer"
	if in.anyWith(config.AllowWithoutACL) {
		a.Bad("Set "+config.AllowWithoutACL+" to false.", "%s may use the resources that no ACL covers", everybody)
	}
	if grants := in.aclsOf(auth.Allow, func(p auth.Principal) bool { return p == auth.Everyone }); len(grants) > 0 {
		a.Note("Allow single users or groups instead.", "%s applies to %s", firstACL(grants), everybody)
	}

	orphans := in.aclsOf(auth.Deny, func(p auth.Principal) bool {
		prefix := config.IssuerPrefix(p.Name())
		return prefix != "" && !slices.Contains(prefixes, prefix)
	})
	if len(orphans) > 0 {
		a.Note("If it is meant for a service, correct the prefix.", "%s has a prefix that no --oidc-service-issuer has", firstACL(orphans))
	}
}
