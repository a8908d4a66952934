package reconcile

import (
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// goalOfVoters returns the goal of the metadata's Raft group in a cluster whose nodes all vote.
func goalOfVoters(ids ...uint64) memberGoal {
	img := metadata.Empty()
	for _, id := range ids {
		img.Nodes[int32(id)] = &metadata.Node{ID: int32(id), MetadataReplica: id, Voter: true}
	}
	return metadataGoal(img)
}

// Node 3 is removed, and its vote goes to node 4, which stays away. Then nodes 5 and 6 join. Four
// of the five voters run, so the metadata must survive the loss of one more.
func TestAnAbsentNewVoterDoesNotHoldUpTheOthers(t *testing.T) {
	g := newRaftGroup(t, 1, 2, 3)
	g.dead[3], g.dead[4] = true, true
	if step := g.run(goalOfVoters(1, 2, 4), 20); step.Kind != stepWait {
		t.Fatalf("a change that leaves no voter to spare does not wait: %v", g.history)
	}
	g.match[5], g.match[6] = g.commit, g.commit
	g.run(goalOfVoters(1, 2, 4, 5, 6), 20)
	if g.dead[2] = true; !g.quorate() {
		t.Errorf("three of five voters run, and the Raft group has no majority: %v", g.cfg)
	}
}

// The end of a partition's change deletes the old replicas, so each new one must have the records.
func TestAPartitionWaitsForEachNewReplica(t *testing.T) {
	g := newRaftGroup(t, 1, 2, 3, 4, 5)
	g.dead[6] = true
	if step := g.run(memberGoal{Voters: []uint64{1, 2, 3, 4, 6}}, 20); step.Kind != stepWait {
		t.Errorf("the change does not wait: %v", g.history)
	}
}

// Node 3 has just given its vote to node 4, and has left the Raft group for that. The next change
// waits for node 5. Node 3 runs, and must get the metadata meanwhile.
func TestAFormerVoterFollowsWhileTheNextChangeWaits(t *testing.T) {
	g := newRaftGroup(t, 1, 2, 4)
	g.dead[5] = true
	goal := goalOfVoters(1, 4, 5)
	goal.Learners = []uint64{2, 3}
	g.run(goal, 20)
	if c := g.configuration(); !slices.Contains(c.Learners, 3) || !slices.Contains(c.Voters, 2) {
		t.Errorf("the members are %v", g.cfg)
	}
}
