package multiraft

import (
	"encoding/hex"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/membership"
)

// A committed membership change stays committed after a restart. Raft uses the configuration that
// is applied, and a restart applies entries up to the commit index on disk. If the end of a joint
// configuration were known only from heartbeats, the replicas would return to the joint
// configuration. They would need the voters that have left, and never elect a leader.
func TestJointConfigurationThatWasLeftIsNotNeededAfterARestart(t *testing.T) {
	c := newCluster(t, 5)
	l := c.leader()
	if l <= 2 { // a replica that stays must lead
		c.replica(l).TransferLeadership(4)
		c.tick(5)
		l = c.leader()
	}
	c.mustPropose(l, "first")
	change := func(cc *raftpb.ConfChangeV2) {
		t.Helper()
		var err error
		settled := false
		c.replica(l).ProposeConfChange(cc, func(e error) { settled, err = true, e })
		for range 30 {
			if c.tick(1); settled {
				break
			}
		}
		if !settled || err != nil {
			t.Fatalf("settled %v, error %v", settled, err)
		}
	}
	change(&raftpb.ConfChangeV2{Transition: raftpb.ConfChangeTransitionJointExplicit.Enum(), Changes: []*raftpb.ConfChangeSingle{
		confChange(raftpb.ConfChangeRemoveNode, replicaOf(1)), confChange(raftpb.ConfChangeRemoveNode, replicaOf(2))}})
	change(&raftpb.ConfChangeV2{})
	c.tick(20) // all replicas learn that it is committed; nothing else is written
	for id := range int32(5) {
		c.kill(id + 1)
	}
	c.restart(3)
	c.restart(4) // two of the three voters
	c.tick(100)
	if l := c.leader(); l != 3 && l != 4 {
		t.Fatalf("node %d leads", l)
	}
	c.mustPropose(c.leader(), "after")
}

func TestMembershipChangesKeepTheirStoredBytes(t *testing.T) {
	addVoter := []*raftpb.ConfChangeSingle{confChange(raftpb.ConfChangeAddNode, 7)}
	for want, change := range map[string]*raftpb.ConfChangeV2{
		"0800":                   {},
		"08001204080010071a0178": {Changes: addVoter, Context: []byte("x")},
		"0802120408001007":       {Transition: raftpb.ConfChangeTransitionJointExplicit.Enum(), Changes: addVoter},
	} {
		data, err := membership.Encode(change)
		if got := hex.EncodeToString(data); got != want || err != nil {
			t.Errorf("%v is stored as %s (%v), want %s", change, got, err, want)
		}
	}
}
