package adminapi

// LettersQuery asks about the dead letters of share groups.
type LettersQuery struct {
	// Jobs has the topics of the groups' jobs, by group. It asks for LettersStatus.Refused.
	Jobs map[string][]string `json:"jobs,omitempty"`
	// Unchecked asks for LettersStatus.Unchecked.
	Unchecked bool `json:"unchecked,omitempty"`
}

// LettersStatus answers a LettersQuery, as far as the client may see it.
type LettersStatus struct {
	// Refused says why dead letters can't be written, by group and by the topic of the jobs.
	Refused map[string]map[string]string `json:"refused,omitempty"`
	// Unchecked has the topic for dead letters of each group that has no metadata.Director.
	// No ACL applies to these letters.
	Unchecked map[string]string `json:"unchecked,omitempty"`
}
