package gossip

import (
	"testing"

	"github.com/chronik-go/chronik/internal/raft/transport"
)

func TestAnOlderReleaseCountsUntilItsNodeIsUpgradedOrRemoved(t *testing.T) {
	var r Releases
	members := map[int32]bool{1: true, 2: true, 3: true}
	want := func(older bool) {
		t.Helper()
		if got := r.AnyOlder(func(node int32) bool { return members[node] }); got != older {
			t.Fatalf("an older release is in the cluster: %v", got)
		}
	}
	say := func(node int32, version uint32) {
		if err := r.Observe(transport.PeerInfo{NodeID: node, Version: version, MinVersion: 1}); err != nil {
			t.Fatal(err)
		}
	}
	want(false)
	say(2, transport.DerivedTimesVersion)
	want(false)
	say(2, transport.DerivedTimesVersion-1)
	say(3, transport.DerivedTimesVersion-1)
	want(true)
	say(2, transport.ProtocolVersion)
	want(true)
	delete(members, 3)
	want(false)
}
