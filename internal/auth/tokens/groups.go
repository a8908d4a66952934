package tokens

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/oidc"
	"github.com/chronik-go/chronik/internal/config"
)

var errReferredGroups = errors.New("it only refers to its groups (_claim_names or hasgroups), so a denial could be missed: " +
	"let the identity provider list only the groups that are assigned to this application")

var errClaimType = errors.New("neither a string nor a list of strings")

// GroupRules is the part of the cluster's metadata that decides how groups are read. It never changes.
type GroupRules struct {
	// Claim is the groups claim that all nodes have agreed on, or "". Previous are the earlier ones, until an
	// administrator confirms the change.
	Claim    string
	Previous []string
	// Denied are the groups that have a Deny ACL. They count while groups are off too, since a connection
	// keeps its groups when that ends.
	Denied []auth.Principal
	// Denials indexes the users and groups that have a Deny ACL.
	Denials Denials
}

var noGroupRules = new(GroupRules)

func (v *Verifier) groupRules() *GroupRules {
	if v.cfg.GroupRules == nil {
		return noGroupRules
	}
	return v.cfg.GroupRules()
}

// Claims returns the claims that a node reads, given its --oidc-groups-claim. The first has the user's groups. Any of
// them may be a typo, so denials also apply to the groups in the others.
func (r *GroupRules) Claims(flag string) []string {
	if flag == "" {
		return nil
	}
	all := []string{cmp.Or(r.Claim, flag)}
	if len(r.Denied) == 0 {
		return all
	}

	for _, claim := range slices.Concat(r.Previous, []string{flag}) {
		if !slices.Contains(all, claim) {
			all = append(all, claim)
		}
	}
	return all
}

// addMainGroups gives a token of the main issuer its groups.
func (v *Verifier) addMainGroups(token *auth.Token, rules *GroupRules, who holder, all map[string]any) error {
	claims := rules.Claims(v.cfg.GroupsClaim)
	if len(claims) == 0 {
		return nil
	}

	groups, missing, err := readGroups(all, claims[0], "")
	if err != nil {
		return err
	}

	// A wrong scope or a renamed claim must lift no denial. Rejecting the token would lock out the people in no group,
	// for whom many providers omit the claim.
	listed := slices.Clone(groups)
	hasAddress := all["email"] != nil && !showsClientCredentials(all, nil) // Not every provider's tokens show a session.
	if missing && (who != service || hasAddress) {
		listed = append(listed, auth.AnyGroup)
	}
	for _, claim := range claims[1:] {
		more, _, err := readGroups(all, claim, "")
		if err != nil && !errors.Is(err, errClaimType) { // A claim of another type has never given anybody a group.
			return fmt.Errorf("denials still apply to the claim %q (%s): %w", claim, config.AuthorizerPreviousClaims, err)
		}
		listed = append(listed, more...)
	}

	// A group with another issuer's prefix gives no permissions. It keeps its denials, which may be older than the prefix.
	groups = slices.DeleteFunc(groups, func(group auth.Principal) bool { return v.reserved(group.Name()) })
	token.Groups = auth.WithDenyOnly(groups, listed)
	token.GroupsClaim = claims[0]
	token.ClaimMissing = missing
	if len(token.Groups) > 2*auth.MaxGroups {
		return fmt.Errorf("its claims %q have more than %d groups: delete the config %s", claims, 2*auth.MaxGroups, config.AuthorizerPreviousClaims)
	}
	return nil
}

// warnOfMissingClaim logs that a token was accepted without the groups claim. That may be normal, so each kind of holder
// gets one warning until the rules change. The names of the token's claims reveal a typo or a wrong scope.
func (v *Verifier) warnOfMissingClaim(token *auth.Token, rules *GroupRules, who holder, all map[string]any) {
	before, _ := v.warned.Swap(who, rules)
	if before == rules {
		return
	}

	present := strings.Join(slices.Sorted(maps.Keys(all)), ",")
	v.cfg.Logger.Warn("a token lacks the groups claim, so a person gets the denials of all groups, and a service none: "+
		"if its user has groups, check --oidc-groups-claim and --oidc-scopes",
		"principal", token.Principal, "claim", token.GroupsClaim, "claims", fmt.Sprintf("%.500s", present))
}

// addServiceGroups gives a token of a further issuer its groups. While one of that issuer's groups is denied, the token
// must have the claim, so that a mistyped or forgotten option lifts no denial.
func addServiceGroups(token *auth.Token, rules *GroupRules, from *issuer, all map[string]any) error {
	groups, missing, err := readGroups(all, from.GroupsClaim, from.Prefix)
	if err != nil {
		return err
	}

	unknown := missing || from.GroupsClaim == ""
	denied := slices.IndexFunc(rules.Denied, func(group auth.Principal) bool { return strings.HasPrefix(group.Name(), from.Prefix) })
	if unknown && denied >= 0 {
		return fmt.Errorf("it shows no groups, so the denial of %s could be missed: check groups-claim in --oidc-service-issuer", rules.Denied[denied])
	}

	token.Groups = groups
	token.GroupsClaim = from.GroupsClaim
	token.ClaimMissing = missing
	return nil
}

// readGroups returns the groups in the claim with that name, and whether the claim is missing. Without a name there
// are no groups. Each group gets the prefix.
func readGroups(claims map[string]any, name, prefix string) (groups []auth.Principal, missing bool, err error) {
	if name == "" {
		return nil, false, nil
	}
	value := oidc.FindClaim(claims, name)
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
			return nil, false, fmt.Errorf("its claim %q is %w: check --oidc-groups-claim", name, errClaimType)
		}
		if text != "" {
			names[i] = prefix + text
		}
	}
	return auth.GroupsOf(names...), false, nil
}
