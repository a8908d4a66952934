package registry

import (
	"encoding/json"
	"errors"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// answer is the leader's response to the node that received the client's request. Nodes of different releases exchange
// it, so its JSON may only get optional fields.
type answer struct {
	Refusal *Refusal `json:"Refusal,omitempty"`
	// RetryReason, if set, says why the leader could not answer.
	RetryReason string `json:"Again,omitempty"`
	// Busy says that the reason is the work of parsing, and not a missing leader.
	Busy bool `json:"Busy,omitempty"`
	// Uncertain says that the failed attempt may have written its records all the same.
	Uncertain bool `json:"Uncertain,omitempty"`
	// Unchanged says that the request has not changed the registry.
	Unchanged bool `json:"Unchanged,omitempty"`
	// Subjects, if not empty, restricts the response to clients that may read at least one of these subjects.
	Subjects []string `json:"Subjects,omitempty"`
	// Body is empty for a list, which has Items instead.
	Body  []byte `json:"Body,omitempty"`
	Items []item `json:"Items,omitempty"`
	// Paged says that Items are only the requested page. The leader pages only if the request has a Client.
	Paged bool `json:"Paged,omitempty"`
}

// item is an element of a list. Only clients that may read its subject see it, and equal neighbours
// are shown once.
type item struct {
	Subject string          `json:"Subject"`
	JSON    json.RawMessage `json:"JSON"`
	value   any             // is encoded into JSON after the lock has been released
}

// maxList bounds a list in bytes, so that it fits into a call between nodes.
const maxList = 32 << 20

// answerOf returns the answer for the result of a route's handler.
func answerOf(result any) *answer {
	switch result := result.(type) {
	case *answer:
		return result
	case []item:
		return listAnswer(result)
	}
	return &answer{Body: catalog.Marshal(result)}
}

// listAnswer encodes the items of a list. It refuses a list of more than maxList bytes.
func listAnswer(items []item) *answer {
	size := 0
	for i := range items {
		item := &items[i]
		item.JSON = catalog.Marshal(item.value)
		size += len(item.Subject) + len(item.JSON)
		if size > maxList {
			err := refuse(notPermitted, "the list has more than %d MiB: narrow it with subjectPrefix", maxList>>20)
			return failed(err, false)
		}
	}
	return &answer{Items: items}
}

// failed returns the answer for an error. uncertain says that records may have been written.
func failed(err error, uncertain bool) *answer {
	if isRefusal(err) {
		return &answer{Refusal: refusalOf(err)}
	}
	return &answer{RetryReason: err.Error(), Busy: errors.Is(err, errBusy), Uncertain: uncertain}
}

// decideRetry decides whether a request with the given HTTP method is sent again after an answer.
// An error ends the request. A deletion that may have been carried out is never repeated, because
// the second attempt could delete the next version.
func decideRetry(a *answer, method string) (retry bool, err error) {
	switch {
	case a.Refusal != nil:
		return false, a.Refusal
	case a.RetryReason == "":
		return false, nil
	case a.Uncertain && method == "DELETE":
		return false, refuse(timedOut,
			"the leader of %s has changed, and may have carried out the deletion: look before you repeat it",
			metadata.SchemasTopic)
	}
	return true, nil
}
