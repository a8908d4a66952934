package gateway

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/twmb/franz-go/pkg/kerr"
)

// refusal is the answer to a request that has failed, in the form of Confluent's REST API.
type refusal struct {
	status int
	// Code is the status, or Confluent's code where that API has a finer one.
	Code    int    `json:"error_code"`
	Message string `json:"message"`
}

// Confluent's codes, which begin with their statuses.
const (
	codeForbidden   = 40301
	codeNoTopic     = 40401
	codeNoPartition = 40402
	codeNoSchema    = 40403

	codeNoKeySchema   = 42201
	codeNoValueSchema = 42202
	codeMismatch      = 42203
	codeBadSchema     = 42205
)

// Error implements error.
func (r *refusal) Error() string { return r.Message }

// Refuse returns the error for a status, or for one of Confluent's codes.
func Refuse(code int, format string, args ...any) error {
	status := code
	if code > 999 {
		status = code / 100
	}
	return &refusal{status: status, Code: code, Message: fmt.Sprintf(format, args...)}
}

func malformed(format string, args ...any) error {
	return Refuse(http.StatusBadRequest, format, args...)
}

// refusalOf returns the answer for an error, nil for nil.
func refusalOf(err error) *refusal {
	if r, ok := errors.AsType[*refusal](err); ok || err == nil {
		return r
	}
	return refusalOf(Refuse(http.StatusInternalServerError, "%v", err))
}

func statusOf(err error) int {
	if err == nil {
		return http.StatusOK
	}
	return refusalOf(err).status
}

// retriable reports whether a request with this status has changed nothing, and may succeed later.
func retriable(status int) bool {
	return status == http.StatusServiceUnavailable || status == http.StatusTooManyRequests
}

// fromKafka translates the error of a request that is safe to repeat. It returns nil for code 0. message
// may be nil.
func fromKafka(code int16, message *string) error {
	if code == 0 {
		return nil
	}
	k := kerr.TypedErrorForCode(code)
	text := k.Description
	if message != nil && *message != "" {
		text = *message
	}
	switch k {
	case kerr.TopicAuthorizationFailed:
		return Refuse(codeForbidden, "not authorized for this operation on the topic (chronik acl list shows the ACLs)")
	case kerr.GroupAuthorizationFailed:
		return Refuse(codeForbidden, "not authorized to read the group (chronik acl list shows the ACLs)")
	case kerr.PolicyViolation:
		return Refuse(http.StatusForbidden, "%s", text)
	case kerr.InvalidTopicException:
		return malformed("the topic is internal, or its name is not made of up to 249 letters, digits, '.', '_' and '-'")
	case kerr.InvalidRequest, kerr.InvalidGroupID, kerr.GroupIDNotFound:
		return malformed("%s", text)
	case kerr.MessageTooLarge:
		return Refuse(http.StatusRequestEntityTooLarge, "%s", text)
	case kerr.InvalidRecord, kerr.InvalidTimestamp:
		return Refuse(http.StatusUnprocessableEntity, "%s", text)
	}
	return Refuse(http.StatusServiceUnavailable, "%s", text)
}

// fromChange is fromKafka for a request that changes something, and may have done so despite its error.
func fromChange(code int16, message *string) error {
	err := fromKafka(code, message)
	if code == kerr.RequestTimedOut.Code || code == kerr.UnknownServerError.Code || code == kerr.NetworkException.Code {
		return Refuse(http.StatusGatewayTimeout, "%v", err)
	}
	return err
}
