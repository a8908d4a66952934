package registry

import (
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// These are the API's error codes. Their first three digits are the HTTP status.
const (
	badRequest = 400
	noRoute    = 404
	badMethod  = 405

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

// Refusal is an error in the form of the REST API. It is final: the request is not tried again.
type Refusal struct {
	Code    int    `json:"error_code"`
	Message string `json:"message"`
}

// Error implements error.
func (r *Refusal) Error() string { return r.Message }

// Answer returns the HTTP status and the body.
func (r *Refusal) Answer() (status int, body []byte) {
	status = r.Code
	if status >= 1000 {
		status /= 100
	}
	return status, catalog.Marshal(r)
}

// ErrTooLarge refuses a schema of more than schema.MaxText bytes, or a body of more than MaxBody.
var ErrTooLarge = &Refusal{
	Code: tooLarge,
	Message: "a schema may have at most 1 MiB, and a request 3 MiB: " +
		"move types into schemas of their own, and name those as references",
}

// errNoSchema reports a missing schema. Some clients look for the exact words of the errors about missing
// schemas, subjects and versions. Programs also match the opening words of the other messages that begin
// with a capital.
var errNoSchema = refuse(noSchema, "Schema not found")

func errNoSubject(subject string) error { return refuse(noSubject, "Subject '%s' not found.", subject) }

func errNoVersion(version int32) error { return refuse(noVersion, "Version %d not found.", version) }

func refuse(code int, format string, args ...any) error {
	return &Refusal{Code: code, Message: fmt.Sprintf(format, args...)}
}

// Unusable returns an error for Config.Claim that ends the request, because waiting would not help.
func Unusable(format string, args ...any) error { return refuse(badStore, format, args...) }

func isRefusal(err error) bool {
	_, ok := errors.AsType[*Refusal](err)
	return ok
}

// refusalOf returns the Refusal in err. Any other error is reported as a failure of the store.
func refusalOf(err error) *Refusal {
	if refusal, ok := errors.AsType[*Refusal](err); ok {
		return refusal
	}
	return &Refusal{Code: badStore, Message: err.Error()}
}
