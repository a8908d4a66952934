package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAUserWhoIsAlteredTwiceGetsTheFirstError(t *testing.T) {
	const valid, unknown = 1, 10
	c := newFleet(t, 1).nodes[1].dial(t)

	for _, tc := range []struct {
		user       string
		mechanisms []int8
		want       *kerr.Error
	}{
		{"alice", []int8{valid, valid}, kerr.DuplicateResource},
		{"alice", []int8{valid, unknown}, kerr.DuplicateResource},
		{"alice", []int8{unknown, valid}, kerr.UnsupportedSaslMechanism},
		{"", []int8{valid, valid}, kerr.UnacceptableCredential},
	} {
		req := &kmsg.AlterUserSCRAMCredentialsRequest{}
		for _, m := range tc.mechanisms {
			req.Deletions = append(req.Deletions, kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: tc.user, Mechanism: m})
		}

		results := ask[*kmsg.AlterUserSCRAMCredentialsResponse](c, 0, req).Results
		if len(results) != 1 || results[0].ErrorCode != tc.want.Code {
			t.Errorf("%q with the mechanisms %v: got %+v, want %s", tc.user, tc.mechanisms, results, tc.want.Message)
		}
	}
}
