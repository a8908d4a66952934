package auth

import (
	"net/netip"
	"strings"
)

// Policy decides which operations clients may perform. It never changes, so that results may be cached
// for as long as the policy is in force.
type Policy struct {
	ACLs *ACLs
	// Super users may do everything.
	Super map[Principal]bool
	// AllowUncovered opens the resources that no ACL covers to everyone, as far as openOperations
	// says: Kafka's allow.everyone.if.no.acl.found.
	AllowUncovered bool
	// Trial says that denials are logged but not enforced.
	Trial bool
	// IgnoreGroups says that groups are not enabled, so that Group principals match nobody.
	IgnoreGroups bool
}

// counted returns the part of an identity that the policy looks at.
func (p *Policy) counted(who Identity) Identity {
	if p.IgnoreGroups {
		return who.Principal.Alone()
	}
	return who
}

// IsSuper says whether a user, or one of its groups, is a super user.
func (p *Policy) IsSuper(who Identity) bool { return p.counted(who).In(p.Super) }

// ParseSuperUsers reads Kafka's super.users: principals with semicolons between them, because the
// names of certificates have commas.
func ParseSuperUsers(list string) map[Principal]bool {
	out := map[Principal]bool{}
	for p := range strings.SplitSeq(list, ";") {
		if p = strings.TrimSpace(p); p != "" {
			out[Principal(p)] = true
		}
	}
	return out
}

// Allowed returns the operations that a principal at a host may perform on a resource:
//
//   - all of them if it is a super user,
//   - otherwise those that an ACL allows and none denies, be it for the user or for one of its groups,
//   - or, if no ACL covers the resource at all, its openOperations if AllowUncovered is set.
func (p *Policy) Allowed(who Identity, host netip.Addr, kind ResourceType, name string) Operations {
	if p.IsSuper(who) {
		return allOperations
	}
	v, covered := p.ACLs.find(p.counted(who), host, kind, name)
	if !covered && p.AllowUncovered {
		return openOperations(kind, name)
	}
	return v.allow &^ v.deny
}

// Denied returns the operations that ACLs deny a principal on a resource: none for a super user.
func (p *Policy) Denied(who Identity, host netip.Addr, kind ResourceType, name string) Operations {
	if p.IsSuper(who) {
		return 0
	}
	v, _ := p.ACLs.find(p.counted(who), host, kind, name)
	return v.deny
}

// Granted says whether a principal may do something to a resource because it is a super user or an
// ACL allows it, and not for the lack of ACLs (AllowUncovered).
func (p *Policy) Granted(who Identity, host netip.Addr, op Operation, kind ResourceType, name string) bool {
	v, _ := p.ACLs.find(p.counted(who), host, kind, name)
	return p.IsSuper(who) || (v.allow &^ v.deny).Has(op)
}

// anyName stands for a resource that no ACL names. It is the name that Kafka uses for the same check.
const anyName = "hardcode"

// AllowedOnAny says whether a principal may do something to at least one resource of a type, which need not exist.
// Kafka uses this check to give producer ids to principals that may write to some topic. The rules are those of its
// Authorizer.authorizeByResourceType:
//
//   - A denial for all names takes precedence.
//   - A permission for one name counts unless that name, or a prefix of it, is denied.
//   - A permission for a prefix counts unless the prefix, or a shorter one, is denied.
func (p *Policy) AllowedOnAny(who Identity, host netip.Addr, op Operation, kind ResourceType) bool {
	if p.Allowed(who, host, kind, anyName).Has(op) {
		return true // by a rule for all names, or as a super user
	}
	if p.ACLs == nil {
		return false
	}
	who = p.counted(who)
	if r, ok := p.ACLs.rules.Get(Resource{kind, Wildcard, Literal}); ok && r.of(who, host).deny.Has(op) {
		return false
	}

	groups, _ := who.SplitGroups()
	for _, holder := range append([]Principal{who.Principal, Everyone}, groups...) {
		for _, pattern := range p.ACLs.patterns.At(holder) {
			if pattern.Type != kind || !who.inherits(holder) {
				continue
			}
			allows := p.ACLs.rules.At(pattern).runOf(holder).explicit(holder, host, op, Allow)
			if allows && !p.ACLs.dominated(pattern, who, host, op) {
				return true
			}
		}
	}
	return false
}

// explicit says whether an ACL names the operation, or all operations, with this permission: an
// operation that is only implied by another does not count.
func (r rules) explicit(who Identity, host netip.Addr, op Operation, permission Permission) bool {
	found := false
	r.matching(who, func(p Principal, in *run) {
		if permission == Deny || who.inherits(p) {
			found = found || in.explicit(p, host, op, permission)
		}
	})
	return found
}

// explicit is rules.explicit for the ACLs of exactly one principal.
func (r *run) explicit(who Principal, host netip.Addr, op Operation, permission Permission) bool {
	if _, mine := r.by[who]; !mine {
		return false
	}
	for _, a := range r.acls {
		if a.Permission == permission && (a.Operation == op || a.Operation == All) && a.Principal == who &&
			(a.Host == Wildcard || a.addr() == host) {
			return true
		}
	}
	return false
}

// dominated says whether a Deny ACL covers everything that an Allow ACL for a pattern covers.
func (s *ACLs) dominated(pattern Resource, who Identity, host netip.Addr, op Operation) bool {
	if pattern.Name == Wildcard && pattern.Pattern == Literal {
		return false
	}
	if r, ok := s.rules.Get(pattern); ok && pattern.Pattern == Literal && r.explicit(who, host, op, Deny) {
		return true
	}
	for _, l := range s.lengths[pattern.Type] {
		if l.bytes <= len(pattern.Name) {
			if r, ok := s.rules.Get(Resource{pattern.Type, pattern.Name[:l.bytes], Prefixed}); ok && r.explicit(who, host, op, Deny) {
				return true
			}
		}
	}
	return false
}

// Rule says which rule decides whether a principal may do something to a resource, for the log. It
// is slower than Allowed.
func (p *Policy) Rule(who Identity, host netip.Addr, op Operation, kind ResourceType, name string) string {
	who = p.counted(who)
	switch super := who.entryIn(p.Super); {
	case super.IsGroup():
		return string(super) + " is in super.users, and may do everything"
	case super != "":
		return "a super user may do everything"
	}
	covered := false
	var found [Allow + 1]*ACL
	p.ACLs.each(kind, name, func(r rules) {
		covered = true
		r.matching(who, func(p Principal, in *run) {
			for i, a := range in.acls {
				applies := a.Principal == p && (a.Permission == Deny || who.inherits(p))
				if applies && a.granted().Has(op) && (a.Host == Wildcard || a.addr() == host) {
					found[a.Permission] = &in.acls[i]
				}
			}
		})
	})
	switch {
	case found[Deny] != nil:
		return found[Deny].String()
	case found[Allow] != nil:
		return found[Allow].String()
	case covered:
		return "no ACL allows it"
	case p.AllowUncovered && !openOperations(kind, name).Has(op):
		return "this reaches the data of all users, so it needs an ACL in spite of allow.everyone.if.no.acl.found"
	case p.AllowUncovered:
		return "no ACL covers the resource, and everyone may use such resources"
	}
	return "no ACL covers the resource"
}
