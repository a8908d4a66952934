package adminapi

// Claim describes a node that has started with a new data directory, and waits because the cluster can't retire its
// old one. Claims are not stored in the cluster metadata.
type Claim struct {
	Node int32 `json:"node"`
	// Why says what keeps the cluster from retiring the old directory.
	Why string `json:"why"`
	// Needed counts the partitions that have not confirmed a majority without the old directory. It is 0 if the
	// node waits for another reason, which abandoning the directory would not resolve.
	Needed int `json:"needed"`
}
