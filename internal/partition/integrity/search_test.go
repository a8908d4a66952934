package integrity

import (
	"slices"
	"testing"
	"time"
)

func TestAMajorityOfAllReplicasDecidesAMismatch(t *testing.T) {
	const leaderSum = 1
	for _, tc := range []struct {
		name     string
		answers  []uint64
		replicas int
		want     voteResult
	}{
		{"two replicas", []uint64{2}, 2, leaderBreaksTie},
		{"one follower differs", []uint64{1, 2}, 3, leaderHasMajority},
		{"the leader differs", []uint64{2, 2}, 3, leaderOutvoted},
		{"all differ", []uint64{2, 3}, 3, noMajority},
		{"one of three is silent", []uint64{2}, 3, noMajority},
		{"two against two", []uint64{1, 2, 2}, 4, noMajority},
		{"most answers are no majority", []uint64{2, 2}, 5, noMajority},
		{"three of five agree with each other", []uint64{2, 2, 2}, 5, leaderOutvoted},
		{"three of five include the leader", []uint64{1, 1, 2, 2}, 5, leaderHasMajority},
	} {
		answers := map[uint64]uint64{}
		for i, sum := range tc.answers {
			answers[uint64(i+2)] = sum
		}
		if got := vote(leaderSum, answers, tc.replicas); got != tc.want {
			t.Errorf("%s: got %v, want %v", tc.name, got, tc.want)
		}
	}
}

func TestThePauseBetweenFruitlessSearchesDoubles(t *testing.T) {
	var u unexplained
	for _, tc := range []struct {
		at    time.Duration
		delta uint64
		pause time.Duration
	}{
		{at: 0, delta: 7, pause: 0},
		{at: time.Minute, delta: 7, pause: time.Minute},
		{at: 2 * time.Minute, delta: 7, pause: 2 * time.Minute},
		{at: 5 * time.Hour, delta: 7, pause: maxSearchPause},
		{at: 6 * time.Hour, delta: 8, pause: 0},
	} {
		now := t0.Add(tc.at)
		u = u.afterSearch(tc.delta, now)
		if got := u.retry.Sub(now); got != tc.pause {
			t.Errorf("%+v: got %v", tc, got)
		}
	}
}

func TestSmallAdjacentRangesAreComparedTogether(t *testing.T) {
	var x ConsistencyChecker
	x.addWaiting(scrubbedRange{from: 0, to: 1, sum: 1, bytes: 1})
	x.addWaiting(scrubbedRange{from: 1, to: 2, sum: 2, bytes: rangeCheckBytes})
	x.addWaiting(scrubbedRange{from: 2, to: 3, sum: 4, bytes: 1})
	x.addWaiting(scrubbedRange{from: 5, to: 6, sum: 8, bytes: 1})

	want := []scrubbedRange{
		{from: 0, to: 2, sum: 3, bytes: rangeCheckBytes + 1},
		{from: 2, to: 3, sum: 4, bytes: 1},
		{from: 5, to: 6, sum: 8, bytes: 1},
	}
	if !slices.Equal(x.waiting, want) {
		t.Fatalf("got %+v", x.waiting)
	}
}
