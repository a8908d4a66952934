package adminapi

// DeadLetterQuery asks about the dead-letter topics of share groups.
type DeadLetterQuery struct {
	// Jobs has the topics of the groups' jobs, by group. It asks for DeadLetterStatus.Refused.
	Jobs map[string][]string `json:"jobs,omitempty"`
	// Unchecked asks for DeadLetterStatus.Unchecked.
	Unchecked bool `json:"unchecked,omitempty"`
}

// DeadLetterStatus is the response to a DeadLetterQuery, limited to what the client is authorized to see.
type DeadLetterStatus struct {
	// Refused says why dead letters can't be written, by group and by the topic of the jobs.
	Refused map[string]map[string]string `json:"refused,omitempty"`
	// Unchecked has the dead-letter topic of each group without a metadata.Director. Writes to these topics bypass
	// ACLs.
	Unchecked map[string]string `json:"unchecked,omitempty"`
}
