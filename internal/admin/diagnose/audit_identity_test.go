package diagnose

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
	sso := configs{config.OIDCClients: "c", config.AuthorizerMode: config.AuthorizerEnforce, config.OAuthUserClaim: "sub"}
	people := configs{config.OIDCClients: "c", config.AuthorizerMode: config.AuthorizerEnforce, config.OIDCGroupsClaim: "g", config.AuthorizerGroups: "true"}
	mistyped := configs{config.OIDCGroupsClaim: "groups", config.AuthorizerGroups: "true", config.AuthorizerGroupsClaim: "group"}
	services := configs{config.OIDCServiceIssuers: "https://k?prefix=k8s&audience=a"}
	for _, c := range []struct {
		first, second configs
		who           auth.Principal
		permission    auth.Permission
		want          string // whether the only finding is a fault, and its text
	}{
		{sso, configs{config.OAuthAudience: "kafka,c"}, "User:ann", auth.Allow, "false .*also the services' audience.*"},
		{sso, configs{config.OAuthAudience: "kafka"}, "User:ann", auth.Deny, ""},
		{people, people, "Group:a", auth.Allow, ""},
		{people, people, "Group:a", auth.Deny, ""},
		{mistyped, mistyped, "Group:a", auth.Deny, `false .*claim is "group", but.*`},
		{nil, configs{config.AuthorizerPreviousClaims: "groups"}, "User:ann", auth.Deny, `false .*changed from "groups".*--unset.*`},
		{nil, configs{config.OAuthUserClaim: "email", config.OAuthAudience: "kafka"}, "User:job", auth.Deny, "false .*named by sub.*"},
		{services, services, "User:k8s:job", auth.Deny, ""},
		{services, services, "User:kube:job", auth.Deny, "false .*has a prefix that no.*"},
		{services, services, "User:*", auth.Allow, "false .*every service.*"},
		{services, configs{config.AllowWithoutACL: "true"}, "User:ann", auth.Allow, "true every service.*"},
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
		{claim, claim, "User:ann", auth.Deny, "false .*all nodes are up.*"},
		{sso, nil, "User:*", auth.Allow, "false .*applies to everybody.*"},
		{sso, configs{config.AllowWithoutACL: "true"}, "User:*", auth.Deny, "true .*no ACL covers.*"},
		{configs{config.OIDCClients: "c", config.OIDCWithoutACLs: "true"}, nil, "User:ann", auth.Allow, "false --oidc-allow-without-acls.*"},
		{groups, groups, "User:group:a", auth.Deny, "false .*names a user, not a group.*acl remove '?User:group:a.*"},
		{groups, groups, "Group:group:a", auth.Deny, ""},
		{configs{config.OIDCClients: "c"}, configs{config.OIDCClients: "c"}, "User:ann", auth.Allow, "false single sign-on is disabled.*"},
		{sso, configs{config.OAuthUserClaim: "email"}, "User:ann", auth.Allow, `false .*email is "admin".*super user User:admin.*`},
		{sso, configs{config.OAuthUserClaim: "oid"}, "User:ann", auth.Allow, ""},
		{nil, configs{config.OAuthUserClaim: "email"}, "User:ann", auth.Allow, ""},
	} {
		a := Audit{SuperUsers: []auth.Principal{"User:admin"}}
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

func TestAnACLThatOpensAllTopicsToEveryoneIsAFault(t *testing.T) {
	cluster := auth.Resource{Type: auth.Cluster, Name: auth.ClusterName, Pattern: auth.Literal}
	topics := auth.Resource{Type: auth.Topic, Name: auth.Wildcard, Pattern: auth.Literal}
	public := auth.Resource{Type: auth.Topic, Name: "public-", Pattern: auth.Prefixed}
	for _, c := range []struct {
		who       auth.Principal
		operation auth.Operation
		on        auth.Resource
		secure    bool
	}{
		{auth.Everyone, auth.All, topics, false},
		{auth.Everyone, auth.Alter, cluster, false},
		{auth.Anonymous, auth.Read, topics, false},
		{auth.Everyone, auth.Describe, cluster, true},
		{auth.Everyone, auth.Read, public, true},
		{"User:ann", auth.All, topics, true},
	} {
		acl := auth.ACL{Principal: c.who, Operation: c.operation, Resource: c.on, Host: auth.Wildcard, Permission: auth.Allow}
		var a Audit
		a.checkIdentities(identities{acls: []auth.ACL{acl}})
		if a.Secure() != c.secure {
			t.Errorf("%s: %v", acl, a.Findings)
		}
	}
}
