package client

import (
	"strings"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

// StoredPrincipals returns the principals that a typed name selects among existing ACLs. A name with a colon selects
// exactly that principal, and also the user of that name, as which release 0.5.0 stored Group:NAME.
func StoredPrincipals(text string) ([]auth.Principal, error) {
	exact := auth.Principal(text)
	if exact.Valid() && !exact.IsUser() && !strings.HasPrefix(text, `"`) {
		return []auth.Principal{exact, auth.User(text)}, nil
	}

	who, err := auth.ParsePrincipal(text)
	return []auth.Principal{who}, err
}

// MisspelledGroup says whether p is a valid user whose name looks like a group in the wrong case, such as group:NAME.
func MisspelledGroup(p auth.Principal) bool {
	return p.Unmatched(true) == "" && strings.HasPrefix(strings.ToLower(string(p)), "user:group:")
}

// PolicyOf returns the policy of a node with these ACLs and SecurityConfigs.
func PolicyOf(acls []auth.ACL, configs map[string]string) *auth.Policy {
	return &auth.Policy{
		ACLs:           new(auth.ACLs).With(acls, nil),
		Super:          auth.ParseSuperUsers(configs[config.SuperUsers]),
		AllowUncovered: strings.EqualFold(configs[config.AllowWithoutACL], "true"),
		IgnoreGroups:   !config.EnablesGroups(configs),
	}
}

// IdentityOf returns the identity of a user with some groups. A group in place of the user stands for a member who has
// no ACLs of their own.
func IdentityOf(who auth.Principal, groups ...string) auth.Identity {
	var names []string
	for _, group := range groups {
		names = append(names, strings.TrimPrefix(group, "Group:"))
	}
	if who.IsGroup() {
		names = append(names, who.Name())
		who = auth.Everyone
	}
	return auth.Identity{Principal: who, Groups: auth.GroupsOf(names...)}
}
