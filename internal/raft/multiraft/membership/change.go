package membership

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/confchange"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"
)

// takeOverContext marks the change of TakeOver.
const takeOverContext = "take over"

// TakeOver returns the change that makes a replica the only member. It is valid for any configuration, a joint one too.
func TakeOver(survivor uint64) *raftpb.ConfChangeV2 {
	return &raftpb.ConfChangeV2{
		Context: []byte(takeOverContext),
		Changes: []*raftpb.ConfChangeSingle{{Type: raftpb.ConfChangeAddNode.Enum(), NodeId: new(survivor)}},
	}
}

// Encode returns the data of a membership change's entry. It always has the transition, because the change that leaves
// a joint configuration would otherwise have no data.
func Encode(change *raftpb.ConfChangeV2) ([]byte, error) {
	return proto.Marshal(&raftpb.ConfChangeV2{
		Transition: change.GetTransition().Enum(), Changes: change.Changes, Context: change.Context,
	})
}

// Decode returns the membership change of an entry in either of raft's two formats.
func Decode(e *raftpb.Entry) (*raftpb.ConfChangeV2, error) {
	if e.GetType() == raftpb.EntryConfChange {
		change := &raftpb.ConfChange{}
		err := proto.Unmarshal(e.Data, change)
		return change.AsV2(), err
	}

	change := &raftpb.ConfChangeV2{}
	err := proto.Unmarshal(e.Data, change)
	return change, err
}

// After returns the configuration that a change leads to, or why raft can't carry it out on the current one.
//
// Raft takes any change into the log, and panics when it is applied: on every replica, and again after each restart.
// The current configuration is the one on which a proposed change will be applied, because raft takes no second change
// before the first is applied.
func (h *History) After(change *raftpb.ConfChangeV2) (after tracker.Config, err error) {
	c := confchange.Changer{Tracker: tracker.MakeProgressTracker(1, 0), LastIndex: 1}
	c.Tracker.Config, c.Tracker.Progress, err = confchange.Restore(c, h.Current())
	if err != nil {
		return after, err
	}

	autoLeave, joint := change.EnterJoint()
	switch {
	case change.LeaveJoint():
		after, _, err = c.LeaveJoint()
	case joint:
		after, _, err = c.EnterJoint(autoLeave, change.Changes...)
	default:
		after, _, err = c.Simple(change.Changes...)
	}
	return after, err
}

// Steps returns the changes that raft must apply, in order, for a committed change. There is at least one. If the
// change can't be carried out, ignored says why, and the step changes nothing.
func (h *History) Steps(change *raftpb.ConfChangeV2) (steps []*raftpb.ConfChangeV2, ignored error) {
	if string(change.Context) == takeOverContext {
		return h.takeOverSteps(change.Changes[0]), nil
	}

	_, ignored = h.After(change)
	if ignored != nil {
		change = (&raftpb.ConfChange{NodeId: new(raft.None)}).AsV2() // raft ignores a change that names no replica
	}
	return []*raftpb.ConfChangeV2{change}, ignored
}

// takeOverSteps returns the steps of TakeOver. Raft changes several voters only by way of a joint configuration, so
// there are up to three:
//
//  1. Leave the joint configuration, if the majority was lost during a membership change.
//  2. Enter a joint configuration whose only incoming voter is the survivor.
//  3. Leave that one.
func (h *History) takeOverSteps(add *raftpb.ConfChangeSingle) []*raftpb.ConfChangeV2 {
	cs := h.Current()
	changes := []*raftpb.ConfChangeSingle{add}
	if len(cs.GetVoters()) == 0 { // a new replica, which has not got its first snapshot
		return []*raftpb.ConfChangeV2{{Changes: changes}}
	}

	membersAfterStep1 := slices.Concat(cs.GetVoters(), cs.GetLearners(), cs.GetLearnersNext())
	for _, id := range membersAfterStep1 {
		if id != add.GetNodeId() {
			remove := &raftpb.ConfChangeSingle{Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: new(id)}
			changes = append(changes, remove)
		}
	}

	enterJoint := &raftpb.ConfChangeV2{Transition: raftpb.ConfChangeTransitionJointExplicit.Enum(), Changes: changes}
	leaveJoint := &raftpb.ConfChangeV2{}
	if h.Joint() {
		return []*raftpb.ConfChangeV2{leaveJoint, enterJoint, leaveJoint}
	}
	return []*raftpb.ConfChangeV2{enterJoint, leaveJoint}
}
