package console

import (
	"testing"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
)

func TestThePermissionCheckCountsGroups(t *testing.T) {
	rule := func(permission, who string) client.ACL {
		return client.ACL{Permission: permission, Principal: who, Host: "*", Operation: "Read", Type: "Topic", Name: "t"}
	}
	acls := []client.ACL{rule("Allow", "Group:staff"), rule("Deny", "Group:temps")}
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
