package client

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The client library leaves an error in the answer once it has given up retrying.
func TestARefusedListOfGroupsIsAnError(t *testing.T) {
	rows, err := groupsOf([]kgo.ResponseShard{
		{Resp: &kmsg.ListGroupsResponse{ErrorCode: kerr.CoordinatorNotAvailable.Code}},
		{Resp: &kmsg.ListGroupsResponse{Groups: []kmsg.ListGroupsResponseGroup{{Group: "g"}}}},
	})
	if len(rows) != 1 || !errors.Is(err, kerr.CoordinatorNotAvailable) {
		t.Errorf("groups %v, error %v", rows, err)
	}
}
