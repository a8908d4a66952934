package multiraft

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func TestAProposalReachesTheLogWithoutACopy(t *testing.T) {
	c := newCluster(t, 3)
	r := c.replica(c.leader())
	data := []byte("records")

	r.Enqueue(&RawProposal{Data: data, OnDone: func(error) {}})
	c.settle()

	last := r.log.LastIndex()
	entries, err := r.log.Entries(last, last+1, 1<<20)
	if err != nil || string(entries[0].Data) != "records" {
		t.Fatalf("the log ends with %v, %v", entries, err)
	}
	if &entries[0].Data[0] != &data[0] {
		t.Error("the log has a copy of the proposal")
	}
}

func TestOtherEntriesAreClonedWhole(t *testing.T) {
	entry := &raftpb.Entry{Term: new(uint64(2)), Index: new(uint64(0)), Data: []byte("records")}

	clone := proto.CloneOf(entry)

	if !proto.Equal(clone, entry) || &clone.Data[0] == &entry.Data[0] {
		t.Errorf("the clone %v differs from %v, or shares its data", clone, entry)
	}
}

// A partition's state may take a large part of a node's memory, and no limit counts a copy of it.
func TestASnapshotIsInstalledWithoutACopy(t *testing.T) {
	c, l, f, want := behind(t)

	c.restart(f)
	c.mustPropose(l, "last")
	c.expect(append(want, "last")...)

	if sm := c.sm(f); &sm.installed[0] != &sm.staged[0] {
		t.Errorf("raft has copied the %d bytes of the staged snapshot", len(sm.staged))
	}
}
