package adminapi

import "github.com/chronik-go/chronik/internal/cluster/policy"

// PolicyQuery asks for the topic policies. The response is a list of policy.Report, in order of prefix.
type PolicyQuery struct {
	// Topic, if set, narrows the response to the policies whose prefixes match this name, and their violations to those
	// of this topic and of the budgets.
	Topic string `json:"topic,omitempty"`
	// Stored asks only for the policies, without their usage and violations.
	Stored bool `json:"stored,omitempty"`
}

// PolicyCommand creates, replaces or deletes the policy of one prefix.
type PolicyCommand struct {
	Policy policy.Policy `json:"policy"`
	// Delete removes the policy of Policy.Prefix.
	Delete bool `json:"delete,omitempty"`
}

// PolicyResult is the response to a PolicyCommand.
type PolicyResult struct {
	// Code is Kafka's error code, and Error its message. Both are zero values after a success.
	Code  int16  `json:"code,omitempty"`
	Error string `json:"error,omitempty"`
	// Warnings say why an accepted policy rejects the topics that are created without options. A dry run has them too.
	Warnings []string `json:"warnings,omitempty"`
}
