package rpc

// The methods of all calls between nodes. A number never changes its meaning, and one that is no
// longer used is not given again.

// The methods for cluster metadata, membership and node state.
const (
	// MethodController carries a request to the controller of another node, as a protocol buffer.
	MethodController uint16 = 0x0301
	// MethodReport has no request. The answer is the node's gossip.Report.
	MethodReport uint16 = 0x0302
	// MethodTime has no request. The answer is the node's time (timesync.Monitor.Report).
	MethodTime uint16 = 0x0303
	// MethodMembers asks the leader of a Raft group for its members (reconcile.Reconciler.HandleMembers).
	MethodMembers uint16 = 0x0304
	// MethodWithout asks whether the Raft groups that a node leads can do without another node's data
	// directory, in JSON (reconcile.Reconciler.HandleWithout).
	MethodWithout uint16 = 0x0340
	// MethodCertificates exchanges the expiry times of two nodes' certificates, in JSON (package expiry).
	MethodCertificates uint16 = 0x0350
)

// The methods of the broker. Package proxy encodes their messages.
const (
	// MethodProduce is one batch on the ordered forward stream.
	MethodProduce uint16 = 0x0b00
	// MethodRequest is a whole Kafka request on behalf of a client.
	MethodRequest uint16 = 0x0b01
	// MethodRequestAs is MethodRequest with the client's id and address before it. Consumer groups
	// tell their members apart by these.
	MethodRequestAs uint16 = 0x0b02
	// MethodRequestFor is MethodRequestAs with the client's principal as well. A consumer group's
	// answer to a member depends on the member's permissions. The method is sent only while ACLs
	// are enforced, and then all nodes know it.
	MethodRequestFor uint16 = 0x0b04
	// MethodReadable asks a node which of its replicas can serve consumers.
	MethodReadable uint16 = 0x0b03
	// MethodJoin asks the coordinator of a transactional id about a producer's transaction, and
	// MethodEnd has partitions end transactions. They are sent only once there are transactions,
	// and then all nodes know them.
	MethodJoin uint16 = 0x0b05
	MethodEnd  uint16 = 0x0b06
	// MethodConsole is a whole Kafka request of a user of the console. The node that answers checks
	// the user's permissions.
	MethodConsole uint16 = 0x0b07
	// MethodShares asks partitions about their state of a share group.
	MethodShares uint16 = 0x0b08
	// MethodRequestGroups and MethodConsoleGroups are MethodRequestFor and MethodConsole with the groups of the client's
	// token as well.
	MethodRequestGroups uint16 = 0x0b09
	MethodConsoleGroups uint16 = 0x0b0a
	// MethodLeaderEnds asks a node for the high watermarks of partitions that it leads.
	MethodLeaderEnds uint16 = 0x0b0b
)

// The methods of the services. Their messages are JSON unless a comment says otherwise.
const (
	// MethodRegistry carries a registry.Request to the leader of the schemas' topic.
	MethodRegistry uint16 = 0x0c00
	// MethodRecovery has a node do one task of a recovery with some Raft groups.
	MethodRecovery uint16 = 0x0d00
	// MethodSurvivingMetadata has no request. The answer is the node's metadata and the position of
	// their log, in a binary encoding of package recovery.
	MethodSurvivingMetadata uint16 = 0x0d01
	// MethodHistory carries a history.Query, for the charts of the console.
	MethodHistory uint16 = 0x0e40
	// MethodDiagnostics carries an adminapi.DiagnosticsQuery. The answer is the content of the file.
	MethodDiagnostics uint16 = 0x0e41
	// MethodRefreshLogin carries a sealed session of the console, whose tokens the receiver refreshes.
	MethodRefreshLogin uint16 = 0x0e42
	// MethodNextRecords asks the leader of partitions whether records wait at offsets that groups have committed.
	MethodNextRecords uint16 = 0x0e50
	// MethodErase asks a node how far its replicas have come with an erasure (package erasure).
	MethodErase uint16 = 0x1150
	// MethodTier carries a tier.Request.
	MethodTier uint16 = 0x1200
	// MethodBackup carries a backup.Request.
	MethodBackup uint16 = 0x1201
	// MethodMoment carries a tier.Request with a Step of a point-in-time backup.
	MethodMoment uint16 = 0x1202
	// MethodLink carries a link.Request.
	MethodLink uint16 = 0x1300
	// MethodAnnounce asks a follower to download records for remote replication.
	MethodAnnounce uint16 = 0x1400
)
