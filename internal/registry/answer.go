package registry

import (
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// The API's error codes. Their first three digits are the HTTP status.
const (
	badRequest, noRoute, badMethod = 400, 404, 405

	forbidden         = 40301
	noSubject         = 40401
	noVersion         = 40402
	noSchema          = 40403
	subjectDeleted    = 40404
	subjectNotDeleted = 40405
	versionDeleted    = 40406
	versionNotDeleted = 40407
	noConfig          = 40408
	noMode            = 40409
	incompatible      = 40901
	badSchema         = 42201
	badVersion        = 42202
	badConfig         = 42203
	badMode           = 42204
	notPermitted      = 42205
	referenced        = 42206
	badSubject        = 42208
	tooLarge          = 42209
	badStore          = 50001
	timedOut          = 50002
)

// Refusal is an error as the API tells it.
type Refusal struct {
	Code    int    `json:"error_code"`
	Message string `json:"message"`
}

// Error implements error.
func (r *Refusal) Error() string { return r.Message }

// Answer returns the HTTP status and the body.
func (r *Refusal) Answer() (status int, body []byte) {
	if status = r.Code; status >= 1000 {
		status /= 100
	}
	return status, catalog.Marshal(r)
}

// ErrTooLarge refuses a schema, or a body of more than MaxBody bytes.
var ErrTooLarge = &Refusal{tooLarge, "a schema may have at most 1 MiB, and a request 3 MiB: move types into schemas of their own, and name those as references"}

func refuse(code int, format string, args ...any) error {
	return &Refusal{code, fmt.Sprintf(format, args...)}
}

// Unusable returns an error of Config.Claim that waiting does not cure.
func Unusable(format string, args ...any) error { return refuse(badStore, format, args...) }

func refusalOf(err error) *Refusal {
	r := &Refusal{badStore, err.Error()}
	errors.As(err, &r)
	return r
}

// answer is what the leader tells the node that a client has asked.
type answer struct {
	Refusal *Refusal `json:",omitempty"`
	// Again is the reason why there is no answer. Uncertain says that records may be written.
	Again     string `json:",omitempty"`
	Uncertain bool   `json:",omitempty"`
	// Subjects, if any, are those of which the client must be allowed to read one.
	Subjects []string `json:",omitempty"`
	// Body is empty for a list, which has Items.
	Body  []byte `json:",omitempty"`
	Items []item `json:",omitempty"`
}

// item is an element of a list, for clients that may read its subject. Equal neighbours are shown
// once.
type item struct {
	Subject string
	JSON    json.RawMessage
	value   any // becomes JSON outside the lock
}

// maxList bounds a list in bytes, so that it fits into a call between nodes.
const maxList = 32 << 20

// answerOf returns the answer for the result of a route.
func answerOf(result any) *answer {
	switch result := result.(type) {
	case *answer:
		return result
	case []item:
		size := 0
		for i := range result {
			result[i].JSON = catalog.Marshal(result[i].value)
			if size += len(result[i].Subject) + len(result[i].JSON); size > maxList {
				return failed(refuse(notPermitted, "the list has more than %d MiB: narrow it with subjectPrefix", maxList>>20), false)
			}
		}
		return &answer{Items: result}
	}
	return &answer{Body: catalog.Marshal(result)}
}

func failed(err error, uncertain bool) *answer {
	if r, ok := errors.AsType[*Refusal](err); ok {
		return &answer{Refusal: r}
	}
	return &answer{Again: err.Error(), Uncertain: uncertain}
}

// cacheAge is how long a node may still find a schema that was deleted for good.
const cacheAge, cacheBytes = time.Minute, 16 << 20

// cache has schemas that were found by their ids. It is emptied when it is old or full.
type cache struct {
	mu      sync.Mutex
	answers map[cacheKey]*answer
	since   time.Time
	bytes   int
}

type cacheKey struct {
	topic       uuid.UUID
	path, query string
}

func (c *cache) get(key cacheKey, now time.Time) *answer {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.since) >= cacheAge {
		c.answers = nil
	}
	return c.answers[key]
}

func (c *cache) put(key cacheKey, a *answer, now time.Time) {
	size := 256 + len(key.path) + len(key.query) + len(a.Body)
	for _, s := range a.Subjects {
		size += 16 + len(s)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bytes += size; c.answers == nil || c.bytes > cacheBytes {
		c.answers, c.since, c.bytes = map[cacheKey]*answer{}, now, size
	}
	c.answers[key] = a
}
