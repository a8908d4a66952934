package adminapi

// Placement has the inputs of the balancer that Kafka's protocol does not show. With them, a client's preview
// matches what the controller does.
type Placement struct {
	Nodes map[int32]NodeCapacity `json:"nodes"`
	// Topics lacks the topics for which there is nothing to report.
	Topics map[string]TopicPlacement `json:"topics,omitempty"`
	// RackWaitMillis and DiskWaitMillis are the waits of placement.State.
	RackWaitMillis int64 `json:"rack_wait_ms,omitempty"`
	DiskWaitMillis int64 `json:"disk_wait_ms,omitempty"`
	// ManualPauseMillis is how much longer balancing pauses after a manual reassignment.
	ManualPauseMillis int64 `json:"manual_pause_ms,omitempty"`
	// ThrottledRate is the throttle for all reassignments that is in force, in bytes per second. 0 stands for none.
	ThrottledRate int64 `json:"throttled_rate,omitempty"`
	// ThrottleEndsWithDrain says that ThrottledRate belongs to a drain.
	ThrottleEndsWithDrain bool `json:"throttle_ends_with_drain,omitempty"`
}

// NodeCapacity has the fields of placement.Node with the same names.
type NodeCapacity struct {
	ReplicaCapacity int   `json:"replica_capacity"`
	MostReplicas    int   `json:"most_replicas"`
	DiskReserve     int64 `json:"disk_reserve_bytes"`
	Absent          bool  `json:"absent,omitempty"`
	Degraded        bool  `json:"degraded,omitempty"`
	WaitMillis      int64 `json:"wait_ms,omitempty"`
	CountIsDue      bool  `json:"count_is_due,omitempty"`
	// Draining is config.Drain, which a node that is down can't report itself.
	Draining bool `json:"draining,omitempty"`
}

// TopicPlacement has the fields of placement.Partition with the same names.
type TopicPlacement struct {
	Pinned      bool     `json:"pinned,omitempty"`
	Assigned    bool     `json:"assigned,omitempty"`
	Internal    bool     `json:"internal,omitempty"`
	Shrinks     bool     `json:"shrinks,omitempty"`
	LeaderRacks []string `json:"leader_racks,omitempty"`
}
