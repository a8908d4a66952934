package adminapi

// TimeLags has a group's lag in time in the partitions of one topic. It leaves out the partitions in which nothing waits.
type TimeLags struct {
	Topic      string            `json:"topic"`
	Partitions map[int32]TimeLag `json:"partitions,omitempty"`
}

// TimeLag is a timelag.Lag in whole seconds.
type TimeLag struct {
	Seconds        int64 `json:"seconds"`
	AtLeast        bool  `json:"at_least,omitempty"`
	StalledSeconds int64 `json:"stalled_seconds,omitempty"`
}

// Skip turns the commit of one offset into a skip. The coordinator accepts it while the group has members, and removes
// the member that has the partition.
type Skip struct {
	// From must be the committed offset, or -1 if there is none. The new offset must be higher.
	From int64 `json:"from"`
}

// SkipResult names the members that a Skip has removed, even if it has failed afterwards.
type SkipResult struct {
	Removed []string `json:"removed,omitempty"`
}
