package adminapi

// DeadLetterQuery asks about the dead-letter topics of share groups.
type DeadLetterQuery struct {
	// Jobs maps each group to the topics that it consumes. Setting it requests DeadLetterStatus.Refused.
	Jobs map[string][]string `json:"jobs,omitempty"`
	// Unchecked asks for DeadLetterStatus.Unchecked.
	Unchecked bool `json:"unchecked,omitempty"`
}

// DeadLetterStatus is the response to a DeadLetterQuery, limited to what the client is authorized to see.
type DeadLetterStatus struct {
	// Refused says why dead letters can't be written, by group and by the topic of the jobs.
	Refused map[string]map[string]string `json:"refused,omitempty"`
	// Unchecked maps a group to its dead-letter topic if the cluster has no record of who configured that topic
	// (metadata.Director). Dead-letter writes to these topics bypass ACLs.
	Unchecked map[string]string `json:"unchecked,omitempty"`
}
