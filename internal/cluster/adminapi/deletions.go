package adminapi

// MaxDeletions is the most topics in a DeletionQuery.
const MaxDeletions = 500

// DeletionQuery asks whether the client could delete topics. It changes nothing.
type DeletionQuery struct {
	Topics []string `json:"topics"`
	// Records asks about DeleteRecords instead of DeleteTopics.
	Records bool `json:"records,omitempty"`
}

// DeletionResult is the error that a deletion would get. Code is 0 if there is none.
type DeletionResult struct {
	Code  int16   `json:"code,omitempty"`
	Error *string `json:"error,omitempty"`
}
