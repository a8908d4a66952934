package diagnose

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

// identities is what the audit of groups and single sign-on examines.
type identities struct {
	// nodes has the SecurityConfigs of each reachable node.
	nodes map[int32]map[string]string
	acls  []auth.ACL
}

// with returns the nodes on which a config is neither empty nor false, and the other nodes.
func (in identities) with(name string) (set, unset []int32) {
	for _, node := range slices.Sorted(maps.Keys(in.nodes)) {
		if value := in.nodes[node][name]; value != "" && !strings.EqualFold(value, "false") {
			set = append(set, node)
		} else {
			unset = append(unset, node)
		}
	}
	return set, unset
}

func (in identities) anyWith(name string) bool {
	set, _ := in.with(name)
	return len(set) > 0
}

// identities reads the ACLs, and audits their principals, groups and single sign-on.
func (a *Audit) identities(ctx context.Context, s *client.Cluster, nodes map[int32]map[string]string) error {
	acls, err := s.StoredACLs(ctx, "")
	switch {
	case errors.Is(err, kerr.ClusterAuthorizationFailed):
		a.Bad("Run the command as a super user.", "the ACLs were not audited, because you may not list them")
	case err != nil && !errors.Is(err, client.ErrACLsOff):
		return fmt.Errorf("the ACLs: %w", err)
	}
	slices.SortFunc(acls, auth.ACL.Compare)
	a.checkIdentities(identities{nodes: nodes, acls: acls})
	return nil
}

func (a *Audit) checkIdentities(in identities) {
	enabled := in.anyWith(config.AuthorizerGroups)
	a.openToAll(in)
	a.unmatched(in.acls, enabled)
	a.misspelledGroups(in.acls)
	a.groupsClaim(in, enabled)
	if in.anyWith(config.OIDCClients) {
		a.singleSignOn(in)
		a.userClaim(in)
		a.sharedAudience(in)
	}
	a.changedClaim(in)
	a.subjectFallback(in)
	a.serviceIssuers(in)
	a.kerberosRules(in)
}

// openToAll reports the ACLs that give every client the cluster, or the records of all topics. They undo the enforcement.
func (a *Audit) openToAll(in identities) {
	for _, who := range []auth.Principal{auth.Everyone, auth.Anonymous} {
		grants := in.aclsOf(auth.Allow, func(p auth.Principal) bool { return p == who })
		grants = slices.DeleteFunc(grants, func(acl auth.ACL) bool { return !reachesAllRecords(acl) })
		if len(grants) > 0 {
			a.Bad("Allow single users or groups instead, and then remove it with chronik acl remove.",
				"%s opens all topics to clients that were granted nothing", firstACL(grants))
		}
	}
}

// reachesAllRecords reports whether an ACL lets its principal read, write or delete the records of every topic.
func reachesAllRecords(acl auth.ACL) bool {
	switch acl.Resource {
	case auth.Resource{Type: auth.Cluster, Name: auth.ClusterName, Pattern: auth.Literal},
		auth.Resource{Type: auth.Cluster, Name: auth.Wildcard, Pattern: auth.Literal}:
		return slices.Contains([]auth.Operation{auth.All, auth.Alter, auth.AlterConfigs}, acl.Operation)
	case auth.Resource{Type: auth.Topic, Name: auth.Wildcard, Pattern: auth.Literal}:
		return slices.Contains([]auth.Operation{auth.All, auth.Read, auth.Write, auth.Delete, auth.AlterConfigs}, acl.Operation)
	}
	return false
}

const enableGroups = "Start every node with --oidc-groups-claim. A standby or a restored cluster needs the same --oidc flags as its source."

// unmatched reports the ACLs and super users that match nobody, once for each principal and permission. Such a denial
// is a fault, because it leaves open what it was meant to close.
func (a *Audit) unmatched(acls []auth.ACL, groupsEnabled bool) {
	denials := map[auth.Principal][]auth.ACL{}
	grants := map[auth.Principal][]auth.ACL{}
	for _, acl := range acls {
		switch {
		case acl.Principal.Unmatched(groupsEnabled) == "":
		case acl.Permission == auth.Deny:
			denials[acl.Principal] = append(denials[acl.Principal], acl)
		default:
			grants[acl.Principal] = append(grants[acl.Principal], acl)
		}
	}
	report := func(add func(do, what string, args ...any), all map[auth.Principal][]auth.ACL) {
		for _, who := range slices.Sorted(maps.Keys(all)) {
			do := enableGroups
			if who.Unmatched(true) != "" {
				do = replaceACL(who)
			}
			add(do, "%s matches nobody, because %s", firstACL(all[who]), who.Unmatched(groupsEnabled))
		}
	}
	report(a.Bad, denials)
	report(a.Note, grants)
	for _, who := range a.SuperUsers {
		if why := who.Unmatched(groupsEnabled); why != "" {
			a.Note("", "%s in super.users matches nobody, because %s", who, why)
		}
	}
}

// misspelledGroups reports users such as group:NAME. They are no fault, because a user may have such a name.
func (a *Audit) misspelledGroups(acls []auth.ACL) {
	found := map[auth.Principal][]auth.ACL{}
	for _, acl := range acls {
		if client.MisspelledGroup(acl.Principal) {
			found[acl.Principal] = append(found[acl.Principal], acl)
		}
	}
	for _, who := range slices.Sorted(maps.Keys(found)) {
		a.Note(replaceACL(who), "%s names a user, not a group, which is written Group:NAME", firstACL(found[who]))
	}
}

func replaceACL(who auth.Principal) string {
	return "Add the ACL for the right user or Group:NAME, and then run: chronik acl remove " + client.Quoted(who.Typed())
}

func firstACL(acls []auth.ACL) string {
	if len(acls) > 1 {
		return fmt.Sprintf("the ACL %q, like %d more,", acls[0], len(acls)-1)
	}
	return fmt.Sprintf("the ACL %q", acls[0])
}

// groupsClaim compares the nodes' --oidc-groups-claim with the cluster's state.
func (a *Audit) groupsClaim(in identities, enabled bool) {
	set, unset := in.with(config.OIDCGroupsClaim)
	switch {
	case enabled:
		for _, node := range unset {
			a.Bad(enableGroups, "node %d rejects all tokens, because groups are enabled and it has no --oidc-groups-claim", node)
		}
	case len(set) > 0 && len(unset) > 0:
		a.Note(enableGroups, "the groups in tokens are ignored, because node %d has no --oidc-groups-claim", unset[0])
	case len(set) > 0:
		a.Note("Check that all nodes are up, and that "+config.AuthorizerGroups+" is not set to false.",
			"the groups in tokens are ignored, because groups are not enabled")
	}
}

// singleSignOn reports what is open to every account of the identity provider, which may be anybody's, and whether the
// authorization mode disables the logins.
func (a *Audit) singleSignOn(in identities) {
	const everybody = "everybody with an account at the identity provider"
	for _, configs := range in.nodes {
		if client.LoginsNeedACLs(configs) && client.AuthorizerMode(configs) != config.AuthorizerEnforce {
			a.Note("chronik acl mode enforce", client.LoginsDisabled)
			break
		}
	}
	if in.anyWith(config.OIDCWithoutACLs) {
		a.Note("Enforce ACLs, and start the nodes without it.", "--oidc-allow-without-acls admits %s whenever ACLs are not enforced", everybody)
	}
	if in.anyWith(config.AllowWithoutACL) {
		a.Bad("Set "+config.AllowWithoutACL+" to false.", "%s may use the resources that no ACL covers", everybody)
	}
	grants := in.aclsOf(auth.Allow, func(p auth.Principal) bool { return p == auth.Everyone })
	if len(grants) > 0 {
		a.Note("Allow a group instead, unless the provider admits only your own people to this client.", "%s applies to %s", firstACL(grants), everybody)
	}
}

// userClaim reports the super users whose names somebody could take at the identity provider. Providers assign sub and
// oid themselves.
func (a *Audit) userClaim(in identities) {
	nodes, _ := in.with(config.OAuthUserClaim)
	for _, node := range nodes {
		claim := in.nodes[node][config.OAuthUserClaim]
		if claim == "sub" || claim == "oid" {
			continue
		}
		for _, who := range a.SuperUsers {
			if who == auth.User(who.Name()) {
				a.Note("Make sure that nobody else can get that name there, or use --oidc-user-claim sub.",
					"an account whose %s is %q at the identity provider is the super user %s", claim, who.Name(), who)
			}
		}
		return
	}
}
