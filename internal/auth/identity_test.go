package auth

import (
	"fmt"
	"net/netip"
	"testing"
)

// The ACLs fill several runs, and the identity has groups before, between and after them.
func TestTheDecidingGroupIsFoundAndNamed(t *testing.T) {
	topic := Resource{Topic, "t", Literal}
	acls := []ACL{{topic, Everyone, Wildcard, Read, Allow}}
	others := []string{"!", "z"}
	for i := range 5 * runACLs {
		acls = append(acls, ACL{topic, GroupPrincipal(fmt.Sprint(2 * i)), Wildcard, Read, Deny})
		others = append(others, fmt.Sprint(14*i+1))
	}
	p := &Policy{ACLs: (*ACLs)(nil).With(acls, nil), Super: ParseSuperUsers("Group:admins")}
	expect := func(group string, allowed bool, rule string) {
		who := Identity{Principal: "User:ann", Groups: GroupsOf(append(others, group)...)}
		got := p.Allowed(who, netip.Addr{}, Topic, "t").Has(Read)
		if by := p.Rule(who, netip.Addr{}, Read, Topic, "t"); got != allowed || by != rule {
			t.Errorf("group %s: allowed is %v, by %q", group, got, by)
		}
	}
	expect("other", true, acls[0].String())
	expect("admins", true, "Group:admins is in super.users, and may do everything")
	for _, a := range acls[1:] {
		expect(a.Principal.Name(), false, a.String())
	}
}
