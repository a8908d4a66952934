package auth

import (
	"net/netip"
	"slices"
	"strconv"
	"testing"
)

func TestADenyOnlyGroupDeniesAndGrantsNothing(t *testing.T) {
	acl := func(who Principal, permission Permission, topic string) ACL {
		return ACL{Resource: Resource{Topic, topic, Literal}, Principal: who, Host: Wildcard, Operation: Read, Permission: permission}
	}
	policy := Policy{Super: ParseSuperUsers("Group:a;~Group:a"), ACLs: new(ACLs).With([]ACL{
		acl("Group:m", Allow, "own"),
		acl("Group:m", Allow, "denied"), acl("Group:z", Deny, "denied"), acl("User:bob", Deny, "denied"),
		acl("Group:a", Allow, "former"), acl("~Group:a", Allow, "former"),
	}, nil)}
	ann := Identity{Principal: User("ann"), Groups: WithDenyOnly(GroupsOf("m"), GroupsOf("a", "m", "z"))}

	for topic, want := range map[string]bool{"own": true, "denied": false, "former": false} {
		if got := policy.Allowed(ann, netip.Addr{}, Topic, topic).Has(Read); got != want {
			t.Errorf("%s: allowed=%t", topic, got)
		}
	}
	if got := policy.ACLs.DeniedGroups(); !slices.Equal(got, GroupsOf("z")) {
		t.Errorf("the denied groups are %q", got)
	}
}

func TestUnknownGroupsGetTheDenialsOfAllGroups(t *testing.T) {
	acl := func(who Principal, permission Permission, topic string) ACL {
		return ACL{Resource: Resource{Topic, topic, Literal}, Principal: who, Host: Wildcard, Operation: Read, Permission: permission}
	}
	acls := []ACL{
		acl("User:ann", Allow, "own"), acl("User:bob", Deny, "own"),
		acl(Everyone, Allow, "denied"), acl("Group:z", Deny, "denied"),
		acl("Group:a", Allow, "staff"), acl(AnyGroup, Allow, "staff"),
	}
	for i := range 5 * runACLs { // The denial is in a later run.
		acls = append(acls, acl(GroupPrincipal(strconv.Itoa(i)), Allow, "denied"))
	}
	policy := Policy{Super: ParseSuperUsers("Group:a;Group:*"), ACLs: new(ACLs).With(acls, nil)}
	ann := Identity{Principal: User("ann"), Groups: WithDenyOnly(nil, []Principal{AnyGroup})}

	for topic, want := range map[string]bool{"own": true, "denied": false, "staff": false} {
		if got := policy.Allowed(ann, netip.Addr{}, Topic, topic).Has(Read); got != want {
			t.Errorf("%s: allowed=%t", topic, got)
		}
	}
}
