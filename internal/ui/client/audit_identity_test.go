package client

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

func TestTheAuditOfPrincipalsAndSingleSignOn(t *testing.T) {
	type configs = map[string]string
	claim := configs{config.OIDCGroupsClaim: "groups", config.AuthorizerGroups: "false"}
	groups := configs{config.OIDCGroupsClaim: "groups", config.AuthorizerGroups: "true"}
	for _, c := range []struct {
		first, second configs
		who           auth.Principal
		permission    auth.Permission
		want          string // whether the only finding is a fault, and its text
	}{
		{nil, nil, "User:*", auth.Allow, ""},
		{nil, nil, "User:urn:ann", auth.Deny, ""},
		{groups, groups, "Group:a", auth.Deny, ""},
		{nil, nil, "Group:a", auth.Deny, "true .*not enabled.*standby.*"},
		{nil, nil, "Group:a", auth.Allow, "false .*not enabled.*"},
		{groups, groups, "Group:*", auth.Deny, "true .*no wildcard.*"},
		{groups, groups, "User:Group:a", auth.Deny, "true .*acl remove '?User:Group:a.*"},
		{groups, groups, "user:ann", auth.Deny, "true .*neither.*"},
		{groups, nil, "Group:a", auth.Deny, "true node 2 rejects all tokens.*"},
		{claim, nil, "User:ann", auth.Deny, "false .*node 2 has no.*"},
		{claim, claim, "User:ann", auth.Deny, "false .*upgraded.*"},
		{configs{config.OIDCClients: "c"}, nil, "User:*", auth.Allow, "false .*applies to everybody.*"},
		{configs{config.OIDCClients: "c"}, configs{config.AllowWithoutACL: "true"}, "User:*", auth.Deny, "true .*no ACL covers.*"},
		{configs{config.OIDCClients: "c", config.OIDCWithoutACLs: "true"}, nil, "User:ann", auth.Allow, "false --oidc-allow-without-acls.*"},
	} {
		var a Audit
		a.checkIdentities(identities{nodes: map[int32]configs{1: c.first, 2: c.second}, acls: []auth.ACL{{Principal: c.who, Permission: c.permission}}})
		got := ""
		for _, f := range a.Findings {
			got += fmt.Sprintln(f.Bad, f.What, f.Do)
		}
		if !regexp.MustCompile("^" + c.want + "\n?$").MatchString(got) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
