package adminapi

// UncleanPlan and UncleanExecute are the values of the one byte that UncleanTag has in a request.
const (
	UncleanPlan    byte = 0
	UncleanExecute byte = 1
)

// UncleanAnswer answers UncleanTag.
type UncleanAnswer struct {
	Partitions []UncleanElection `json:"partitions"`
	// Error says why the request has failed, or what the recoveries wait for.
	Error string `json:"error,omitempty"`
}

// UncleanElection is the plan or the result for one partition.
type UncleanElection struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Node has the log with which the partition continues. Empty says that none has survived.
	Node  int32 `json:"node"`
	Empty bool  `json:"empty"`
	// Lost are the nodes whose replicas can't be reached or used.
	Lost []int32 `json:"lost"`
	// End and Torn are as in metadata.Recovery. Until Done, End counts only the applied records.
	End  int64 `json:"end"`
	Torn int32 `json:"torn"`
	Done bool  `json:"done"`
	// Skipped says that the partition stays as it is: it is Empty, and its topic was not named.
	Skipped bool `json:"skipped"`
}
