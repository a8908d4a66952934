package console

import (
	"testing"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

func TestThePermissionCheckCountsGroups(t *testing.T) {
	rule := func(permission auth.Permission, who auth.Principal) auth.ACL {
		on := auth.Resource{Type: auth.Topic, Name: "t", Pattern: auth.Literal}
		return auth.ACL{Permission: permission, Principal: who, Host: "*", Operation: auth.Read, Resource: on}
	}
	acls := []auth.ACL{rule(auth.Allow, "Group:staff"), rule(auth.Deny, "Group:temps")}
	for _, c := range []struct {
		who, groups, enabled string
		want                 bool
	}{
		{"ann", "", "true", false},
		{"ann", "staff", "true", true},
		{"ann", "staff, Group:temps", "true", false},
		{"Group:staff", "", "true", true},
		{"Group:staff", "", "false", false},
		{"User:Group:staff", "", "true", false},
	} {
		p := accessPage{Who: c.who, Groups: c.groups, Op: "Read", Kind: "Topic", Name: "t"}
		if err := p.answer(acls, map[string]string{config.AuthorizerGroups: c.enabled}); err != nil || p.Answers[0].Yes != c.want {
			t.Errorf("%+v: %v, %v", c, p.Answers, err)
		}
	}
}
