package reconcile

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// The members of a Raft group are changed one step at a time. Each step is one entry of the Raft group's log. The state
// of a change depends only on the group's configuration and on the goal. So a new leader continues where the last one
// stopped, and a changed goal needs no code of its own. The states are the same for a reassigned partition, a replaced
// replica, a change that is cancelled, and a vote on the metadata that moves to another node. docs/internals/raft.md
// has a diagram of them.

// changeState is how far a change of members has come.
type changeState uint8

const (
	// stateRequested means that the voters differ from the goal, and that none of the new ones is a member yet.
	stateRequested changeState = iota
	// stateCatchingUp means that some of the new replicas are learners. They cost the Raft group nothing while they
	// catch up, and no replica has been removed: if one never catches up, the old replicas stay as they were.
	stateCatchingUp
	// stateJoint is joint consensus: a decision needs a majority of the old voters and one of the new (Raft, section
	// 6).
	stateJoint
	// stateSettling means that the voters match the goal. Surplus learners are removed, and missing ones added. A
	// former voter of the metadata is added as a learner, because its node still has to follow the metadata.
	stateSettling
	// stateAgreed means that all members match the goal. For a partition this is reported to the controller, which ends
	// the change.
	stateAgreed
)

// stateOf returns the state of a change from a Raft group's configuration to goal.
func stateOf(c multiraft.Configuration, goal memberGoal) changeState {
	isLearner := func(id uint64) bool { return slices.Contains(c.Learners, id) }
	switch {
	case len(c.Outgoing) > 0:
		return stateJoint
	case !sameIDs(c.Voters, goal.Voters) && slices.ContainsFunc(goal.Voters, isLearner):
		return stateCatchingUp
	case !sameIDs(c.Voters, goal.Voters):
		return stateRequested
	case !sameIDs(c.Learners, goal.Learners):
		return stateSettling
	}
	return stateAgreed
}

func sameIDs(a, b []uint64) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

// memberGoal is the configuration that a Raft group is to have.
type memberGoal struct {
	// Voters is the exact set of voters. If it is empty, nothing is changed.
	Voters []uint64
	// Learners are to be members without a vote.
	Learners []uint64
	// MayAddLearner says whether a Raft group without learners may get one at this moment. It bounds how many groups
	// catch up at a time, because that takes bandwidth. It is called only for a group's first learner, because
	// otherwise groups that already have a learner could wait for each other forever. If it is nil, learners may always
	// be added.
	MayAddLearner func() bool
	// SkipsAbsent says that the change does not wait for a new voter that can't be reached, if the
	// other future voters are more than a majority. One absent node would otherwise keep all other
	// votes from moving. A partition must wait, because its old replicas are deleted afterwards.
	SkipsAbsent bool
	// Offers says how often this leader has tried to transfer the leadership to each replica. A replica can fail to
	// take over without any other sign: Raft does not campaign before it has applied the configuration.
	Offers map[uint64]int
}

type stepKind uint8

const (
	stepWait     stepKind = iota // a replica has to catch up, or to become reachable
	stepPropose                  // Change is to be proposed
	stepTransfer                 // the leadership is to be transferred to Replica
	stepDone                     // the Raft group has the members that it is to have
)

// memberStep is the next step of a change.
type memberStep struct {
	Kind    stepKind
	Change  *raftpb.ConfChangeV2
	Replica uint64
	// Why describes the action or the wait, for logs.
	Why string
}

// nextStep returns the next step from a Raft group's configuration, as its leader sees it, to goal.
// caughtUp is the index that replicas must have reached to become voters: the commit index of a
// moment ago. nextStep is a pure function.
func nextStep(c multiraft.Configuration, goal memberGoal, caughtUp uint64) memberStep {
	voters := slices.Sorted(slices.Values(goal.Voters))
	if len(voters) == 0 {
		return memberStep{Kind: stepDone}
	}
	switch stateOf(c, goal) {
	case stateJoint:
		return leaveJoint(c, goal, caughtUp)
	case stateSettling:
		return settleLearners(c, goal)
	case stateAgreed:
		return memberStep{Kind: stepDone}
	}
	if step := addLearner(c, goal); step.Kind != stepDone {
		return step // the change of voters may take long, and the learner must get entries meanwhile
	}
	return enterJoint(c, goal, voters, caughtUp)
}

// leaveJoint leaves a joint configuration. If the change that entered it was cancelled meanwhile,
// it is completed first: Raft has no other way out of a joint configuration.
func leaveJoint(c multiraft.Configuration, goal memberGoal, caughtUp uint64) memberStep {
	if c.Presumed {
		return awaitAnswers
	}
	stays := slices.Contains(c.Voters, c.Self) // this leader votes after the joint configuration, too
	to, found := successor(c, goal)
	if !stays && !found {
		return memberStep{Kind: stepWait, Why: "nobody who stays can lead"}
	}
	// Corruption may have been unknown when the configuration was entered. Raft marks all followers as inactive once
	// every election timeout, so a departing replica also counts as present if it has caught up. A replica that stays
	// must be active, because an absent replica reports no corruption.
	present := func(p multiraft.Progress) bool {
		return p.Active || p.Match >= caughtUp && !slices.Contains(c.Voters, p.Replica)
	}
	if dropsLastIntact(c, c.Voters, present) {
		return awaitRepair
	}
	// An ineligible replica takes the leadership only from a leader that Raft is about to remove.
	willing := found && !to.Ineligible && goal.Offers[to.Replica] == 0
	if !stays || willing && slices.Contains(goal.Voters, to.Replica) && !slices.Contains(goal.Voters, c.Self) {
		return memberStep{Kind: stepTransfer, Replica: to.Replica, Why: "this leader is to go"}
	}
	return memberStep{Kind: stepPropose, Why: "leaving the joint configuration", Change: &raftpb.ConfChangeV2{}}
}

// successor chooses the target of a leadership transfer among the other voters of the new configuration. In order, it
// prefers intact replicas, the fewest attempted transfers, replicas that are eligible to lead, voters of goal, and the
// longest log. It skips lagging replicas, because a transfer to such a replica would stop writes and then fail.
func successor(c multiraft.Configuration, goal memberGoal) (best multiraft.Progress, found bool) {
	for _, p := range c.Progress {
		if p.Replica == c.Self || !p.Active || p.Lags || !slices.Contains(c.Voters, p.Replica) {
			continue
		}
		better := p.Match > best.Match
		switch wanted := slices.Contains(goal.Voters, p.Replica); {
		case p.Damaged != best.Damaged:
			better = !p.Damaged
		case goal.Offers[p.Replica] != goal.Offers[best.Replica]:
			better = goal.Offers[p.Replica] < goal.Offers[best.Replica]
		case p.Ineligible != best.Ineligible:
			better = !p.Ineligible
		case wanted != slices.Contains(goal.Voters, best.Replica):
			better = wanted
		}
		if !found || better {
			best, found = p, true
		}
	}
	return best, found
}

// settleLearners removes learners that goal does not name, and adds those that are missing.
func settleLearners(c multiraft.Configuration, goal memberGoal) memberStep {
	for _, id := range c.Learners {
		if !slices.Contains(goal.Learners, id) {
			return proposeOne("removing a learner", confChange(raftpb.ConfChangeRemoveNode, id))
		}
	}
	return addLearner(c, goal)
}

// addLearner returns the step that adds a learner of goal which is not a member yet, or stepDone if no learner is
// missing.
func addLearner(c multiraft.Configuration, goal memberGoal) memberStep {
	for _, id := range goal.Learners {
		if !slices.Contains(c.Learners, id) && !slices.Contains(c.Voters, id) {
			return proposeOne("adding a learner that stays one", confChange(raftpb.ConfChangeAddLearnerNode, id))
		}
	}
	return memberStep{Kind: stepDone}
}

// enterJoint adds the new replicas as learners, waits for them, and then proposes the joint
// configuration.
func enterJoint(c multiraft.Configuration, goal memberGoal, voters []uint64, caughtUp uint64) memberStep {
	var changes []*raftpb.ConfChangeSingle
	for _, id := range voters {
		if slices.Contains(c.Voters, id) {
			continue
		}
		if !slices.Contains(c.Learners, id) {
			if len(c.Learners) == 0 && goal.MayAddLearner != nil && !goal.MayAddLearner() {
				return memberStep{Kind: stepWait, Why: "waiting until the new replicas of other partitions have caught up"}
			}
			return proposeOne("adding a learner", confChange(raftpb.ConfChangeAddLearnerNode, id))
		}
		changes = append(changes, confChange(raftpb.ConfChangeAddNode, id))
	}
	if c.Presumed {
		return awaitAnswers
	}
	keepUp := 0
	for _, id := range voters {
		if p, ok := progressOf(c, id); ok && p.Active && !p.Lags {
			keepUp++
		}
	}
	majority := len(voters)/2 + 1
	for _, ch := range changes {
		p, _ := progressOf(c, ch.GetNodeId())
		if !p.Active && goal.SkipsAbsent && keepUp > majority {
			continue
		}
		if !p.Active || p.Match < caughtUp {
			return memberStep{Kind: stepWait, Replica: ch.GetNodeId(), Why: "a new replica catches up"}
		}
	}
	// A majority of the new voters is needed as soon as the change is in the log. If that majority is unreachable, the
	// Raft group stops. If it lags, the group accepts no writes until it has caught up.
	if keepUp < majority {
		return memberStep{Kind: stepWait, Why: "waiting until a majority of the future replicas can be reached and has caught up"}
	}
	if dropsLastIntact(c, voters, func(p multiraft.Progress) bool { return p.Active }) {
		return awaitRepair
	}
	for _, id := range c.Voters {
		if !slices.Contains(voters, id) {
			changes = append(changes, confChange(raftpb.ConfChangeRemoveNode, id))
		}
	}
	return memberStep{Kind: stepPropose, Why: "entering the joint configuration",
		Change: &raftpb.ConfChangeV2{Transition: raftpb.ConfChangeTransitionJointExplicit.Enum(), Changes: changes}}
}

var (
	awaitRepair  = memberStep{Kind: stepWait, Why: "waiting until one of the future replicas is repaired"}
	awaitAnswers = memberStep{Kind: stepWait, Why: "waiting until slow replicas answer again"}
)

// dropsLastIntact reports whether the change would remove a present, intact voter while none of the future voters is
// present, intact and caught up. That must not happen, because a repair fetches records only from members.
func dropsLastIntact(c multiraft.Configuration, voters []uint64, present func(multiraft.Progress) bool) bool {
	intact := func(p multiraft.Progress) bool { return present(p) && !p.Damaged }
	leaves := func(p multiraft.Progress) bool { return intact(p) && !p.Learner && !slices.Contains(voters, p.Replica) }
	stays := func(p multiraft.Progress) bool { return intact(p) && !p.Lags && slices.Contains(voters, p.Replica) }
	return slices.ContainsFunc(c.Progress, leaves) && !slices.ContainsFunc(c.Progress, stays)
}

func progressOf(c multiraft.Configuration, replica uint64) (multiraft.Progress, bool) {
	i := slices.IndexFunc(c.Progress, func(p multiraft.Progress) bool { return p.Replica == replica })
	if i < 0 {
		return multiraft.Progress{}, false
	}
	return c.Progress[i], true
}

func proposeOne(why string, ch *raftpb.ConfChangeSingle) memberStep {
	return memberStep{Kind: stepPropose, Why: why, Change: &raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{ch}}}
}

func confChange(kind raftpb.ConfChangeType, replica uint64) *raftpb.ConfChangeSingle {
	return &raftpb.ConfChangeSingle{Type: &kind, NodeId: &replica}
}
