package tokens

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

// A mistaken user claim or prefix renames a client, which would keep the permissions of User:* and lose its denials. Its
// token still has the intended name, so this file looks for denials of that name.

// Denials has the principals with a Deny ACL, by their bareName.
type Denials map[string][]auth.Principal

// DenialsOf indexes the denials among acls.
func DenialsOf(acls iter.Seq[auth.ACL]) Denials {
	all := Denials{}
	for acl := range acls {
		if acl.Permission == auth.Deny && acl.Principal != auth.Everyone && !all.has(acl.Principal) {
			name := bareName(acl.Principal)
			all[name] = append(all[name], acl.Principal)
		}
	}
	return all
}

func (d Denials) has(p auth.Principal) bool { return slices.Contains(d[bareName(p)], p) }

// bareName returns a principal's name without what looks like an issuer's prefix.
func bareName(p auth.Principal) string {
	return strings.TrimPrefix(p.Name(), config.IssuerPrefix(p.Name()))
}

// checkOtherClaims returns an error if another claim of a token names a denied user. A denial of the token's
// own principal shows that its name is intended.
func (d Denials) checkOtherClaims(user auth.Principal, prefix string, claims map[string]any) error {
	if d.has(user) {
		return nil
	}

	for claim, value := range claims {
		name, _ := value.(string)
		other := auth.User(prefix + name)
		if name != "" && claim != "aud" && d.has(other) {
			return fmt.Errorf("as %s it would escape the denial of %s, whom its claim %q names: correct the user claim, or copy the denial",
				user, other, claim)
		}
	}
	return nil
}

// checkOtherPrefixes returns an error if a further issuer's user or group is denied only under a prefix that no issuer has.
func (v *Verifier) checkOtherPrefixes(denials Denials, who auth.Identity) error {
	for _, own := range append([]auth.Principal{who.Principal}, who.Groups...) {
		if denials.has(own) {
			continue
		}

		for _, other := range denials[bareName(own)] {
			unknownPrefix := config.IssuerPrefix(other.Name()) != "" && !v.reserved(other.Name())
			if unknownPrefix && other.IsGroup() == own.IsGroup() {
				return fmt.Errorf("as %s it would escape the denial of %s: correct the prefix in --oidc-service-issuer, or copy the denial", own, other)
			}
		}
	}
	return nil
}

// nameClaims are the claims by which providers name a token's user.
var nameClaims = []string{"sub", "oid", "email", "upn", "unique_name", "preferred_username", "username"}

// checkRenamed returns an error for a client that seems to have lost a denial along with its name.
func (v *Verifier) checkRenamed(from *issuer, rules *GroupRules, who auth.Identity, claims map[string]any) error {
	// This may be a person, whose department or first name can equal a denied user's name by chance.
	if from.isMain() && claims[from.UserClaim] != nil {
		names := map[string]any{}
		for _, claim := range nameClaims {
			names[claim] = claims[claim]
		}
		claims = names
	}

	err := rules.Denials.checkOtherClaims(who.Principal, from.Prefix, claims)
	if from.isMain() {
		return err
	}
	return cmp.Or(err, v.checkOtherPrefixes(rules.Denials, who))
}
