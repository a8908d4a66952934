package adminapi

// UncleanPlan and UncleanExecute are the values of the one byte that UncleanTag has in a request. The first requests
// a dry run, and the second the recovery itself.
const (
	UncleanPlan    byte = 0
	UncleanExecute byte = 1
)

// UncleanWithoutBucket is added to either value to abandon the records that exist only in object storage.
const UncleanWithoutBucket byte = 2

// UncleanOrder is the decoded form of the request byte of UncleanTag.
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
	// Node has the log with which the partition continues. Empty says that no replica has survived.
	Node  int32 `json:"node"`
	Empty bool  `json:"empty"`
	// Lost are the nodes whose replicas can't be reached or used.
	Lost []int32 `json:"lost"`
	// End is the offset at which the surviving log ends. Until Done is set, End counts only the applied records. Torn
	// counts the open transactions that the recovery aborted because their outcome was unknown.
	End  int64 `json:"end"`
	Torn int32 `json:"torn"`
	Done bool  `json:"done"`
	// Skipped says that the partition is not recovered, because no replica has survived and the request did not name
	// its topic.
	Skipped bool `json:"skipped"`
	// FromBucket says that the bucket has more records than any surviving replica, and that End counts the bucket's
	// records.
	FromBucket bool `json:"from_bucket,omitempty"`
	// BucketError says why the plan could not compare the survivors with the bucket.
	BucketError string `json:"bucket_error,omitempty"`
}
