package request

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/raft/transport"
)

func TestTheLimitOnForwardedRequestsFollowsWhatAllNodesAccept(t *testing.T) {
	accepted := 3 * transport.LeastCalls
	l := CallLimit{least: MaxPolls, peerCalls: func() int { return accepted }}
	acquired := 0
	for acquired <= accepted && l.TryAcquire() {
		acquired++
	}
	if acquired != 3*MaxPolls {
		t.Errorf("%d requests were forwarded, want %d", acquired, 3*MaxPolls)
	}

	accepted = transport.LeastCalls // A smaller node has connected.
	l.Release()
	if l.TryAcquire() {
		t.Error("a request was forwarded beyond what the smallest node accepts")
	}
}

func TestWaitingJoinsLeaveRoomForOtherGroupRequests(t *testing.T) {
	e := &Env{GroupCalls: CallLimit{least: 1}, Polls: CallLimit{least: 2}}
	for i, step := range []struct {
		key  kmsg.Key
		want *CallLimit
	}{
		{kmsg.JoinGroup, &e.GroupCalls},
		{kmsg.JoinGroup, nil},
		{kmsg.SyncGroup, nil},
		{kmsg.Heartbeat, &e.Polls},
		{kmsg.OffsetCommit, &e.Polls},
		{kmsg.OffsetCommit, nil},
	} {
		if got := e.AcquireGroupCall(step.key); got != step.want {
			t.Errorf("step %d: %s has got the limit %p, want %p", i, step.key.Name(), got, step.want)
		}
	}
}
