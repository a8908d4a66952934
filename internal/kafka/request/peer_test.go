package request

import (
	"testing"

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

	accepted = transport.LeastCalls // A smaller or older node has connected.
	l.Release()
	if l.TryAcquire() {
		t.Error("a request was forwarded beyond what the smallest node accepts")
	}
}
