package multiraft

import (
	"errors"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/transport"
)

// jamAppends drops the appends from and to a node, and lets all its other messages pass.
func (c *cluster) jamAppends(node int32) {
	c.cut = func(from, to int32, env *transport.Envelope) bool {
		return (from == node || to == node) && env.Raft.GetType() == raftpb.MsgApp
	}
}

// depose tells the followers that their leader is sick, and returns the next one as soon as it serves.
func (c *cluster) depose(old int32) int32 {
	c.t.Helper()
	healthy := slices.DeleteFunc(slices.Clone(c.order), func(id int32) bool { return id == old })
	for _, id := range healthy {
		c.replica(id).svc.SetNodeHealth([]int32{old}, healthy, nil)
	}
	for range 15 {
		c.tick(1)
		if i := slices.IndexFunc(healthy, func(id int32) bool { return c.replica(id).Status().Ready }); i >= 0 {
			return healthy[i]
		}
	}
	c.t.Fatal("the sick leader was not deposed")
	return -1
}

func TestAFormerLeaderWaitsOneTimeoutForItsOutcomes(t *testing.T) {
	c := newCluster(t, 3)
	old := c.leader()
	c.jamAppends(old)
	o := c.propose(old, "stuck")
	c.depose(old)
	if c.tick(8); o.done {
		t.Fatalf("given up too soon: %v", o.err)
	}
	if c.tick(3); !errors.Is(o.err, ErrUnknownOutcome) {
		t.Fatalf("outcome %+v", o)
	}
}

// The entry is committed by the others, so any answer but "unknown" would be wrong.
func TestALeaderWithoutAMajorityReportsUnknownOutcomes(t *testing.T) {
	c := newCluster(t, 3)
	old := c.leader()
	c.cut = func(_, to int32, _ *transport.Envelope) bool { return to == old }
	o := c.propose(old, "kept")
	if c.tick(40); !errors.Is(o.err, ErrUnknownOutcome) {
		t.Fatalf("outcome %+v", o)
	}
	c.cut = nil
	c.leader()
	c.expect("kept")
}
