package integrity

import (
	"testing"

	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

func cleanTo(offset int64) logSpec { return logSpec{cleaning: manifest.Cleaning{Clean: offset}} }

func TestAllReplicasLearnTheLowestCompactedOffset(t *testing.T) {
	for _, tc := range []struct {
		name    string
		prepare func(leader, follower *fakeReplica)
		want    int64
	}{
		{"all answer", func(_, _ *fakeReplica) {}, 5},
		{"a follower is down", func(_, f *fakeReplica) { f.down = true }, 0},
		{"a follower is catching up", func(_, f *fakeReplica) { f.copying = true }, 0},
		{"a follower's compaction is paused", func(_, f *fakeReplica) { f.paused = true }, 0},
		{"a follower is corrupt", func(_, f *fakeReplica) { f.corrupt(3) }, 0},
		{"the leader is corrupt", func(l, _ *fakeReplica) { l.corrupt(3) }, 0},
		{"the metadata lack a member", func(l, _ *fakeReplica) { l.membersNotListed = []uint64{9} }, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			g := newRaftGroup(t, cleanTo(8), cleanTo(5), cleanTo(7))
			tc.prepare(g.replica(1), g.replica(3))

			g.replica(2).checker.Cleaned.Ask()
			g.settle(Prove)

			for _, r := range g.replicas {
				if got := r.checker.Cleaned.ByAll(); got != tc.want {
					t.Errorf("replica %d: got %d, want %d", r.id, got, tc.want)
				}
			}
		})
	}
}

func TestAReplicaReportsNoCompactionUntilItsMembersAreDurable(t *testing.T) {
	g := newRaftGroup(t, cleanTo(8), cleanTo(5))
	leader := g.replica(1)
	follower := g.replica(2)
	leader.confIndex = 4
	leader.savedIndex = 4

	leader.checker.Cleaned.Ask()
	g.settle(Prove)
	if got := leader.checker.Cleaned.ByAll(); got != 0 || !follower.saveWanted {
		t.Fatalf("offset %d, checkpoint wanted %v", got, follower.saveWanted)
	}

	follower.savedIndex = 4
	leader.checker.Cleaned.Ask()
	g.settle(Prove)
	if got := leader.checker.Cleaned.ByAll(); got != 5 {
		t.Fatalf("offset %d after the checkpoint", got)
	}
}

func TestAnAnswerFollowsOnlyThePreviousRoundWithTheSameFiles(t *testing.T) {
	log := new(segment.Log)
	last := answered{term: 2, round: 5, log: log, repairs: 1}
	for _, tc := range []struct {
		name string
		next answered
		want bool
	}{
		{"the next round", answered{term: 2, round: 6, log: log, repairs: 1}, true},
		{"a round was skipped", answered{term: 2, round: 7, log: log, repairs: 1}, false},
		{"another term", answered{term: 3, round: 6, log: log, repairs: 1}, false},
		{"after a repair", answered{term: 2, round: 6, log: log, repairs: 2}, false},
		{"after a full copy", answered{term: 2, round: 6, log: new(segment.Log), repairs: 1}, false},
	} {
		if got := tc.next.follows(last); got != tc.want {
			t.Errorf("%s: got %v", tc.name, got)
		}
	}
}
