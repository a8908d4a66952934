package auth

import (
	"maps"
	"slices"
)

// denyOnlyMark precedes the principal of a deny-only group in Identity.Groups. Such a group's denials apply to the client,
// and its permissions do not. Both kinds share one list, so that no path that forwards a client's groups can lose a
// denial. The mark sorts after groupType.
const denyOnlyMark = "~"

// AnyGroup, as a deny-only group, binds a client by the denials of all groups. It is for a client whose groups are
// unknown.
const AnyGroup Principal = groupType + Wildcard

// WithDenyOnly returns the value of Identity.Groups for a member of groups, who is also bound by the denials of denyOnly.
// groups must be sorted and distinct.
func WithDenyOnly(groups, denyOnly []Principal) []Principal {
	all := slices.Clone(groups)
	for _, group := range denyOnly {
		if _, member := slices.BinarySearch(groups, group); !member {
			all = append(all, denyOnlyMark+group)
		}
	}

	slices.Sort(all)
	return slices.Compact(all)
}

// SplitGroups returns the two parts of id.Groups. Principal.Name gives the names in both.
func (id Identity) SplitGroups() (member, denyOnly []Principal) {
	first, _ := slices.BinarySearch(id.Groups, denyOnlyMark)
	return id.Groups[:first], id.Groups[first:]
}

// isMember says whether the identity has the permissions of a group.
func (id Identity) isMember(group Principal) bool {
	_, found := slices.BinarySearch(id.Groups, group)
	return found && group.IsGroup() && !id.DenialsOnly
}

// DeniedGroups returns the sorted groups that have a Deny ACL. It reads all ACLs.
func (s *ACLs) DeniedGroups() []Principal {
	if s == nil {
		return nil
	}

	denied := map[Principal]bool{}
	for _, pattern := range s.rules.All() {
		for _, part := range pattern {
			for _, acl := range part.acls {
				if acl.Permission == Deny && acl.Principal.IsGroup() {
					denied[acl.Principal] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(denied))
}
