package auth

import (
	"fmt"
	"strings"
)

// Principal names the sender of a request, as TYPE:NAME. The type is User for every client. ACLs and
// super.users may also name the type Group.
type Principal string

const (
	// Anonymous is the principal of unauthenticated connections.
	Anonymous Principal = "User:ANONYMOUS"
	// Everyone stands for all users in an ACL.
	Everyone Principal = "User:*"
)

// User returns the principal of a user.
func User(name string) Principal { return Principal("User:" + name) }

// Name returns the name without the type.
func (p Principal) Name() string {
	_, name, _ := strings.Cut(string(p), ":")
	return name
}

// Valid says whether p has a type and a name.
func (p Principal) Valid() bool {
	kind, name, ok := strings.Cut(string(p), ":")
	return ok && kind != "" && name != ""
}

// ResourceType is the kind of a resource, numbered as in Kafka's protocol.
type ResourceType int8

// The kinds of resources. AnyResource occurs in filters only.
const (
	AnyResource     ResourceType = 1
	Topic           ResourceType = 2
	Group           ResourceType = 3
	Cluster         ResourceType = 4
	TransactionalID ResourceType = 5
	DelegationToken ResourceType = 6
	UserResource    ResourceType = 7
)

// ClusterName is the name of the only resource of the type Cluster.
const ClusterName = "kafka-cluster"

// Pattern says how a resource's name is compared, numbered as in Kafka's protocol (KIP-290).
type Pattern int8

// The patterns. AnyPattern and Match occur in filters only: Match finds all patterns that apply to
// a name.
const (
	AnyPattern Pattern = 1
	Match      Pattern = 2
	Literal    Pattern = 3
	Prefixed   Pattern = 4
)

// Wildcard is the literal name that stands for every name, and the host that stands for every host.
const Wildcard = "*"

// Operation is an action that a client requests, numbered as in Kafka's protocol.
type Operation int8

// The operations. AnyOperation occurs in filters only, and All in ACLs only.
const (
	AnyOperation    Operation = 1
	All             Operation = 2
	Read            Operation = 3
	Write           Operation = 4
	Create          Operation = 5
	Delete          Operation = 6
	Alter           Operation = 7
	Describe        Operation = 8
	ClusterAction   Operation = 9
	DescribeConfigs Operation = 10
	AlterConfigs    Operation = 11
	IdempotentWrite Operation = 12
	CreateTokens    Operation = 13
	DescribeTokens  Operation = 14
	TwoPhaseCommit  Operation = 15
)

// Permission says whether an ACL allows or denies. It is numbered as in Kafka's protocol.
type Permission int8

// The permissions. AnyPermission occurs in filters only.
const (
	AnyPermission Permission = 1
	Deny          Permission = 2
	Allow         Permission = 3
)

// The names by number, as Kafka's tools write them. An empty one is not used.
var (
	resourceNames   = []string{"", "Any", "Topic", "Group", "Cluster", "TransactionalId", "DelegationToken", "User"}
	patternNames    = []string{"", "Any", "Match", "Literal", "Prefixed"}
	permissionNames = []string{"", "Any", "Deny", "Allow"}
	operationNames  = []string{
		"", "Any", "All", "Read", "Write", "Create", "Delete", "Alter", "Describe", "ClusterAction", "DescribeConfigs", "AlterConfigs",
		"IdempotentWrite", "CreateTokens", "DescribeTokens", "TwoPhaseCommit",
	}
)

// String implements fmt.Stringer.
func (t ResourceType) String() string { return nameOf(resourceNames, int(t)) }

// String implements fmt.Stringer.
func (p Pattern) String() string { return nameOf(patternNames, int(p)) }

// String implements fmt.Stringer.
func (o Operation) String() string { return nameOf(operationNames, int(o)) }

// String implements fmt.Stringer.
func (p Permission) String() string { return nameOf(permissionNames, int(p)) }

func nameOf(names []string, n int) string {
	if n > 0 && n < len(names) {
		return names[n]
	}
	return fmt.Sprintf("unknown (%d)", n)
}

// ParseOperation reads the name of an operation, in any case and with or without hyphens:
// DescribeConfigs or describe-configs.
func ParseOperation(s string) (Operation, error) {
	plain := strings.NewReplacer("-", "", "_", "").Replace(s)
	for n, name := range operationNames {
		if name != "" && strings.EqualFold(name, plain) {
			return Operation(n), nil
		}
	}
	return 0, fmt.Errorf("%q is not a valid operation: use one of %s", s, strings.Join(operationNames[2:], ", "))
}

// Operations is a set of operations: operation n is bit n. Kafka answers with such sets (KIP-430).
type Operations uint32

// allOperations has every operation that a client can ask for.
const allOperations = Operations(1<<(TwoPhaseCommit+1) - 1<<Read)

// Has says whether the set has an operation.
func (s Operations) Has(o Operation) bool { return s&o.bit() != 0 }

// setOf returns a set of operations.
func setOf(all ...Operation) (s Operations) {
	for _, o := range all {
		s |= o.bit()
	}
	return s
}

func (o Operation) bit() Operations { return 1 << uint8(o&31) }
