package extent

// Times has the timestamps of the batches in an entry's data, by which an extent ends where a segment would roll. They
// are in ms since the epoch, and negative for a batch that has none.
type Times struct {
	First, Oldest, Newest int64
	// Valid is false if the data are not whole batches. The timestamps mean nothing then.
	Valid bool
}
