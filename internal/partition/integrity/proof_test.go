package integrity

import (
	"slices"
	"testing"
)

// diverged returns the ids of the replicas that are marked as diverged.
func (g *raftGroup) diverged() (ids []uint64) {
	for _, r := range g.replicas {
		if r.health.Diverged() {
			ids = append(ids, r.id)
		}
	}
	return ids
}

// compareApplied has the leader send its applied checksum, and runs the comparisons that follow.
func (g *raftGroup) compareApplied() {
	leader := g.replica(g.leader)
	leader.due[Prove] = leader.checker.TellFollowers()
	g.settle(Prove)
}

func TestBothComparisonsFindTheDivergedReplicas(t *testing.T) {
	wrong := logSpec{wrongValue: 1}
	comparisons := map[string]func(*raftGroup){
		"applied": (*raftGroup).compareApplied,
		"on disk": func(g *raftGroup) {
			g.replica(g.leader).scrub()
			g.settle(Prove)
		},
	}

	for _, tc := range []struct {
		name string
		logs []logSpec
		want []uint64
	}{
		{"all agree", []logSpec{{}, {}, {}}, nil},
		{"a follower differs", []logSpec{{}, {}, wrong}, []uint64{3}},
		{"the leader differs", []logSpec{wrong, {}, {}}, []uint64{1}},
		{"the leader wins among two", []logSpec{wrong, {}}, []uint64{2}},
		{"no majority", []logSpec{{}, wrong, {wrongValue: 2}}, nil},
	} {
		for name, compare := range comparisons {
			t.Run(tc.name+"/"+name, func(t *testing.T) {
				g := newRaftGroup(t, tc.logs...)
				compare(g)
				if got := g.diverged(); !slices.Equal(got, tc.want) {
					t.Fatalf("replicas %v have diverged, want %v", got, tc.want)
				}
			})
		}
	}
}

func TestAComparisonEndsWithoutASilentFollower(t *testing.T) {
	g := newRaftGroup(t, logSpec{}, logSpec{}, logSpec{}, logSpec{wrongValue: 1}, logSpec{})
	g.replica(5).down = true

	g.compareApplied()
	if got := g.diverged(); got != nil {
		t.Fatalf("replicas %v have diverged before the timeout", got)
	}

	g.wait(rangeCheckTimeout, Prove)
	if got := g.diverged(); !slices.Equal(got, []uint64{4}) {
		t.Fatalf("replicas %v have diverged", got)
	}
}

func TestAFollowerWithTheRightRecordsAdoptsTheLeadersChecksum(t *testing.T) {
	g := newRaftGroup(t, logSpec{}, logSpec{}, logSpec{})
	follower := g.replica(2)
	follower.applied.Sum += 12345
	follower.applied.Origin = 3

	g.compareApplied()

	if follower.applied != g.replica(1).applied || g.diverged() != nil {
		t.Fatalf("follower %+v, leader %+v, diverged %v", follower.applied, g.replica(1).applied, g.diverged())
	}
}

func TestAChecksumIsNotAdoptedUnlessAllRecordsWereCompared(t *testing.T) {
	g := newRaftGroup(t, logSpec{}, logSpec{}, logSpec{})
	follower := g.replica(2)
	follower.applied.Sum++
	follower.corruptSilently(3)

	g.compareApplied()

	if follower.applied == g.replica(1).applied || g.diverged() != nil {
		t.Fatalf("follower %+v, diverged %v", follower.applied, g.diverged())
	}
}

func TestEachKindOfMessageTravelsInOneDirection(t *testing.T) {
	toLeader := []Kind{PointDiffers, RangeChecksum, CleanedTo, WantCleaned}
	for kind := LeaderPoints; kind <= WantCleaned; kind++ {
		forLeader := slices.Contains(toLeader, kind)
		if got := accepts(kind, true, false); got != forLeader {
			t.Errorf("kind %d at the leader: got %v", kind, got)
		}
		if got := accepts(kind, false, true); got == forLeader {
			t.Errorf("kind %d from the leader: got %v", kind, got)
		}
		if accepts(kind, false, false) {
			t.Errorf("kind %d is accepted from a replica that does not lead", kind)
		}
	}
}

func TestOlderPointsAreKeptAtLargerSteps(t *testing.T) {
	var recent recentPoints
	for index := range uint64(70_001) {
		recent.add(Point{Index: index})
	}

	for index, want := range map[uint64]bool{
		70_000: true, 69_999: false,
		70_000 - 7*16: true, 70_000 - 8*16: false,
		61 * 1024: true, 60 * 1024: false,
		0: true,
	} {
		if _, got := recent.at(index); got != want {
			t.Errorf("index %d: got %v", index, got)
		}
	}
}
