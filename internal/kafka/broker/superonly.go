package broker

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// superOnly marks the refusal of a change that only a super user may make.
type superOnly struct{ error }

func (s superOnly) Unwrap() error { return s.error }

// tagSuperOnly adds adminapi.SuperOnlyTag to a failed result if the request has that tag. The tag's value says whether
// the change failed because only a super user may make it.
func tagSuperOnly(asked, result *kmsg.Tags, err error) {
	if err != nil && adminapi.Has(asked, adminapi.SuperOnlyTag) {
		adminapi.Put(result, adminapi.SuperOnlyTag, errors.As(err, new(superOnly)))
	}
}
