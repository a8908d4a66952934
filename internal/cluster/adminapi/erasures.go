package adminapi

// The default names by which a standby cluster and a table's writer read a topic.
const (
	LinkClient       = "chronik-link"
	TableGroupPrefix = "table-"
)

// ErasureQuery asks how far the replicas of a compacted topic have removed from their files what some tombstones have
// deleted. It never has a key. Any node accepts it, and asks the replicas.
type ErasureQuery struct {
	Topic string `json:"topic"`
	// TopicID is in Kafka's notation.
	TopicID string `json:"topic_id"`
	// Tombstones has an offset or NoTombstone for each partition. Without any the query only returns the Cleanup.
	Tombstones map[int32]int64 `json:"tombstones,omitempty"`
	// LogStarts has the leaders' log start offsets for the partitions with NoTombstone. A replica must reach them first.
	LogStarts map[int32]int64 `json:"log_starts,omitempty"`
	// AgeMs says how long ago the caller has searched the topic.
	AgeMs int64 `json:"age_ms"`
	// Begin has the replicas compact beyond these offsets now, if they don't already. Only this deletes records.
	Begin bool `json:"begin,omitempty"`
}

// NoTombstone asks about all records that a partition had deleted when the caller searched it.
const NoTombstone = -1

// ErasureStatus is the response to an ErasureQuery.
type ErasureStatus struct {
	Code    int16   `json:"code,omitempty"`
	Error   *string `json:"error,omitempty"`
	Cleanup Cleanup `json:"cleanup"`
	// Pending has the replicas that may still have the records.
	Pending []PendingErasure `json:"pending,omitempty"`
}

// Cleanup says when a topic loses records. A negative retention is unlimited.
type Cleanup struct {
	Compacted bool `json:"compacted"`
	Mirror    bool `json:"mirror,omitempty"`
	Tiered    bool `json:"tiered,omitempty"`

	RetentionMs        int64 `json:"retention_ms"`
	RetentionBytes     int64 `json:"retention_bytes"`
	SegmentMs          int64 `json:"segment_ms"`
	DeleteRetentionMs  int64 `json:"delete_retention_ms"`
	MinCompactionLagMs int64 `json:"min_compaction_lag_ms"`
}

// PendingErasure is the replicas of one node that wait for the same reason.
type PendingErasure struct {
	Node       int32        `json:"node"`
	Partitions []int32      `json:"partitions"`
	Stage      ErasureStage `json:"stage"`
	Reason     string       `json:"reason"`
}

// ErasureStage says what a caller should do about a PendingErasure.
type ErasureStage string

// The stages.
const (
	ErasureBehind    ErasureStage = "behind"    // The replica lacks the tombstone, and can't begin yet.
	ErasureNotBegun  ErasureStage = "not-begun" // It needs a query with Begin, also after a restart.
	ErasureRunning   ErasureStage = "running"   // It will be done soon.
	ErasureHeld      ErasureStage = "held"      // It waits for something else, such as a transaction.
	ErasureBlocked   ErasureStage = "blocked"   // Waiting a few minutes will not help.
	ErasureUnreached ErasureStage = "unreached" // Its node does not respond.
)
