package reconcile

import (
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// replicaStates are the states in which a leader with the commit index 100 can see a replica. It
// is in one of the first three itself.
var replicaStates = []multiraft.Progress{
	{Match: 100, Active: true},
	{Match: 100, Active: true, Ineligible: true},
	{Match: 100, Active: true, Ineligible: true, Damaged: true},
	{Match: 10, Lags: true, Active: true},
	{Match: 10, Lags: true, Active: true, Ineligible: true},
	{Match: 10, Lags: true, Active: true, Ineligible: true, Damaged: true},
	{Match: 100}, // dead or fenced, in an idle Raft group
	{Match: 10, Lags: true},
}

// Replica 1 leads up to four replicas. For each configuration, goal and state of the replicas, the
// planned step counts only on replicas that can do their part, and the planner does not wait
// without a reason.
func TestEveryStepWithEveryStateOfTheReplicas(t *testing.T) {
	var sets [][]uint64
	for bits := 1; bits < 16; bits++ {
		sets = append(sets, slices.DeleteFunc([]uint64{1, 2, 3, 4}, func(id uint64) bool { return bits>>(id-1)&1 == 0 }))
	}
	// All states are tried, so other sets of old voters would only rename replicas.
	for _, old := range [][]uint64{{1}, {1, 2}, {1, 2, 3}, {1, 2, 3, 4}} {
		for _, next := range sets {
			added := slices.DeleteFunc(slices.Clone(next), func(id uint64) bool { return slices.Contains(old, id) })
			members := slices.Concat(old, added)
			check := func(c multiraft.Configuration, goal []uint64, rule func(multiraft.Configuration, []uint64, memberStep) string) {
				step := nextStep(c, memberGoal{Voters: goal}, 100)
				if fault := rule(c, goal, step); fault != "" {
					t.Fatalf("%s: %q %d for the goal %v in %+v", fault, step.Why, step.Replica, goal, c)
				}
			}
			eachState(members, func(all []multiraft.Progress) {
				for _, goal := range [][]uint64{old, next, {1}, {2}, {4}} {
					check(multiraft.Configuration{Self: 1, Commit: 100, Voters: next, Outgoing: old, Progress: all}, goal, checkLeaving)
				}
				for i := len(old); i < len(all); i++ {
					all[i].Learner = true
				}
				if !slices.Equal(old, next) {
					check(multiraft.Configuration{Self: 1, Commit: 100, Voters: old, Learners: added, Progress: all}, next, checkEntering)
				}
			})
		}
	}
}

// eachState calls f with each combination of states of the members. The first member leads.
func eachState(members []uint64, f func([]multiraft.Progress)) {
	all := make([]multiraft.Progress, len(members))
	for n := 0; ; n++ {
		all[0] = replicaStates[n%3]
		rest := n / 3
		for i := 1; i < len(all); i++ {
			all[i], rest = replicaStates[rest%len(replicaStates)], rest/len(replicaStates)
		}
		if rest > 0 {
			return
		}
		for i, id := range members {
			all[i].Replica = id
		}
		f(all)
	}
}

func keepsUp(p multiraft.Progress) bool        { return p.Active && !p.Lags }
func canRepair(p multiraft.Progress) bool      { return keepsUp(p) && !p.Damaged }
func canLead(p multiraft.Progress) bool        { return keepsUp(p) && !p.Ineligible }
func soundAndActive(p multiraft.Progress) bool { return p.Active && !p.Damaged }

// count returns for how many of these replicas is returns true.
func count(c multiraft.Configuration, ids []uint64, is func(multiraft.Progress) bool) (n int) {
	for _, p := range c.Progress {
		if slices.Contains(ids, p.Replica) && is(p) {
			n++
		}
	}
	return n
}

// leaving counts like count, among the old voters that are not among next.
func leaving(c multiraft.Configuration, old, next []uint64, is func(multiraft.Progress) bool) int {
	return count(c, old, func(p multiraft.Progress) bool { return is(p) && !slices.Contains(next, p.Replica) })
}

func checkEntering(c multiraft.Configuration, goal []uint64, step memberStep) (fault string) {
	may := count(c, c.Learners, keepsUp) == len(c.Learners) && count(c, goal, keepsUp) > len(goal)/2 &&
		(count(c, goal, canRepair) > 0 || leaving(c, c.Voters, goal, soundAndActive) == 0)
	if enters := step.Change.GetTransition() == raftpb.ConfChangeTransitionJointExplicit; enters != may {
		return fmt.Sprintf("enters the joint configuration: %t, want %t", enters, may)
	}
	return ""
}

func checkLeaving(c multiraft.Configuration, goal []uint64, step memberStep) (fault string) {
	stays := slices.Contains(c.Voters, c.Self)
	repairable := count(c, c.Voters, canRepair) > 0
	to, _ := progressOf(c, step.Replica)
	switch {
	case step.Kind == stepWait:
		if repairable {
			fault = "waits although a sound replica stays and keeps up"
		}
	case !repairable && leaving(c, c.Outgoing, c.Voters, soundAndActive) > 0:
		fault = "gives up the last sound replica"
	case step.Kind != stepTransfer:
		if !stays {
			fault = "removes the leader"
		}
	case to.Replica == c.Self || !slices.Contains(c.Voters, to.Replica) || !keepsUp(to):
		fault = "the successor can't take the lead"
	case stays && (to.Ineligible || slices.Contains(goal, c.Self) || !slices.Contains(goal, to.Replica)):
		fault = "the successor would refuse the lead, or pass it on"
	case to.Ineligible && count(c, c.Voters, canLead) > 0:
		fault = "an unfit successor is preferred to a fit one"
	case to.Damaged && repairable:
		fault = "a damaged successor is preferred to a sound one"
	}
	return fault
}

// A replica that was offered the leadership and has not taken it does not hold the change up.
func TestAFailedTransferIsNotRepeatedForEver(t *testing.T) {
	for _, c := range []struct {
		next, goal []uint64
		offers     map[uint64]int
		want       uint64 // the successor; 0: the leader goes on itself
	}{
		{[]uint64{2, 3}, []uint64{2}, map[uint64]int{2: 1}, 3},
		{[]uint64{2, 3}, []uint64{2, 3}, map[uint64]int{2: 1, 3: 1}, 2},
		{[]uint64{2}, []uint64{2}, map[uint64]int{2: 9}, 2},
		{[]uint64{1, 2}, []uint64{2}, nil, 2},
		{[]uint64{1, 2}, []uint64{2}, map[uint64]int{2: 1}, 0},
	} {
		conf := newRaftGroup(t, 1, 2, 3).configuration()
		conf.Voters, conf.Outgoing = c.next, conf.Voters
		if step := nextStep(conf, memberGoal{Voters: c.goal, Offers: c.offers}, 100); step.Kind == stepWait || step.Replica != c.want {
			t.Errorf("%+v: %+v", c, step)
		}
	}
}
