package auth

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"unicode/utf8"
)

// Resource is the target of an ACL: one resource, or all whose names match a pattern.
type Resource struct {
	Type    ResourceType
	Name    string
	Pattern Pattern
}

// String names the resource for messages.
func (r Resource) String() string {
	if r.Type == Cluster {
		return "the cluster"
	}
	return r.Type.String() + " " + r.Typed()
}

// ACL allows or denies one operation on a resource to a principal.
type ACL struct {
	Resource  Resource
	Principal Principal
	// Host is the address that the principal's requests come from, or Wildcard.
	Host       string
	Operation  Operation
	Permission Permission
}

// String describes the ACL for messages.
func (a ACL) String() string {
	s := fmt.Sprintf("%s %s to %s on %s", a.Permission, a.Principal, a.Operation, a.Resource)
	if a.Host != Wildcard {
		s += " from " + a.Host
	}
	return s
}

// Limits on the fields of an ACL, in bytes.
const (
	maxResourceName = 249 * 4 // topics have up to 249 characters; groups may have longer names
	maxPrincipal    = 1 << 10
)

// Check validates an ACL before it is created. Kafka accepts hosts that are not addresses. Such an
// ACL would never apply, so it is refused here.
func (a ACL) Check() error {
	switch r := a.Resource; {
	case r.Type < Topic || r.Type > UserResource:
		return fmt.Errorf("invalid resource type %s", r.Type)
	case r.Pattern != Literal && r.Pattern != Prefixed:
		return fmt.Errorf("invalid pattern type %s: an ACL is for a literal name or for a prefix", r.Pattern)
	case r.Name == "":
		return errors.New("the name of the resource is empty")
	case len(r.Name) > maxResourceName:
		return fmt.Errorf("the name of the resource has %d bytes, and the limit is %d", len(r.Name), maxResourceName)
	case !utf8.ValidString(r.Name):
		return errors.New("the name of the resource is not UTF-8")
	case r.Type == Cluster && r.Name != ClusterName:
		return errors.New("the only valid name for the CLUSTER resource is " + ClusterName)
	}
	switch {
	case a.Operation < All || a.Operation > TwoPhaseCommit:
		return fmt.Errorf("invalid operation %s", a.Operation)
	case a.Permission != Allow && a.Permission != Deny:
		return fmt.Errorf("invalid permission type %s", a.Permission)
	case !a.Principal.Valid() || !utf8.ValidString(string(a.Principal)):
		return fmt.Errorf("%.64q is not a valid principal: write it as TYPE:NAME, for example User:alice", string(a.Principal))
	case len(a.Principal) > maxPrincipal:
		return fmt.Errorf("the principal has %d bytes, and the limit is %d", len(a.Principal), maxPrincipal)
	case a.Host != Wildcard && !a.addr().IsValid():
		return fmt.Errorf("%.64q is not an IP address: an ACL is for one address, or for %s", a.Host, Wildcard)
	}
	return nil
}

// addr reads the host in any of its forms, since Java writes IPv6 addresses in full. An IPv4
// address that is mapped to IPv6 is the same as the IPv4 address.
//
// A client's address has no IPv6 zone, because nodes may have different names for one network interface. So a Deny ACL
// with a zone applies on every interface, and an Allow ACL with a zone applies on none.
func (a ACL) addr() netip.Addr {
	host, _ := netip.ParseAddr(a.Host)
	if a.Permission == Deny {
		host = host.WithZone("")
	}
	return host.Unmap()
}

// Compare orders ACLs by resource, then by principal and host, then by operation and permission.
func (a ACL) Compare(b ACL) int {
	return cmp.Or(
		cmp.Compare(a.Resource.Type, b.Resource.Type), strings.Compare(a.Resource.Name, b.Resource.Name), cmp.Compare(a.Resource.Pattern, b.Resource.Pattern),
		strings.Compare(string(a.Principal), string(b.Principal)), strings.Compare(a.Host, b.Host),
		cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Permission, b.Permission),
	)
}

// Filter selects ACLs. Nil pointers, and the elements named Any, match everything.
type Filter struct {
	Type       ResourceType
	Name       *string
	Pattern    Pattern
	Principal  *string
	Host       *string
	Operation  Operation
	Permission Permission
}

// Filter returns the filter that selects exactly this ACL.
func (a ACL) Filter() Filter {
	return Filter{
		Type: a.Resource.Type, Name: &a.Resource.Name, Pattern: a.Resource.Pattern,
		Principal: new(string(a.Principal)), Host: &a.Host, Operation: a.Operation, Permission: a.Permission,
	}
}

// Everything selects every ACL.
var Everything = Filter{Type: AnyResource, Pattern: AnyPattern, Operation: AnyOperation, Permission: AnyPermission}

// Matches says whether the filter selects an ACL.
func (f Filter) Matches(a ACL) bool {
	return (f.Type == AnyResource || f.Type == a.Resource.Type) && f.matchesName(a.Resource) &&
		(f.Principal == nil || *f.Principal == string(a.Principal)) && (f.Host == nil || *f.Host == a.Host) &&
		(f.Operation == AnyOperation || f.Operation == a.Operation) && (f.Permission == AnyPermission || f.Permission == a.Permission)
}

func (f Filter) matchesName(r Resource) bool {
	if f.Pattern != AnyPattern && f.Pattern != Match && f.Pattern != r.Pattern {
		return false
	}
	switch {
	case f.Name == nil || *f.Name == r.Name:
		return true
	case f.Pattern != Match:
		return false
	case r.Pattern == Prefixed:
		return strings.HasPrefix(*f.Name, r.Name)
	}
	return r.Name == Wildcard
}

// Exact says whether the filter can match one ACL only, which it returns then.
func (f Filter) Exact() (ACL, bool) {
	if f.Name == nil || f.Principal == nil || f.Host == nil {
		return ACL{}, false
	}
	a := ACL{
		Resource: Resource{f.Type, *f.Name, f.Pattern}, Principal: Principal(*f.Principal), Host: *f.Host,
		Operation: f.Operation, Permission: f.Permission,
	}
	return a, f.Type > AnyResource && f.Pattern >= Literal && f.Operation > AnyOperation && f.Permission > AnyPermission
}
