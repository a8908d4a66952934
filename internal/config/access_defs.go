package config

import (
	"math"
	"strings"
)

// Broker configs for authorization. Kafka has all of them but NodePorts and AuthorizerMode. The latter enables ACLs for
// the whole cluster at run time.
const (
	AuthorizerMode     = "authorizer.mode"
	AuthorizerClass    = "authorizer.class.name"
	SuperUsers         = "super.users"
	AllowWithoutACL    = "allow.everyone.if.no.acl.found"
	SASLMechanisms     = "sasl.enabled.mechanisms"
	MaxReauthenticated = "connections.max.reauth.ms"
	// AuthorizerGroups records in the metadata that Group principals count. Kafka does not have it.
	AuthorizerGroups = "authorizer.groups.enable"
	// AuthorizerGroupsClaim records the groups claim that all nodes have last agreed on. Kafka does not have it.
	AuthorizerGroupsClaim = "authorizer.groups.claim"
	// AuthorizerPreviousClaims lists the values that AuthorizerGroupsClaim has had since the last confirmed change.
	AuthorizerPreviousClaims = "authorizer.groups.previous.claims"
	// NodePorts reports the node's ports to clients and other nodes. It is derived from the node's flags (Node.Ports).
	NodePorts = "node.ports"
)

// Values of AuthorizerMode.
const (
	AuthorizerOff     = "off"
	AuthorizerTrial   = "trial"
	AuthorizerEnforce = "enforce"
)

// StandardAuthorizer is the class of Kafka's authorizer, whose rules apply here.
const StandardAuthorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"

// accessDefs returns the definitions of the authentication and authorization configs.
func accessDefs() []*Def {
	return []*Def{
		{Name: AuthorizerMode, Type: String, NullDefault: true, OneOf: []string{AuthorizerOff, AuthorizerTrial,
			AuthorizerEnforce}, ForAll: true,
			ChronikOnly: true, Authorization: true, Agreement: MustAgree,
			Doc: "The authorization mode. With enforce, requests that the ACLs do not allow are denied. " +
				"With trial, they are logged but still allowed. A new cluster that authenticates clients sets it to " +
				"enforce. If unset, ACLs are enforced if " + AuthorizerClass + " is set."},
		{Name: AuthorizerClass, Type: String, ReadOnly: true, check: knownAuthorizer,
			Doc: "Set this to " + StandardAuthorizer + " to enforce ACLs. " + AuthorizerMode +
				" takes precedence. Custom authorizers are not supported."},
		{Name: SuperUsers, Type: String, NullDefault: true, ForAll: true, check: principals,
			Authorization: true,
			Doc: "The principals that bypass all ACLs. Those in a node's static configuration always remain super " +
				"users on that node."},
		{Name: AllowWithoutACL, Type: Boolean, Default: "false", ForAll: true,
			Authorization: true, Agreement: MustAgree,
			Doc: "Whether to allow access to resources that have no ACL. The first ACL on a resource then denies " +
				"access to all users that it does not name. Cluster changes and internal topics always require an ACL."},
		{Name: AuthorizerGroups, Type: Boolean, NullDefault: true, ForAll: true, Extra: true,
			Authorization: true,
			Doc: "Whether Group: principals in ACLs and super.users apply to the groups in tokens. While it is unset, the cluster sets " +
				"it to true once all nodes have the same --oidc-groups-claim. While it is true, a node without that flag rejects tokens."},
		{Name: AuthorizerGroupsClaim, Type: String, NullDefault: true, ForAll: true, Extra: true,
			Authorization: true,
			Doc:           "The token claim from which the nodes read groups. The cluster sets it whenever all nodes have the same --oidc-groups-claim."},
		{Name: AuthorizerPreviousClaims, Type: List, NullDefault: true, ForAll: true, Extra: true,
			Authorization: true,
			Doc: "The earlier groups claims, to whose groups deny ACLs still apply. The cluster adds a claim that is replaced while " +
				"groups are denied. Delete this config to confirm the change."},
		{Name: NodePorts, Type: List, NullDefault: true, ReadOnly: true,
			ChronikOnly: true, Agreement: DescribesNode,
			Doc: "The node's ports, each with its name, address, access level and TLS status. It is derived from the " +
				"node's flags, and can't be set."},
		{Name: SASLMechanisms, Type: List, Default: "SCRAM-SHA-256,SCRAM-SHA-512,PLAIN," + OAuthBearer,
			OneOf:     []string{"SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", OAuthBearer, GSSAPI},
			Agreement: MustAgree,
			Doc: "The authentication mechanisms enabled on SASL listeners. PLAIN and " + OAuthBearer +
				" send credentials in cleartext, so without TLS they are enabled only if you list them here " +
				"explicitly. " + OAuthBearer + " requires --oidc-issuer or " + OAuthKeys + ", and " + GSSAPI +
				" requires --kerberos-keytab, which also enables it while this config is not set."},
		{Name: MaxReauthenticated, Type: Long, Default: "0", Min: 0, Max: math.MaxInt64, ReadOnly: true,
			clamped: true,
			Doc: "The maximum session lifetime before a client must re-authenticate, in milliseconds. " +
				"0 means no limit. Some clients need at least 30000 to re-authenticate in time."},
	}
}

// EnablesGroups says whether the cluster-wide broker configs enable Group principals.
func EnablesGroups(forAll map[string]string) bool {
	return isTrue(forAll[AuthorizerGroups])
}

func isTrue(value string) bool { return strings.EqualFold(strings.TrimSpace(value), "true") }

// groups refuses the configs of groups among a node's own configs, because all nodes must agree on them.
func (v *validator) groups() {
	for _, name := range []string{AuthorizerGroups, AuthorizerGroupsClaim, AuthorizerPreviousClaims} {
		if _, set := v.n.Kafka[name]; set {
			v.bad("kafka-config", "%s can only be set for the running cluster: start the nodes with --oidc-groups-claim instead", name)
		}
	}
}

var knownAuthorizer = &rule{accepts: StandardAuthorizer, holds: func(value string) bool {
	v := strings.TrimSpace(value)
	return v == "" || v == StandardAuthorizer
}}

var principals = &rule{accepts: "principals such as User:admin, with semicolons between them", holds: func(value string) bool {
	for p := range strings.SplitSeq(value, ";") {
		if kind, name, ok := strings.Cut(strings.TrimSpace(p), ":"); strings.TrimSpace(p) != "" && (!ok || kind == "" || name == "") {
			return false
		}
	}
	return true
}}
