package multiraft

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// Rule 7: a checkpoint has the configuration of its own index. With a later configuration a restart
// would apply the membership changes after the checkpoint twice.
func TestCheckpointCarriesTheMembersOfItsIndex(t *testing.T) {
	c := newCluster(t, 3)
	l := c.leader()
	c.mustPropose(l, "a")
	r := c.replica(l)
	sm := c.sm(l)
	before := wantState(sm)
	done := false
	r.ProposeConfChange(&raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{confChange(raftpb.ConfChangeAddLearnerNode, 99)}}, func(err error) {
		done = true
		if err != nil {
			t.Errorf("adding a learner: %v", err)
		}
	})
	c.settle()
	if !done {
		t.Fatal("the change does not end")
	}
	if ids := r.MemberIDs(); len(ids) != 4 || ids[3] != 99 {
		t.Errorf("the published members: %v", ids)
	}
	if st := r.Status(); st.ConfIndex <= before.index || st.ConfIndex > st.Applied {
		t.Errorf("the change follows index %d: %+v", before.index, st)
	}
	r.Checkpoint(before.index, before.term, before.data)
	c.settle()
	cp := c.nodes[l].log.Group(testGroup).Checkpoint()
	if cp.Index != before.index || len(cp.ConfState.GetVoters()) != 3 || len(cp.ConfState.GetLearners()) != 0 {
		t.Errorf("the checkpoint before the change: %+v", cp)
	}
	after := wantState(sm)
	r.Checkpoint(after.index, after.term, after.data)
	c.settle()
	cp = c.nodes[l].log.Group(testGroup).Checkpoint()
	if cp.Index != after.index || len(cp.ConfState.GetVoters()) != 3 || len(cp.ConfState.GetLearners()) != 1 {
		t.Errorf("the checkpoint after the change: %+v", cp)
	}
}

type smState struct {
	index, term uint64
	data        []byte
}

func wantState(s *listSM) smState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return smState{s.index, s.term, s.encode()}
}
