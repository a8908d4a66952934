package adminapi

// Severity says whether a Note makes the cluster unhealthy.
type Severity string

// The severities. A reader treats one that it does not know as SeverityNote.
const (
	// SeverityNote leaves the exit code of chronik cluster status alone.
	SeverityNote Severity = "note"
	// SeverityFault says that clients fail, or get access that they should not have.
	SeverityFault Severity = "fault"
)

// Note is a fact that a node adds to the cluster's status. The node words it, so tools of any release can show it.
//
// Every user who may describe the cluster sees it. So it may name clients, users, groups and topics, which that
// permission reveals anyway, but no transactional ids, configs or records. Names must be quoted with %q.
type Note struct {
	Severity Severity `json:"severity"`
	// Text is a clause in lower case without a full stop. Tools put the node's id before it.
	Text string `json:"text"`
	// Advice says what to do, in whole sentences. It may be empty.
	Advice string `json:"advice,omitempty"`
}
