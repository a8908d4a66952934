package integrity

import (
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

func TestTheOrderOfSources(t *testing.T) {
	members := []multiraft.Peer{{Replica: 1}, {Replica: 2}, {Replica: 3}}
	for _, tc := range []struct {
		name    string
		fetcher *fetcher
		want    []uint64
	}{
		{"the first round", &fetcher{}, []uint64{1, 2, 3}},
		{"a later round begins elsewhere", &fetcher{turn: 4}, []uint64{2, 3, 1}},
		{"the last supplier is first", &fetcher{supplier: 3}, []uint64{3, 1, 2}},
		{"a throttled member is last", &fetcher{deferred: []uint64{1}}, []uint64{2, 3, 1}},
		{"a throttled supplier is last", &fetcher{supplier: 2, deferred: []uint64{2}}, []uint64{1, 3, 2}},
	} {
		f := tc.fetcher
		for range len(members) + 1 {
			if source, ok := f.chooseSource(members); ok {
				f.asked = append(f.asked, source.Replica)
			}
		}
		if !slices.Equal(f.asked, tc.want) {
			t.Errorf("%s: asked %v, want %v", tc.name, f.asked, tc.want)
		}
	}
}

func TestRequestsAreRepeatedWithDoublingWaitsUntilTheTimeout(t *testing.T) {
	const timeout = 10 * time.Second
	var waited time.Duration
	for _, want := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second, 3 * time.Second} {
		got := retryWait(waited, time.Second, timeout)
		if got != want {
			t.Fatalf("after %v: waits %v, want %v", waited, got, want)
		}
		waited += got
	}
}

func TestAReplicaIsAloneOnlyIfNoListHasAnother(t *testing.T) {
	only := newRaftGroup(t, logSpec{}).replica(1)
	if !alone(only) {
		t.Error("an only replica is not alone")
	}

	only.membersNotListed = []uint64{2}
	if alone(only) {
		t.Error("a replica is alone although Raft knows another")
	}
}
