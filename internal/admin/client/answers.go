package client

import (
	"errors"
	"fmt"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// Refusal combines the error of a response with the message that came with it.
func Refusal(err error, message string) error {
	if err == nil || message == "" {
		return err
	}
	if code, ok := errors.AsType[*kerr.Error](err); ok {
		return refused{code, strings.TrimPrefix(message, code.Message+": ")} // Some messages begin with the name of their code.
	}
	return fmt.Errorf("%w: %s", err, message)
}

// refused is a Kafka protocol error that prints the broker's message instead of the generic description.
type refused struct {
	code    *kerr.Error
	message string
}

func (r refused) Error() string { return r.code.Message + ": " + r.message }

func (r refused) Unwrap() error { return r.code }

// ResponseError converts a response's error code and optional message to an error, as Refusal does. Code 0 yields nil.
func ResponseError(code int16, message *string) error {
	if message == nil {
		return kerr.ErrorForCode(code)
	}
	return Refusal(kerr.ErrorForCode(code), *message)
}

// SuperOnly is the error for a denied change that only a super user may make. No ACL can allow such a change.
type SuperOnly struct{ error }

// Unwrap returns the refusal.
func (s SuperOnly) Unwrap() error { return s.error }

// changeError is ResponseError for the result of a request with adminapi.SuperOnlyTag.
func changeError(code int16, message *string, tags *kmsg.Tags) error {
	refusal := ResponseError(code, message)
	if refusal == nil {
		return nil
	}
	only, err := adminapi.Get[bool](tags, adminapi.SuperOnlyTag)
	if err == nil && only {
		return SuperOnly{refusal}
	}
	return refusal
}

// Size formats a byte count in binary units, such as 1.5 GiB. A negative one, which means unknown, is a dash.
func Size(n int64) string {
	if n < 0 {
		return "-"
	}
	return humanize.IBytes(uint64(n))
}

// List joins numbers for a table.
func List(ids []int32) string {
	if len(ids) == 0 {
		return "-"
	}
	return strings.Trim(strings.ReplaceAll(fmt.Sprint(ids), " ", ","), "[]")
}

// OrDash returns s, or a dash if it is empty, so that a table keeps its columns.
func OrDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// Number formats n, or returns a dash if n is negative, which means unknown.
func Number(n int64) string {
	if n < 0 {
		return "-"
	}
	return fmt.Sprint(n)
}

// orEmpty returns an empty list for nil, which would be null in JSON.
func orEmpty(ids []int32) []int32 {
	if ids == nil {
		return []int32{}
	}
	return ids
}

func PartitionName(topic string, partition int32) string {
	return fmt.Sprintf("%s-%d", topic, partition)
}
