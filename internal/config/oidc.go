package config

import (
	"cmp"
	"net/url"
	"slices"
	"strings"
	"unicode"
)

// Broker configs that report a node's single sign-on flags to clients and other nodes. They can't be set.
const (
	OIDCClients        = "oidc.client.ids"
	OIDCGroupsClaim    = "oidc.groups.claim"
	OIDCWithoutACLs    = "oidc.allow.without.acls"
	OIDCServiceIssuers = "oidc.service.issuers"
)

// OIDC has the settings of single sign-on with OpenID Connect.
type OIDC struct {
	// Issuer is the identity provider's URL, exactly as its tokens have it. It enables discovery.
	Issuer string
	// ClientID is the console's client at the provider. CLIClientID is that of chronik login, if it differs.
	ClientID, CLIClientID string
	// ClientSecretFile names a file with the secret of ClientID. It is empty for a public client.
	ClientSecretFile string
	// Scopes are separated by commas or spaces. ScopeList resolves an empty value.
	Scopes string
	// UserClaim names the claim with the user's name. If it is empty, OAuthUserClaim applies.
	UserClaim string
	// GroupsClaim names the claim with the user's groups. If it is empty, tokens have no groups.
	GroupsClaim string
	// ServiceIssuers lists further issuers of tokens for services, with commas. Services parses it.
	ServiceIssuers string
	// CAFile names a file with CA certificates that are trusted for the provider, besides those of the machine.
	CAFile string
	// WithoutACLs accepts the tokens of Clients even while ACLs are not enforced.
	WithoutACLs bool
	// ConsoleURL is the address at which browsers reach the console. Without it, the console has no single sign-on.
	ConsoleURL string
}

// CLIClient returns the client id of chronik login. It is empty without single sign-on.
func (o OIDC) CLIClient() string { return cmp.Or(o.CLIClientID, o.ClientID) }

// Clients returns the ids of the clients whose ID tokens the node accepts.
func (o OIDC) Clients() []string {
	ids := slices.Compact([]string{o.ClientID, o.CLIClientID})
	return slices.DeleteFunc(ids, func(id string) bool { return id == "" })
}

// ScopeList returns the scopes that a login requests. The first is always openid.
func (o OIDC) ScopeList() []string {
	scopes := []string{"openid"}
	for _, scope := range strings.FieldsFunc(cmp.Or(o.Scopes, "profile,email"), isListSeparator) {
		if !slices.Contains(scopes, scope) {
			scopes = append(scopes, scope)
		}
	}
	return scopes
}

func isListSeparator(r rune) bool { return r == ',' || unicode.IsSpace(r) }

// report adds the broker configs that follow from the flags to a node's static configs.
func (o OIDC) report(static map[string]string) {
	put := func(name, value string) {
		if value != "" {
			static[name] = value
		}
	}
	put(OAuthIssuer, o.Issuer)
	put(OAuthUserClaim, o.UserClaim)
	put(OIDCClients, strings.Join(o.Clients(), ","))
	put(OIDCGroupsClaim, o.GroupsClaim)
	put(OIDCServiceIssuers, o.reportedServices())
	if o.WithoutACLs {
		put(OIDCWithoutACLs, "true")
	}
}

// LargeAdminHeaders reports whether the admin port accepts headers of LargeHeaderBytes, for the cookies of single sign-on
// or for tokens with groups.
func (n *Node) LargeAdminHeaders() bool {
	return n.AdminAddr != "" && n.ConsoleFor() != ConsoleOff && (n.OIDC.ClientID != "" || n.OIDC.GroupsClaim != "")
}

// MaxAdminConnections returns AdminConnections, or fewer if their large headers would exceed their budget.
func (n *Node) MaxAdminConnections() int {
	if !n.LargeAdminHeaders() {
		return AdminConnections
	}
	return int(adminHeaderBudget.Size(n.memoryFor(adminHeaderBudget)) / LargeHeaderMemory)
}

func oidcDefs() []*Def {
	return []*Def{
		{Name: OIDCClients, Type: List, NullDefault: true, ReadOnly: true, Extra: true,
			Agreement: MustAgree,
			Doc:       "The node's --oidc-client-id and --oidc-cli-client-id. It can't be set as a config."},
		{Name: OIDCGroupsClaim, Type: String, NullDefault: true, ReadOnly: true, Extra: true,
			Agreement: MustAgree,
			Doc:       "The node's --oidc-groups-claim. It can't be set as a config."},
		{Name: OIDCWithoutACLs, Type: Boolean, Default: "false", ReadOnly: true, Extra: true,
			Agreement: MustAgree,
			Doc:       "The node's --oidc-allow-without-acls. It can't be set as a config."},
		{Name: OIDCServiceIssuers, Type: List, NullDefault: true, ReadOnly: true, Extra: true,
			Agreement: MustAgree,
			Doc:       "The node's --oidc-service-issuer, without the options for loading the keys. It can't be set as a config."},
	}
}

func oidcSettings() []setting {
	return []setting{
		text("oidc-issuer", "url", "the issuer URL of the OpenID Connect provider, such as https://login.example.com; "+
			"its discovery document supplies the endpoints and signing keys", func(n *Node) *string { return &n.OIDC.Issuer }),
		text("oidc-client-id", "id", "the client id at the provider; enables single sign-on while ACLs are enforced",
			func(n *Node) *string { return &n.OIDC.ClientID }),
		text("oidc-client-secret-file", "file", "a file with the secret of --oidc-client-id, unless that is a public client",
			func(n *Node) *string { return &n.OIDC.ClientSecretFile }),
		text("oidc-cli-client-id", "id", "the id of a public client for chronik login; defaults to --oidc-client-id",
			func(n *Node) *string { return &n.OIDC.CLIClientID }),
		text("oidc-scopes", "scopes", "the comma-separated scopes that a login requests besides openid; defaults to profile,email",
			func(n *Node) *string { return &n.OIDC.Scopes }).
			joined(func(n *Node, more string) string { return n.OIDC.Scopes + "," + more }),
		text("oidc-user-claim", "claim", "the token claim with the user name, which users must not be able to choose; defaults to sub",
			func(n *Node) *string { return &n.OIDC.UserClaim }),
		text("oidc-groups-claim", "claim", "the token claim with the user's groups, such as groups or realm_access.roles; "+
			"enables Group: principals once every node has it", func(n *Node) *string { return &n.OIDC.GroupsClaim }),
		text("oidc-service-issuer", "url", "a further issuer of tokens for services, as URL?prefix=NAME&audience=AUDIENCE; its other "+
			"options are user-claim, groups-claim, keys, ca-file and token-file; may be repeated",
			func(n *Node) *string { return &n.OIDC.ServiceIssuers }).
			joined(func(n *Node, more string) string { return n.OIDC.ServiceIssuers + "," + more }),
		text("oidc-ca-file", "file", "CA certificates to trust for the provider, besides those of the machine",
			func(n *Node) *string { return &n.OIDC.CAFile }),
		boolean("oidc-allow-without-acls", "allow single sign-on while ACLs are not enforced, which gives every user "+
			"of the provider full access", func(n *Node) *bool { return &n.OIDC.WithoutACLs }),
		text("console-url", "url", "the address at which browsers reach the web console, such as https://chronik.example.com; "+
			"the provider must allow the redirect URI URL/oidc-callback", func(n *Node) *string { return &n.OIDC.ConsoleURL }),
	}
}

// SecureURL reports whether credentials may be sent to u: it is an https URL, or an http URL of this machine.
func SecureURL(u *url.URL) bool {
	return u.Scheme == "https" && u.Hostname() != "" || u.Scheme == "http" && loopback(u.Hostname())
}

// baseURLProblem returns why paths can't be appended to a URL, or credentials sent to it. It returns "" for a good
// or empty URL. The result does not repeat the URL, which may contain a password.
func baseURLProblem(text string) string {
	u, err := url.Parse(text)
	switch {
	case text == "":
	case err != nil || !SecureURL(u):
		return "must be a URL that begins with https://, or with http:// for localhost"
	case u.User != nil || strings.ContainsAny(text, "?#; "):
		return "must have only a host, a port and a path"
	case strings.Contains(u.Path, "/.well-known/"):
		return "must end before /.well-known/"
	}
	return ""
}

// oidc checks the single sign-on flags against each other, and against the configs of OAUTHBEARER.
func (v *validator) oidc() {
	n, o := v.n, v.n.OIDC
	value := func(flag string) string { return settingNamed(flag).get(n) }
	for _, flag := range []string{"oidc-issuer", "console-url"} {
		if problem := baseURLProblem(value(flag)); problem != "" {
			v.bad(flag, "%s", problem)
		}
	}
	for _, flag := range []string{"oidc-client-id", "oidc-cli-client-id"} {
		if strings.ContainsFunc(value(flag), isListSeparator) {
			v.bad(flag, "%s is not one client id", clip(value(flag)))
		}
	}
	for _, c := range []struct {
		flag, needs string
		has         bool
	}{
		{"oidc-issuer", "--oidc-client-id, or the config " + OAuthAudience, o.CLIClient() != "" || strings.TrimSpace(n.Kafka[OAuthAudience]) != ""},
		{"oidc-client-id", "--oidc-issuer", o.Issuer != ""},
		{"oidc-cli-client-id", "--oidc-issuer", o.Issuer != ""},
		{"oidc-client-secret-file", "--oidc-client-id", o.ClientID != ""},
		{"oidc-scopes", "--oidc-client-id", o.CLIClient() != ""},
		{"oidc-user-claim", "--oidc-issuer", n.hasMainIssuer()},
		{"oidc-groups-claim", "--oidc-issuer", n.TakesTokens()},
		{"oidc-ca-file", "--oidc-issuer", n.hasMainIssuer()},
	} {
		if !c.has && value(c.flag) != "" {
			v.bad(c.flag, "needs %s", c.needs)
		}
	}
	for _, c := range []struct{ flag, config string }{{"oidc-issuer", OAuthIssuer}, {"oidc-user-claim", OAuthUserClaim}} {
		if other := strings.TrimSpace(n.Kafka[c.config]); other != "" && value(c.flag) != "" && other != value(c.flag) {
			v.bad(c.flag, "differs from %s=%s: remove one of them", c.config, clip(other))
		}
	}
	for _, c := range []struct{ flag, config string }{
		{"oidc-client-id", OIDCClients}, {"oidc-groups-claim", OIDCGroupsClaim}, {"oidc-allow-without-acls", OIDCWithoutACLs},
		{"oidc-service-issuer", OIDCServiceIssuers},
	} {
		if _, set := n.Kafka[c.config]; set {
			v.bad(kafkaSetting, "%s is set by --%s", c.config, c.flag)
		}
	}

	v.serviceIssuers()
}

// notes returns a line for each way to log in that the flags leave out, probably by mistake.
func (o OIDC) notes() (lines []string) {
	if o.ClientID != "" && o.ConsoleURL == "" {
		lines = append(lines, "the console has no single sign-on without --console-url")
	}
	if o.ClientSecretFile != "" && o.CLIClientID == "" {
		lines = append(lines, "chronik login does not get the secret of --oidc-client-id: name a public client in --oidc-cli-client-id")
	}
	return lines
}
