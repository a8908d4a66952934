package adminapi

import (
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/quota"
)

// Need is an operation on a resource.
type Need struct {
	Operation auth.Operation    `json:"operation"`
	Type      auth.ResourceType `json:"type"`
	Name      string            `json:"name"`
}

// MaxNeeds is how many needs a node checks for one request.
const MaxNeeds = 1000

// CallerQuery asks which of some permissions the client has. Releases before 0.8.0 ignore it.
type CallerQuery struct {
	Needs []Need `json:"needs"`
	// Attempt says that the client is about to make a change, so that a denial is logged.
	Attempt bool `json:"attempt,omitempty"`
	// Rules asks for Caller.Rules.
	Rules bool `json:"rules,omitempty"`
}

// Caller tells a client who it is for the responding node.
type Caller struct {
	Principal auth.Principal `json:"principal"`
	// Method is how the client has authenticated: "token", "password", "kerberos", "certificate" or "none".
	Method string `json:"method"`
	// Groups are the sorted names of the groups in the token. They count only if GroupsEnabled is set.
	Groups        []string `json:"groups"`
	GroupsEnabled bool     `json:"groups_enabled"`
	// DenyOnlyGroups are the groups whose denials apply but not their permissions, such as those in a previous groups claim.
	// "*" stands for all groups.
	DenyOnlyGroups []string `json:"deny_only_groups,omitempty"`
	// ServiceIssuer says that the token comes from an --oidc-service-issuer.
	ServiceIssuer bool `json:"service_issuer,omitempty"`
	// GroupsClaim is the claim that the token's groups were read from, or else the node's --oidc-groups-claim.
	// ClaimMissing says that the client has a token without that claim.
	GroupsClaim  string `json:"groups_claim,omitempty"`
	ClaimMissing bool   `json:"claim_missing"`
	// Super says that the user or one of its groups is in super.users.
	Super bool `json:"super_user"`
	// DormantACLs says that ACLs are off, and that the cluster still stores some, which it does not list.
	DormantACLs bool `json:"dormant_acls,omitempty"`
	// Expires is the expiry of the token, and zero for other methods.
	Expires time.Time `json:"expires,omitzero"`
	// Allowed says for each need of a CallerQuery whether the client has it. It is empty if there are more than MaxNeeds.
	Allowed []bool `json:"allowed,omitempty"`
	// Rules is nil unless a CallerQuery has asked for it.
	Rules *CallerRules `json:"rules,omitempty"`
}

// MaxRules bounds the ACLs and the quotas in a CallerRules.
const MaxRules = 1000

// CallerRules has the ACLs and quotas that apply to a client.
type CallerRules struct {
	// Mode is the value of authorizer.mode.
	Mode string `json:"mode"`
	// ACLs are those of the user, of its groups, and of all users.
	ACLs []auth.ACL `json:"acls"`
	// Quotas are those of the user and of its address, and the defaults. Those for a client id of any user are left out.
	Quotas []quota.Change `json:"quotas"`
	// Truncated says that there are more.
	Truncated bool `json:"truncated,omitempty"`
}
