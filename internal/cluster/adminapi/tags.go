// Package adminapi defines Chronik's admin extensions to the Kafka protocol. The messages travel in tagged
// fields of Kafka's APIs (KIP-482). A receiver skips unknown fields, so every caller must handle a response
// that lacks its field.
//
// docs/internals/admin-protocol.md gives the permissions for each tag, and says how to add one.
package adminapi

// The tags of the admin protocol. Each is "ch" and one more letter in ASCII, far above the numbers
// that Kafka gives. A number never changes its meaning. Messages are JSON unless a comment names
// another form.
const (
	// AllPartitionsTag is empty. With it, ListPartitionReassignments lists every partition that the
	// request names, also those that are not moving.
	AllPartitionsTag uint32 = 0x63_6861

	// BucketTag is empty or has a BucketQuery in DescribeCluster, and a BucketStatus in the answer.
	// It has a BucketCommand in IncrementalAlterConfigs, and a BucketResult in the answer.
	BucketTag uint32 = 0x63_6862

	// UndecidedTag is empty in DescribeQuorum. In an answer with an error it has a list of texts:
	// the changes that the node does not know to be committed.
	UndecidedTag uint32 = 0x63_6863

	// DamagedTag is empty. If a DescribeLogDirs request has it, it is set on the response and on each partition
	// whose replica is known to be corrupt.
	DamagedTag uint32 = 0x63_6864

	// HealthTag is empty in DescribeCluster, and has a Health in the answer.
	HealthTag uint32 = 0x63_6868

	// SchemaFloorTag has metadata.Image.SchemaFloor in the answer to a LinkQuery.
	SchemaFloorTag uint32 = 0x63_6866

	// LinksTag has a LinkQuery in DescribeCluster, and a list of LinkStatus in the answer. It has a
	// LinkCommand in IncrementalAlterConfigs, and a LinkResult in the answer.
	LinksTag uint32 = 0x63_686b

	// ListenerGapsTag is empty in DescribeCluster, and has a list of metadata.ListenerGap in the answer.
	ListenerGapsTag uint32 = 0x63_686c

	// SuperOnlyTag is empty in a resource of IncrementalAlterConfigs, or in AlterUserSCRAMCredentials.
	// In each refused result it has a bool: whether only a super user may make the change, so that
	// no ACL helps.
	SuperOnlyTag uint32 = 0x63_6870

	// QueueLimitTag is in those partitions of an answer to DescribeShareGroupOffsets in which a limit blocks
	// delivery to the group. It has the name of the limit (share.Limit) as plain text.
	QueueLimitTag uint32 = 0x63_6871

	// JobsTag is in those partitions of an answer to DescribeShareGroupOffsets that have something to say
	// in Jobs. In a group of the request it is empty, and asks for Jobs.Finished.
	JobsTag uint32 = 0x63_686a

	// TroublesTag is empty in DescribeLogDirs, and has a list of Trouble in the answer.
	TroublesTag uint32 = 0x63_6874

	// UncleanTag asks ElectLeaders for the recovery of partitions without a leader. It has one byte,
	// UncleanPlan or UncleanExecute, and an UncleanAnswer in the answer.
	UncleanTag uint32 = 0x63_6875

	// PasswordTag has a PasswordQuery in DescribeUserSCRAMCredentials for one user, and a list of
	// PasswordStatus in the answer.
	PasswordTag uint32 = 0x63_6876

	// ClaimsTag is empty in DescribeQuorum, and has a list of Claim in the answer.
	ClaimsTag uint32 = 0x63_6877

	// AbandonTag is empty. With it, UnregisterBroker keeps the node, and only gives up its old data
	// directory for the one that has a Claim.
	AbandonTag uint32 = 0x63_6878

	// DeadLetterTag has a DeadLetterQuery in DescribeCluster, and a DeadLetterStatus in the response.
	DeadLetterTag uint32 = 0x63_687a
)
