package reconcile

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

var stateNames = map[changeState]string{stateRequested: "asked", stateCatchingUp: "filling", stateJoint: "joint",
	stateSettling: "settling", stateAgreed: "agreed"}

// inState returns a Raft group whose voters change from 1, 2, 3 to 1, 4, 5, at a state of that
// change.
func inState(t *testing.T, state changeState) (*raftGroup, memberGoal) {
	g, goal := newRaftGroup(t, 1, 2, 3), memberGoal{Voters: []uint64{1, 4, 5}}
	if state == stateSettling { // a learner is left over from an earlier target
		g.propose(&raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{{Type: raftpb.ConfChangeAddLearnerNode.Enum(), NodeId: new(uint64(9))}}})
	}
	for range 20 {
		if stateOf(g.configuration(), goal) == state {
			return g, goal
		}
		g.run(goal, 1)
	}
	t.Fatalf("the state %q is not reached: %v", stateNames[state], g.cfg)
	return nil, goal
}

// Each event in each state leads to the state that docs/internals/raft.md names, and from there to
// the end.
func TestStatesOfAChangeOfMembers(t *testing.T) {
	const asked, filling, joint, settling, agreed = stateRequested, stateCatchingUp, stateJoint, stateSettling, stateAgreed
	states := []changeState{asked, filling, joint, settling, agreed}
	for _, e := range []struct {
		event string
		do    func(g *raftGroup, goal *memberGoal)
		then  [5]changeState // by the state before
	}{
		{"the next step is committed", func(g *raftGroup, goal *memberGoal) {
			for before := stateOf(g.configuration(), *goal); before != agreed && stateOf(g.configuration(), *goal) == before; {
				g.run(*goal, 1)
			}
		}, [5]changeState{filling, joint, agreed, agreed, agreed}},
		{"the change is turned back", func(_ *raftGroup, goal *memberGoal) { goal.Voters = []uint64{1, 2, 3} },
			[5]changeState{agreed, settling, joint, asked, asked}},
		{"another target is asked for", func(_ *raftGroup, goal *memberGoal) { goal.Voters = []uint64{6, 7, 8} },
			[5]changeState{asked, asked, joint, asked, asked}},
		{"the same target is asked for again", func(_ *raftGroup, goal *memberGoal) { goal.Voters = []uint64{5, 4, 1} },
			[5]changeState{asked, filling, joint, settling, agreed}},
		{"another replica leads", func(g *raftGroup, _ *memberGoal) {
			i := slices.IndexFunc(g.configuration().Voters, func(id uint64) bool { return id != g.self })
			g.self = g.configuration().Voters[i]
		}, [5]changeState{asked, filling, joint, settling, agreed}},
		{"a new replica can't be reached", func(g *raftGroup, goal *memberGoal) {
			g.dead[5] = true
			g.run(*goal, 20)
			if got := stateOf(g.configuration(), *goal); got == joint || got == settling {
				t.Errorf("the change stands still in the state %q", stateNames[got])
			}
			g.dead[5] = false
		}, [5]changeState{filling, filling, agreed, agreed, agreed}},
	} {
		for i, state := range states {
			t.Run(e.event+"/"+stateNames[state], func(t *testing.T) {
				g, goal := inState(t, state)
				e.do(g, &goal)
				if got := stateOf(g.configuration(), goal); got != e.then[i] {
					t.Errorf("then it is %q, want %q: %v", stateNames[got], stateNames[e.then[i]], g.cfg)
				}
				g.run(goal, 100)
				g.want(slices.Sorted(slices.Values(goal.Voters))...)
			})
		}
	}
}
