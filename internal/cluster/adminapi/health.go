package adminapi

// The client ids of Chronik's own tools. A network-partitioned node answers them with its own view, which they
// need to explain a lost majority. It redirects other clients to the other nodes.
const (
	CommandLineClient = "chronik"
	ConsoleClient     = "chronik-console"
)

// Health is one node's assessment of the nodes in its cluster.
type Health struct {
	Node     int32         `json:"node"` // the responding node
	Degraded []Degradation `json:"sick,omitempty"`
	// UnknownRacks lists some of the racks that appear in leader.racks or its default, but contain no node.
	UnknownRacks []string `json:"unknown_racks,omitempty"`
	Racks        *Racks   `json:"racks,omitempty"`
	// Clocks has the responding node and the peers that it reaches.
	Clocks []Clock `json:"clocks,omitempty"`
	// Expired has the expired certificates of all nodes, in order of node.
	Expired []ExpiredCertificate `json:"expired_certificates,omitempty"`
	// Unusable lists the nodes that are avoided for such a certificate on the client's own listener.
	Unusable []int32 `json:"unusable,omitempty"`
}

// Clock describes the clock of a node's machine.
type Clock struct {
	Node int32 `json:"node"`
	// SkewMillis is how far the clock is ahead of the cluster's time if Confirmed is set, and
	// otherwise of the responding node's clock.
	SkewMillis int64 `json:"skew_ms"`
	Confirmed  bool  `json:"confirmed"`
	// Wrong says that the skew is beyond the supported limit.
	Wrong bool `json:"wrong"`
	// PostponedMillis is how much longer the node postpones deletion by age after a clock jump.
	PostponedMillis int64 `json:"postponed_ms"`
}

// Degradation says why a node is degraded. Such a node leads only the partitions that no other node can.
type Degradation struct {
	Node int32 `json:"node"`
	// Cause is processor, disk, network or link. Clients display an unknown value unchanged.
	Cause string `json:"cause"`
	// DelayMillis is the node's latency for that cause. OthersMillis is the highest latency within a majority that
	// excludes the node.
	DelayMillis  int64 `json:"delay_ms"`
	OthersMillis int64 `json:"others_ms"`
	// Peer is the other end of a broken link, and nil with any other cause.
	Peer *int32 `json:"peer,omitempty"`
	// ProbationMillis is how much longer the node must stay healthy. It is 0 while the fault lasts.
	ProbationMillis int64 `json:"probation_ms"`
}
