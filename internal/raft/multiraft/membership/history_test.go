package membership

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

func voters(ids ...uint64) *raftpb.ConfState { return &raftpb.ConfState{Voters: ids} }

func historyOf(cs *raftpb.ConfState) *History {
	h := &History{}
	h.Reset(10, cs)
	return h
}

func TestEachIndexHasItsOwnConfiguration(t *testing.T) {
	for _, c := range []struct {
		trim, index uint64
		voters      int // 0: the configuration is unknown
	}{
		{index: 9},
		{index: 10, voters: 1},
		{index: 19, voters: 1},
		{index: 20, voters: 2},
		{index: 99, voters: 3},
		{trim: 25, index: 19},
		{trim: 25, index: 20, voters: 2},
		{trim: 99, index: 30, voters: 3},
	} {
		h := historyOf(voters(1))
		h.Add(20, voters(1, 2))
		h.Add(30, voters(1, 2, 3))
		h.Trim(c.trim)

		if cs, ok := h.At(c.index); len(cs.GetVoters()) != c.voters || ok != (c.voters > 0) {
			t.Errorf("%+v: got %v, %v", c, cs, ok)
		}
		if h.Since() != 30 || len(h.IDs()) != 3 {
			t.Errorf("%+v: published %v since %d", c, h.IDs(), h.Since())
		}
	}
}

func TestHistoryIsCompleteOnceAPostedChangeIsHandled(t *testing.T) {
	for _, c := range []struct {
		snapshot uint64
		skipped  bool
	}{{0, false}, {19, false}, {20, true}, {21, true}} {
		h := historyOf(voters(1))
		h.Restored(c.snapshot)
		h.Posted(20)

		if skipped := h.Skip(20); skipped != c.skipped || h.Complete() != skipped {
			t.Errorf("%+v: skipped %v, complete %v", c, skipped, h.Complete())
		}
		if !c.skipped {
			h.Add(20, voters(1, 2))
		}
		if !h.Complete() {
			t.Errorf("%+v: the history is not complete", c)
		}
	}
}

// joint adds voter 5, removes voter 2, and makes voter 3 a learner.
var joint = &raftpb.ConfState{
	Voters: []uint64{1, 5}, VotersOutgoing: []uint64{1, 2, 3}, Learners: []uint64{4}, LearnersNext: []uint64{3},
}

func TestRolesInAJointConfiguration(t *testing.T) {
	type role struct{ votes, learns, member bool }
	h := historyOf(joint)
	for replica, want := range map[uint64]role{
		2: {votes: true, member: true},
		3: {votes: true, member: true},
		4: {learns: true, member: true},
		5: {votes: true, member: true},
		6: {},
	} {
		if got := (role{h.Votes(replica), h.Learns(replica), h.Has(replica)}); got != want {
			t.Errorf("replica %d: got %+v, want %+v", replica, got, want)
		}
	}
}

func TestStepsLeadToTheConfiguration(t *testing.T) {
	single := func(kind raftpb.ConfChangeType, id uint64) *raftpb.ConfChangeV2 {
		return (&raftpb.ConfChange{Type: &kind, NodeId: &id}).AsV2()
	}

	for name, c := range map[string]struct {
		before  *raftpb.ConfState
		change  *raftpb.ConfChangeV2
		after   []uint64
		ignored bool
	}{
		"a voter is added":           {voters(1), single(raftpb.ConfChangeAddNode, 2), []uint64{1, 2}, false},
		"the last voter is removed":  {voters(1), single(raftpb.ConfChangeRemoveNode, 1), []uint64{1}, true},
		"no joint state to leave":    {voters(1, 2), &raftpb.ConfChangeV2{}, []uint64{1, 2}, true},
		"a voter takes over":         {voters(1, 2, 3), TakeOver(2), []uint64{2}, false},
		"a new replica takes over":   {voters(), TakeOver(2), []uint64{2}, false},
		"a leaving voter takes over": {joint, TakeOver(2), []uint64{2}, false},
		"a learner takes over":       {joint, TakeOver(4), []uint64{4}, false},
	} {
		data, err := Encode(c.change)
		if err != nil || len(data) == 0 {
			t.Fatalf("%s: encoded as %q: %v", name, data, err)
		}
		change, err := Decode(&raftpb.Entry{Type: raftpb.EntryConfChangeV2.Enum(), Data: data})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		h := historyOf(c.before)
		steps, ignored := h.Steps(change)
		for i, step := range steps {
			config, err := h.After(step)
			if err != nil {
				t.Fatalf("%s: step %d: %v", name, i, err)
			}
			progress := tracker.ProgressTracker{Config: config}
			h.Add(uint64(11+i), progress.ConfState())
		}

		if !slices.Equal(h.IDs(), c.after) || (ignored != nil) != c.ignored {
			t.Errorf("%s: the members are %v, and the error is %v", name, h.IDs(), ignored)
		}
	}
}
