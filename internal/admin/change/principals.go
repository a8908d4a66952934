package change

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
)

// checkNewPrincipal rejects a principal that no client can have.
func checkNewPrincipal(p auth.Principal) error {
	if !p.Valid() || p == auth.GroupPrincipal(auth.Wildcard) {
		return fmt.Errorf("%s matches nobody: name one user or group, or use * for all users", p.Typed())
	}
	return nil
}

// PrincipalDoubt returns why a principal is probably not the one that its author means, or "".
func PrincipalDoubt(p auth.Principal) string {
	name := p.Name()
	switch why := p.Unmatched(true); {
	case why != "":
		return fmt.Sprintf("%s matches no client, because %s", p.Typed(), why)
	case name != auth.Wildcard && name != strings.Trim(name, "* "):
		return fmt.Sprintf("%q matches only a user or group of exactly this name, with its stars and spaces", name)
	case client.MisspelledGroup(p):
		return fmt.Sprintf("%s is taken as a user's name: a group is written Group:NAME", name)
	case auth.IsSubject(name) && strings.Contains(strings.ReplaceAll(name, `\,`, ""), ", "):
		return fmt.Sprintf("%s matches no certificate, because a subject has no spaces after its commas", name)
	}
	return ""
}

// Strangers returns a warning for each principal that the cluster does not know. A cluster stores only the users that
// have passwords, so this refuses nothing. It returns no warning about what the user may not see.
func Strangers(ctx context.Context, c *client.Cluster, principals ...auth.Principal) (warnings []string) {
	if len(principals) == 0 {
		return nil
	}

	ctx, cancel := measuring(ctx, c)
	defer cancel()
	caller, err := c.Check(ctx, client.OnCluster(auth.Describe))
	if err != nil {
		return nil
	}

	var names []string
	for _, p := range slices.Compact(slices.Sorted(slices.Values(principals))) {
		switch {
		case PrincipalDoubt(p) != "":
		case p.IsGroup() && !caller.GroupsEnabled:
			warnings = append(warnings, fmt.Sprintf("%s matches no client, because %s", p.Typed(), p.Unmatched(false)))
		case p.IsGroup(), p == auth.Everyone, p == auth.Anonymous, p == caller.Principal, auth.IsSubject(p.Name()):
		default:
			names = append(names, p.Name())
		}
	}
	if len(names) == 0 || slices.Contains(caller.Allowed, false) {
		return warnings
	}

	users, err := c.Users(ctx, names...)
	if err != nil {
		return warnings
	}
	for _, name := range names {
		if _, exists := slices.BinarySearchFunc(users, name, compareUser); !exists {
			warnings = append(warnings, fmt.Sprintf("there is no user %s with a password: check the spelling, "+
				"unless it comes later, or logs in with a certificate, Kerberos or a token", auth.User(name).Argument()))
		}
	}
	return warnings
}

func compareUser(u client.User, name string) int { return strings.Compare(u.User, name) }

// doubtPrincipals adds the warnings about principals that a change names.
func (p *Plan) doubtPrincipals(ctx context.Context, c *client.Cluster, principals ...auth.Principal) {
	for _, who := range principals {
		p.doubt(PrincipalDoubt(who))
	}
	p.Warnings = append(p.Warnings, Strangers(ctx, c, principals...)...)
}

// doubt adds a warning, unless it is empty or the plan has it.
func (p *Plan) doubt(warning string) {
	if warning != "" && !slices.Contains(p.Warnings, warning) {
		p.Warnings = append(p.Warnings, warning)
	}
}

// permitted reports whether the user has a permission. Unlike a denied request, it leaves nothing in the audit log.
func permitted(ctx context.Context, c *client.Cluster, need client.Need) bool {
	return !c.Lacks(ctx, need)
}

// securityConfigs returns the client.Cluster.SecurityConfigs of a node, or nil if they are unknown.
func securityConfigs(ctx context.Context, c *client.Cluster) map[string]string {
	ctx, cancel := measuring(ctx, c)
	defer cancel()
	if !permitted(ctx, c, client.OnCluster(auth.DescribeConfigs)) {
		return nil
	}

	configs, _ := c.AnySecurityConfigs(ctx) // They are nil after an error.
	return configs
}
