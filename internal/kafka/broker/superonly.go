package broker

import (
	"errors"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
)

// superOnly marks the refusal of a change that only a super user may make. The console of release
// 0.4.0 knows it by the words "Only a super user" in its message.
type superOnly struct{ error }

func (s superOnly) Unwrap() error { return s.error }

// tagSuperOnly answers auth.SuperOnlyTag for the error of a result, if the request has asked.
func tagSuperOnly(asked, result *kmsg.Tags, err error) {
	asked.Each(func(tag uint32, _ []byte) {
		if tag == auth.SuperOnlyTag && err != nil {
			result.Set(tag, strconv.AppendBool(nil, errors.As(err, new(superOnly))))
		}
	})
}
