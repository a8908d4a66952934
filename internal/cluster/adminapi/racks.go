package adminapi

// Racks says how well a cluster is prepared for the loss of a rack.
type Racks struct {
	// Losses has an entry for each rack, sorted by name.
	Losses []RackLoss `json:"losses"`
	// Voters are the nodes that should vote on the metadata, in ascending order. During a membership change they
	// differ from those of DescribeQuorum.
	Voters []int32 `json:"voters"`
	// Upgraded is always set. The commands of release 0.8.0 need it.
	Upgraded bool `json:"upgraded"`
	// Required says that the operator wants the cluster to survive the loss of a rack.
	Required bool `json:"required,omitempty"`
	// Unlabelled says what the nodes without a rack put at risk. It is nil if there are none, or unless Required is set.
	Unlabelled *RackLoss `json:"unlabelled,omitempty"`
}

// RackLoss says what would be left without a majority if one rack failed while all other nodes run.
type RackLoss struct {
	Rack string `json:"rack"`
	// Metadata is true if the metadata quorum would be lost.
	Metadata bool `json:"metadata"`
	// Partitions counts the lost partitions among those with three or more replicas.
	Partitions int `json:"partitions"`
	// Topics names a few of their topics that the user may describe, with internal topics first.
	Topics []string `json:"topics,omitempty"`
}
