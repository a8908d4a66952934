package config

import (
	"math"
	"strings"
)

// Broker configs for authorization. Kafka has all of them but the first, which switches ACLs on for
// the whole cluster at run time.
const (
	AuthorizerMode     = "authorizer.mode"
	AuthorizerClass    = "authorizer.class.name"
	SuperUsers         = "super.users"
	AllowWithoutACL    = "allow.everyone.if.no.acl.found"
	SASLMechanisms     = "sasl.enabled.mechanisms"
	MaxReauthenticated = "connections.max.reauth.ms"
	// NodePorts follows from the node's flags, and tells clients and other nodes about them
	// (Node.Ports).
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

// accessDefs returns these configs.
func accessDefs() []*Def {
	return []*Def{
		{Name: AuthorizerMode, Type: String, NullDefault: true, OneOf: []string{AuthorizerOff, AuthorizerTrial, AuthorizerEnforce}, ForAll: true,
			Doc: "Whether ACLs apply: with trial, requests that they refuse are logged and carried out, and with enforce they are refused. If unset, ACLs are enforced if " + AuthorizerClass + " is set."},
		{Name: AuthorizerClass, Type: String, ReadOnly: true, check: knownAuthorizer,
			Doc: "With " + StandardAuthorizer + " ACLs are enforced, unless " + AuthorizerMode + " says otherwise. Other classes can't be loaded."},
		{Name: SuperUsers, Type: String, NullDefault: true, ForAll: true, check: principals,
			Doc: "The users that may do everything. Those that a node was started with are super users on that node in any case."},
		{Name: AllowWithoutACL, Type: Boolean, Default: "false", ForAll: true,
			Doc: "Whether everyone may use a resource that no ACL covers. The first ACL on a resource then locks out all users that it does not name. Changes of the cluster, and the server's own topics, always need an ACL."},
		{Name: NodePorts, Type: List, NullDefault: true, ReadOnly: true,
			Doc: "The ports of the node, with their names, addresses, clients and use of TLS. It follows from the node's flags, and can't be set."},
		{Name: SASLMechanisms, Type: List, Default: "SCRAM-SHA-256,SCRAM-SHA-512,PLAIN," + OAuthBearer, OneOf: []string{"SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", OAuthBearer},
			Doc: "How clients may log in on SASL listeners. PLAIN and " + OAuthBearer + " expose the password or the token to eavesdroppers, so without TLS they work only if this config is set and names them. " + OAuthBearer + " needs " + OAuthKeys + "."},
		{Name: MaxReauthenticated, Type: Long, Default: "0", Min: 0, Max: math.MaxInt64, ReadOnly: true,
			Doc: "How long a client may use a connection before it has to log in again, in milliseconds. 0 means without limit. Some clients need at least 30000 to log in again in time."},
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
