package config

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

const oidcFlags = "--oidc-issuer https://login.example.com/ --oidc-client-id web "

func withOIDCFlags(t *testing.T, flags string) *Node {
	t.Helper()
	n := Default()
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	Flags(fs, n)
	if err := fs.Parse(strings.Fields(flags)); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestOIDCFlagsAreValidated(t *testing.T) {
	const service = "--oidc-service-issuer https://k?prefix=k8s&audience=a"
	const set = " --kafka-config "
	for _, c := range []struct{ flags, want string }{
		{oidcFlags + "--console-url https://example.com/chronik/", ""},
		{oidcFlags + "--console-url http://localhost:9644", ""},
		{oidcFlags + set + SASLMechanisms + "=OAUTHBEARER", ""},
		{oidcFlags + set + OAuthKeys + "=file:///keys.json", ""},
		{"--oidc-issuer https://a" + set + OAuthAudience + "=kafka", ""},
		{"--oidc-groups-claim g" + set + OAuthKeys + "=file:///k;" + OAuthIssuer + "=a;" + OAuthAudience + "=b", ""},
		{"--oidc-issuer https://a", "--oidc-issuer: needs --oidc-client-id"},
		{service + "&audience=b" + set + SASLMechanisms + "=OAUTHBEARER", ""},
		{service + " --oidc-service-issuer https://b?prefix=k8s-b:&audience=a", ""},
		{service + " --oidc-service-issuer https://b?prefix=k8s&audience=a", "only once"},
		{service + ",https://k?prefix=b&audience=a", "only once"},
		{service + ",https://b?audience=a", "entry 2: it needs a prefix"},
		{service + ",https://b?prefix=k8s:b&audience=a", "needs a prefix"},
		{service + ",https://b?prefix=group&audience=a", "principal's type"},
		{service + ",https://b?prefix=b", "needs an audience"},
		{service + ",http://b?prefix=b&audience=a", "begins with https://"},
		{service + "&audience=", "is empty"},
		{service + "&prefix=b", "twice"},
		{service + "&group-claim=g", "none of the options"},
		{service + "&groups-claim=g", "needs --oidc-groups-claim"},
		{service + "&keys=http://k", "option keys"},
		{service + " --oidc-issuer https://k --oidc-client-id web", "main issuer already"},
		{"--oidc-client-id web", "needs --oidc-issuer"},
		{"--oidc-groups-claim groups", "needs --oidc-issuer"},
		{"--oidc-client-secret-file f", "needs --oidc-client-id"},
		{oidcFlags + "--oidc-cli-client-id a,b", "not one client id"},
		{oidcFlags + "--oidc-issuer http://login.example.com", "begins with https://"},
		{oidcFlags + "--oidc-issuer https://a/.well-known/openid-configuration", "must end before"},
		{oidcFlags + "--console-url chronik.example.com", "begins with https://"},
		{oidcFlags + "--console-url https://ann:secret@example.com", "only a host"},
		{oidcFlags + set + OAuthIssuer + "=https://other", "differs from " + OAuthIssuer},
		{oidcFlags + "--oidc-user-claim email" + set + OAuthUserClaim + "=sub", "differs from " + OAuthUserClaim},
		{oidcFlags + set + OIDCGroupsClaim + "=groups", "is set by --oidc-groups-claim"},
	} {
		err := withOIDCFlags(t, c.flags).Validate()
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v; want %q", c.flags, err, c.want)
		}
	}
}

func TestOIDCFlagsAreReportedAsConfigs(t *testing.T) {
	n := withOIDCFlags(t, oidcFlags+"--oidc-cli-client-id cli --oidc-user-claim email --oidc-groups-claim roles --oidc-scopes a,openid --oidc-scopes b")
	for name, want := range map[string]string{
		OAuthIssuer: "https://login.example.com/", OAuthUserClaim: "email", OIDCClients: "web,cli", OIDCGroupsClaim: "roles", OIDCWithoutACLs: "",
	} {
		if got := n.Static()[name]; got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	if got := n.OIDC.ScopeList(); !slices.Equal(got, []string{"openid", "a", "b"}) {
		t.Errorf("the scopes are %q", got)
	}
}

func TestLargeAdminHeadersFitIntoTheMemory(t *testing.T) {
	for memory, want := range map[int64]int{MinMemory: 42, 512 << 20: 85, 1 << 30: AdminConnections} {
		n := withOIDCFlags(t, oidcFlags+"--node-id 1 --raft-addr localhost:1 --peers 2@localhost:2,3@localhost:3 --remote-url file:///bucket")
		n.Fit(Machine{Memory: memory})
		if err := n.Validate(); err != nil || n.MaxAdminConnections() != want {
			t.Errorf("%s: %d connections, %v", FormatBytes(memory), n.MaxAdminConnections(), err)
		}
	}
}
