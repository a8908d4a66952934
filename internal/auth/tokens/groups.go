package tokens

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/auth"
)

var errReferredGroups = errors.New("it only refers to its groups (_claim_names or hasgroups), so a denial could be missed: " +
	"let the identity provider list only the groups that are assigned to this application")

// groupsClaim returns the claim to read groups from. A node that followed its own mistyped flag would find no groups,
// and so miss their denials.
func (v *Verifier) groupsClaim() string {
	if v.cfg.GroupsClaim == "" || v.cfg.AgreedClaim == nil {
		return v.cfg.GroupsClaim
	}
	return cmp.Or(v.cfg.AgreedClaim(), v.cfg.GroupsClaim)
}

// readGroups returns the groups in the claim with that name, and whether the claim is missing. Without a name there
// are no groups.
func readGroups(claims map[string]any, name string) (groups []auth.Principal, missing bool, err error) {
	if name == "" {
		return nil, false, nil
	}
	value := findClaim(claims, name)
	// A provider can refer to a claim instead of including it (OpenID Connect Core, section 5.6.2). Entra ID does so
	// for users with many groups. It can list groups as roles, so a reference to groups counts for any missing claim.
	elsewhere, _ := claims["_claim_names"].(map[string]any)
	overage := elsewhere["groups"] != nil || claims["hasgroups"] == true || claims["hasgroups"] == "true"
	if elsewhere[name] != nil || value == nil && overage {
		return nil, false, errReferredGroups
	}
	if value == nil {
		return nil, true, nil
	}
	list, isList := value.([]any)
	if !isList {
		list = []any{value}
	}
	if len(list) > auth.MaxGroups {
		return nil, false, fmt.Errorf("its claim %q has %d groups, and the limit is %d: let the identity provider filter them", name, len(list), auth.MaxGroups)
	}
	names := make([]string, len(list))
	for i, item := range list {
		text, ok := item.(string)
		if !ok {
			return nil, false, fmt.Errorf("its claim %q is neither a string nor a list of strings: check --oidc-groups-claim", name)
		}
		names[i] = text
	}
	return auth.GroupsOf(names...), false, nil
}

// findClaim returns the value of a claim, or nil. The name is tried whole, and then as a path with dots, whose parts may
// have dots of their own.
func findClaim(claims map[string]any, name string) any {
	if value := claims[name]; value != nil {
		return value
	}
	for i, c := range name {
		if c != '.' {
			continue
		}
		if inner, ok := claims[name[:i]].(map[string]any); ok {
			if value := findClaim(inner, name[i+1:]); value != nil {
				return value
			}
		}
	}
	return nil
}
