package adminapi

// UncleanPlan and UncleanExecute are the values of the one byte that UncleanTag has in a request.
const (
	UncleanPlan    byte = 0
	UncleanExecute byte = 1
)

// UncleanWithoutBucket is added to either value to abandon the records that exist only in object storage. A
// node of 0.4.0 answers both combinations with its plan.
const UncleanWithoutBucket byte = 2

// UncleanOrder is the meaning of that byte.
type UncleanOrder struct{ Execute, WithoutBucket bool }

// ParseUncleanOrder reads the byte. An unknown value asks for the plan.
func ParseUncleanOrder(b byte) UncleanOrder {
	return UncleanOrder{Execute: b&^UncleanWithoutBucket == UncleanExecute, WithoutBucket: b&UncleanWithoutBucket != 0}
}

// Byte is the reverse of ParseUncleanOrder.
func (o UncleanOrder) Byte() byte {
	b := UncleanPlan
	if o.Execute {
		b = UncleanExecute
	}
	if o.WithoutBucket {
		b |= UncleanWithoutBucket
	}
	return b
}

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
	// FromBucket says that the bucket has more records than any survivor, and that End counts those.
	FromBucket bool `json:"from_bucket,omitempty"`
	// BucketError says why the plan could not compare the survivors with the bucket.
	BucketError string `json:"bucket_error,omitempty"`
}
