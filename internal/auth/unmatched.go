package auth

// Unmatched returns why an ACL for p applies to no client, or to none of those that it was meant for. It returns "" if p
// is in order. Kafka's protocol accepts any principal, so such ACLs arrive from other tools and through links.
func (p Principal) Unmatched(groupsEnabled bool) string {
	switch {
	case p == GroupPrincipal(Wildcard):
		return "groups have no wildcard"
	case p.IsGroup() && !groupsEnabled:
		return "groups are not enabled in this cluster (see --oidc-groups-claim)"
	case p.IsGroup():
		return ""
	case !p.IsUser():
		return "its principal begins with neither User: nor Group:"
	case Principal(p.Name()).IsGroup():
		return "it names a user, not the group"
	}
	return ""
}
