package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/auth"
)

// Principal parses a user name such as "ann", or a full principal such as "User:ann" or "Group:payments". Any other
// name with a colon is a user's.
func Principal(s string) auth.Principal {
	if strings.HasPrefix(s, "User:") || auth.Principal(s).IsGroup() {
		return auth.Principal(s)
	}
	return auth.User(s)
}

// StoredPrincipals returns the principals that a typed name selects among existing ACLs. A name with a colon selects
// exactly that principal, and also the user of that name, as which release 0.5.0 stored Group:NAME.
func StoredPrincipals(s string) []auth.Principal {
	if strings.HasPrefix(s, "User:") || !auth.Principal(s).Valid() {
		return []auth.Principal{Principal(s)}
	}
	return []auth.Principal{auth.Principal(s), auth.User(s)}
}

// CheckNewPrincipal rejects a group that can't exist.
func CheckNewPrincipal(p auth.Principal) error {
	if slices.Contains([]auth.Principal{auth.GroupPrincipal(auth.Wildcard), auth.GroupPrincipal("")}, p) {
		return errors.New(string(p) + " matches nobody: name one group, or use * for all users")
	}
	return nil
}

// GroupsEnabled reports whether Group: principals apply in the cluster.
func (s *Cluster) GroupsEnabled(ctx context.Context) (bool, error) {
	caller, err := s.WhoAmI(ctx)
	if errors.Is(err, ErrNoWhoAmI) {
		return false, nil
	}
	return err == nil && caller.GroupsEnabled, err
}

// PrincipalNote returns a warning if a new ACL for p probably does not do what its author expects, and otherwise "".
func (s *Cluster) PrincipalNote(ctx context.Context, p auth.Principal) string {
	enabled := false
	if p.IsGroup() {
		var err error
		if enabled, err = s.GroupsEnabled(ctx); err != nil {
			return "it is not known whether groups are enabled: " + err.Error()
		}
	}
	switch why, name := p.Unmatched(enabled), p.Name(); {
	case why != "":
		return fmt.Sprintf("an ACL for %s matches nobody, because %s", p, why)
	case p.IsGroup() && name != strings.Trim(name, "* "):
		return fmt.Sprintf("%q matches only a group of exactly this name, with its stars and spaces", name)
	case MisspelledGroup(p):
		return fmt.Sprintf("%s is taken as a user's name: a group is written Group:NAME", name)
	}
	return ""
}

// MisspelledGroup says whether p is a valid user whose name looks like a group in the wrong case, such as group:NAME.
func MisspelledGroup(p auth.Principal) bool {
	return p.Unmatched(true) == "" && strings.HasPrefix(strings.ToLower(string(p)), "user:group:")
}
