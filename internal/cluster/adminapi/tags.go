// Package adminapi defines Chronik's admin extensions to the Kafka protocol. The messages travel in tagged fields of
// Kafka's APIs (KIP-482). A receiver skips unknown fields, so every caller must handle a response that lacks its
// field.
//
// docs/internals/admin-protocol.md gives the permissions for each tag, and says how to add one.
//
// Terms:
//   - The bucket is the cluster's object storage, which holds tiered segments and backups.
//   - A link replicates topics from another cluster, its source, into read-only topics called mirrors. Promotion
//     makes a mirror writable, and adoption turns an existing topic into a mirror.
//   - A job is a record that a share group consumes.
//   - A recovery restarts a partition that has lost its majority, from a surviving replica or from the bucket.
//   - A data directory is retired when the cluster gives it up, and rejects it from then on.
package adminapi

// The tags of the admin protocol. Each is "ch" and one more letter in ASCII, far above the numbers that Kafka
// assigns. A number never changes its meaning. Messages are JSON unless a comment names another form.
const (
	// ClientsTag has a ClientQuery in DescribeCluster, and a ClientList in the response. In the response to a Fetch or
	// ShareFetch that another node has forwarded, it has the number of bytes that were read from disk.
	ClientsTag uint32 = 0x63_6860

	// AllPartitionsTag is empty. With it, ListPartitionReassignments lists every partition that the
	// request names, also those that are not moving.
	AllPartitionsTag uint32 = 0x63_6861

	// BucketTag is empty or carries a BucketQuery in a DescribeCluster request, whose response carries a
	// BucketStatus. In an IncrementalAlterConfigs request it carries a BucketCommand, and in the response a
	// BucketResult.
	BucketTag uint32 = 0x63_6862

	// UndecidedTag is empty in a DescribeQuorum request. In an error response it carries a list of strings, which
	// describe the metadata changes in the node's log that the node does not know to be committed.
	UndecidedTag uint32 = 0x63_6863

	// DamagedTag is always empty. If a DescribeLogDirs request has the tag, the node sets it on each partition
	// whose replica is known to be corrupt. It also sets it on the response, for the commands of release 0.8.0.
	DamagedTag uint32 = 0x63_6864

	// DeletionsTag has a DeletionQuery in DescribeCluster, and a DeletionResult for each of its topics in the response.
	DeletionsTag uint32 = 0x63_6844

	// DiagnosticsTag has a DiagnosticsQuery in DescribeCluster, and a Diagnostics in the response.
	DiagnosticsTag uint32 = 0x63_6867

	// ErasureTag has an ErasureQuery in DescribeCluster, and an ErasureStatus in the response.
	ErasureTag uint32 = 0x63_6845

	// HealthTag is empty in DescribeCluster, and has a Health in the response.
	HealthTag uint32 = 0x63_6868

	// CallerTag is empty or has a CallerQuery in DescribeCluster, and has a Caller in the response.
	CallerTag uint32 = 0x63_6869

	// SchemaFloorTag has metadata.Image.SchemaFloor in the response to a LinkQuery.
	SchemaFloorTag uint32 = 0x63_6866

	// LinksTag carries a LinkQuery in a DescribeCluster request, and a list of LinkStatus in the response. In an
	// IncrementalAlterConfigs request it carries a LinkCommand, and in the response a LinkResult.
	LinksTag uint32 = 0x63_686b

	// ListenerGapsTag is empty in DescribeCluster, and has a list of metadata.ListenerGap in the response.
	ListenerGapsTag uint32 = 0x63_686c

	// PlacementTag is empty in DescribeLogDirs, and has a Placement in the response of the metadata leader.
	PlacementTag uint32 = 0x63_6850

	// SuperOnlyTag is empty in a resource of IncrementalAlterConfigs, or in AlterUserSCRAMCredentials.
	// In each refused result it has a bool: whether only a super user may make the change, so that
	// no ACL helps.
	SuperOnlyTag uint32 = 0x63_6870

	// QueueLimitTag is set on a partition of a DescribeShareGroupOffsets response if a limit blocks delivery to the
	// group there. It carries the name of the limit (share.Limit) as plain text.
	QueueLimitTag uint32 = 0x63_6871

	// JobsTag carries a Jobs on each partition of a DescribeShareGroupOffsets response that has something to report.
	// A client sets the empty tag on a group of the request to ask for Jobs.Finished too.
	JobsTag uint32 = 0x63_686a

	// ContainmentTag is empty in DescribeLogDirs, and has a Containment in the response.
	ContainmentTag uint32 = 0x63_6830

	// RebalancesTag is empty in DescribeGroups. Each group of the response then has a list of Rebalance, newest first,
	// even if it has an error because it is not a classic group.
	RebalancesTag uint32 = 0x63_6831

	// IdleTag is empty in ListGroups. Each group of the response then has the number of milliseconds for which it has had
	// neither members nor commits, or -1 if it is in use.
	IdleTag uint32 = 0x63_6832

	// NotesTag is empty in DescribeLogDirs, and has a list of Note in the response. It carries all new facts of the status.
	NotesTag uint32 = 0x63_6833

	// TimeLagsTag is empty in a group of OffsetFetch. Each topic of that group then has a TimeLags in the response.
	TimeLagsTag uint32 = 0x63_6834

	// SkipTag has a Skip in OffsetCommit, and a SkipResult in the response.
	SkipTag uint32 = 0x63_6835

	// PoliciesTag carries a PolicyQuery in a DescribeCluster request, and a list of policy.Report in the response. In an
	// IncrementalAlterConfigs request it carries a PolicyCommand, and in the response a PolicyResult.
	PoliciesTag uint32 = 0x63_6854

	// RevocationsTag is empty in a DescribeCluster request, whose response carries Revocations. In an IncrementalAlterConfigs
	// request it carries a RevocationCommand, and in the response a RevocationResult.
	RevocationsTag uint32 = 0x63_6858

	// TroublesTag is empty in DescribeLogDirs, and has a list of Trouble in the response.
	TroublesTag uint32 = 0x63_6874

	// SigningKeysTag is empty in DescribeLogDirs, which each node answers itself. It has a list of SigningKeys in the response.
	SigningKeysTag uint32 = 0x63_684b

	// UncleanTag asks ElectLeaders for the recovery of partitions without a leader. In the request it carries one
	// byte, UncleanPlan or UncleanExecute, and in the response an UncleanAnswer.
	UncleanTag uint32 = 0x63_6875

	// PasswordTag has a PasswordQuery in DescribeUserSCRAMCredentials for one user, and a list of PasswordStatus in
	// the response.
	PasswordTag uint32 = 0x63_6876

	// PasswordChangeTag has a PasswordCommand in IncrementalAlterConfigs, and a PasswordResult in the response. It is
	// empty in DescribeUserSCRAMCredentials, whose response then has a Rotation on each user with two passwords.
	PasswordChangeTag uint32 = 0x63_6856

	// ConnectionsTag has a ConnectionQuery in IncrementalAlterConfigs, and a ConnectionList in the response. The
	// selected connections are closed unless the request has ValidateOnly.
	ConnectionsTag uint32 = 0x63_684f

	// ClaimsTag is empty in DescribeQuorum, and has a list of Claim in the response.
	ClaimsTag uint32 = 0x63_6877

	// AbandonTag is empty. With this tag, UnregisterBroker keeps the node registered, and only retires its old data
	// directory in favor of the new directory with which the node is waiting (see Claim).
	AbandonTag uint32 = 0x63_6878

	// RelayTag has a Relay in ApiVersions, and a RelayResult in the response of a single endpoint.
	RelayTag uint32 = 0x63_6879

	// DeadLetterTag has a DeadLetterQuery in DescribeCluster, and a DeadLetterStatus in the response.
	DeadLetterTag uint32 = 0x63_687a
)
