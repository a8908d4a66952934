package adminapi

// Trouble is a node's report of why its replicas of a topic are unhealthy.
type Trouble struct {
	Cause      Cause   `json:"cause"`
	Topic      string  `json:"topic"`
	Partitions []int32 `json:"partitions"`
	Detail     string  `json:"detail,omitempty"` // the first partition's error; with DeadLettersBlocked, of every partition
	User       int     `json:"user,omitempty"`   // with Forbidden: the OS user id of the node's process
}

// Cause is a kind of Trouble. Clients ignore causes that they do not know.
type Cause string

// With the first five causes a replica has no vote in its Raft group.
const (
	NoMemory  Cause = "memory"    // the node has opened as many replicas as it has memory for
	Forbidden Cause = "forbidden" // the node lacks permission to open the replica's files
	Unopened  Cause = "unopened"  // opening has failed for another reason
	Fenced    Cause = "fenced"    // the replica can't be trusted
	Refilled  Cause = "refilled"  // the replica has started empty, to replace a lost replica

	NeedsAllVotes      Cause = "caching"    // after a crash with write.caching, an election needs every replica's vote
	Recovering         Cause = "recovering" // the controller reports what the partition's recovery waits for
	Regrowing          Cause = "regrowing"  // after a recovery, the partition has yet to get its replicas back
	DeadLettersBlocked Cause = "letters"    // a share group lacks a usable dead-letter topic, or the permission to write to it
)
