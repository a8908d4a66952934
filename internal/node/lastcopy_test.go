package node

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/multiraft"
	"github.com/chronik-go/chronik/internal/vfs"
	"github.com/chronik-go/chronik/internal/wal"
)

// A replica's write-ahead log is damaged, and its segment has the only sound copy of a batch. It is
// kept until the others have the batch again.
func TestAFencedReplicaWithTheOnlySoundCopyIsKept(t *testing.T) {
	t.Parallel()
	nodes, c := withOrders(t, 20, 0)
	leader := leaderOf(t, nodes, "orders", 0)
	files := map[*testNode]string{}
	var fenced *testNode
	for _, n := range nodes {
		files[n] = n.segmentOf(t, "orders")
		until(t, "all records are applied", func() bool { return strings.Contains(n.read(t, files[n]), "value 19") })
		if n != leader {
			fenced = n
		}
	}
	flip := func(n *testNode) {
		at := strings.Index(n.read(t, files[n]), "alue 7") - 1
		if err := n.fs.(*vfs.Mem).FlipBit(files[n], int64(at), 4); err != nil {
			t.Fatal(err)
		}
	}
	p, _ := fenced.core.Load().partitions.Lookup("orders", 0)
	scrubOften(t, c)
	fenced.stop()
	fenced.spoilLog(t, p.Group(), wal.KindCreate, wal.KindCheckpoint)
	for _, n := range nodes {
		if n != fenced {
			flip(n)
		}
	}
	for _, n := range nodes {
		until(t, "the damage is found", func() bool { return n == fenced || n.core.Load().partitions.Health().Damaged > 0 })
	}
	fenced.start()
	replaced := func() bool { return strings.Contains(fenced.log.String(), "any more is replaced") }
	until(t, "the node has an answer", func() bool {
		return replaced() || strings.Contains(fenced.log.String(), "leader has damaged records")
	})
	if replaced() {
		until(t, "the file is deleted", func() bool { _, err := vfs.ReadFile(fenced.fs, files[fenced], 1<<20); return err != nil })
		t.Fatal("the only sound copy was deleted")
	}
	if !strings.Contains(fenced.read(t, files[fenced]), "value 7") {
		t.Fatal("the record is gone")
	}

	leader.stop() // the operator restores the file, as docs/damage.md says
	flip(leader)
	leader.start()
	eventually(t, func() error {
		if now, ok := fenced.core.Load().partitions.Lookup("orders", 0); !ok || now.ReplicaID() == p.ReplicaID() {
			return fmt.Errorf("the replica is not replaced")
		}
		return nil
	})
	if got := consume(t, nodes, "orders", 0, 20); len(got) != 20 {
		t.Errorf("%d records", len(got))
	}
}

// A partition is to keep only a replica whose repair takes long. The sound ones stay until it ends.
func TestSoundReplicasStayUntilTheRemainingOneIsRepaired(t *testing.T) {
	t.Parallel()
	nodes, c := withOrders(t, 20, 0, steady)
	leader := leaderOf(t, nodes, "orders", 0)
	bad := nodes[int(leader.cfg.ID())%len(nodes)]
	file := bad.segmentOf(t, "orders")
	until(t, "all records are applied", func() bool { return strings.Contains(bad.read(t, file), "value 19") })
	disk := bad.fs.(*vfs.Mem)
	slow := disk.Inject(vfs.Fault{Ops: vfs.OpCreate, Match: path.Join(path.Dir(file), "0*.log.*"), Count: -1})
	if err := disk.FlipBit(file, int64(strings.Index(bad.read(t, file), "value 7")), 4); err != nil {
		t.Fatal(err)
	}
	scrubOften(t, c)
	r, _ := leader.core.Load().RaftGroups().Group(partitionOf(leader, "orders", 0).Group)
	until(t, "the leader knows of the damage", func() bool {
		unfit := make(chan bool, 1)
		r.Progress(func(_ uint64, all []multiraft.Progress, _ error) {
			unfit <- slices.ContainsFunc(all, func(p multiraft.Progress) bool { return p.Unfit })
		})
		return <-unfit
	})
	reassign(t, leader, "orders", 0, bad.cfg.ID())
	moved := func() error { return onNodes(nodes, "orders", 0, bad.cfg.ID()) }
	until(t, "the change ends or waits", func() bool {
		return moved() == nil || strings.Contains(leader.log.String(), "is repaired")
	})
	if moved() == nil {
		t.Fatal("all sound copies were deleted")
	}
	slow.Remove()
	eventually(t, moved)
	if got := consume(t, nodes, "orders", 0, 20); len(got) != 20 {
		t.Errorf("%d records", len(got))
	}
}

// A partition gives up a replica whose node is down, and that has the only sound copy of a batch.
// The node returns, and keeps the files until the leader has the batch again.
func TestARemovedReplicaWithTheOnlySoundCopyIsKept(t *testing.T) {
	t.Parallel()
	nodes, c := withOrders(t, 20, 0)
	leader := leaderOf(t, nodes, "orders", 0)
	other, sound := nodes[int(leader.cfg.ID())%len(nodes)], nodes[int(leader.cfg.ID()+1)%len(nodes)]
	files := map[*testNode]string{}
	for _, n := range nodes {
		files[n] = n.segmentOf(t, "orders")
		until(t, "all records are applied", func() bool { return strings.Contains(n.read(t, files[n]), "value 19") })
	}
	flip := func(n *testNode) {
		at := strings.Index(n.read(t, files[n]), "alue 7") - 1
		if err := n.fs.(*vfs.Mem).FlipBit(files[n], int64(at), 4); err != nil {
			t.Fatal(err)
		}
	}
	scrubOften(t, c)
	sound.stop()
	stay := []*testNode{leader, other}
	for _, n := range stay {
		flip(n)
	}
	for _, n := range stay {
		until(t, "the damage is found", func() bool { return n.core.Load().partitions.Health().Damaged > 0 })
	}
	reassign(t, leader, "orders", 0, leader.cfg.ID(), other.cfg.ID())
	eventually(t, func() error { return onNodes(stay, "orders", 0, leader.cfg.ID(), other.cfg.ID()) })
	sound.start()
	deleted := func() bool { _, err := vfs.ReadFile(sound.fs, files[sound], 1<<20); return err != nil }
	until(t, "the node has an answer", func() bool {
		return deleted() || strings.Contains(sound.log.String(), "leader has damaged records")
	})
	if deleted() {
		t.Fatal("the only sound copy was deleted")
	}

	leader.stop()
	flip(leader) // the operator restores the file
	leader.start()
	until(t, "the replica is deleted", deleted)
	if got := consume(t, nodes, "orders", 0, 20); len(got) != 20 {
		t.Errorf("%d records", len(got))
	}
}
