package node

import (
	"encoding/binary"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/storage/wal"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// A replica's write-ahead log is damaged, and its segment has the only healthy copy of a batch. It is
// kept until the others have the batch again.
func TestAFencedReplicaWithTheOnlySoundCopyIsKept(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes, c := withOrders(t, 20, 0)
	leader := leaderOf(t, nodes, "orders", 0)
	files := map[*testNode]string{}
	var fenced *testNode
	for _, n := range nodes {
		files[n] = n.segmentWith(t, "orders", "value 19")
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
		poll.Until(t, bound, "the damage is found", func() bool { return n == fenced || n.core.Load().partitions.Health().Damaged > 0 })
	}
	fenced.start()
	replaced := func() bool { return strings.Contains(fenced.log.String(), "replacing a corrupt replica") }
	poll.Until(t, bound, "the node has an answer", func() bool {
		return replaced() || strings.Contains(fenced.log.String(), "leader has corrupt records")
	})
	if replaced() {
		poll.Until(t, bound, "the file is deleted", func() bool { _, err := vfs.ReadFile(fenced.fs, files[fenced], 1<<20); return err != nil })
		t.Fatal("the only sound copy was deleted")
	}
	if !strings.Contains(fenced.read(t, files[fenced]), "value 7") {
		t.Fatal("the record is gone")
	}

	leader.stop() // the operator restores the file, as docs/data-corruption.md says
	flip(leader)
	leader.start()
	poll.NoError(t, bound, func() error {
		if now, ok := fenced.core.Load().partitions.Lookup("orders", 0); !ok || now.ReplicaID() == p.ReplicaID() {
			return fmt.Errorf("the replica is not replaced")
		}
		return nil
	})
	if got := consume(t, nodes, "orders", 0, 20); len(got) != 20 {
		t.Errorf("%d records", len(got))
	}
}

// A partition is to keep only a replica whose repair takes long. The healthy ones stay until it ends.
func TestSoundReplicasStayUntilTheRemainingOneIsRepaired(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	shrinkToADamagedReplica(t, false)
}

// A new leader has had no report of the damage yet when it goes on with the change.
func TestSoundReplicasStayUnderANewLeader(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	shrinkToADamagedReplica(t, true)
}

func shrinkToADamagedReplica(t *testing.T, newLeader bool) {
	nodes, c := withOrders(t, 20, 0, steady)
	leader := leaderOf(t, nodes, "orders", 0)
	bad := nodes[int(leader.cfg.ID())%len(nodes)]
	file := bad.segmentWith(t, "orders", "value 19")
	disk := bad.fs.(*vfs.Mem)
	slow := disk.Inject(vfs.Fault{Ops: vfs.OpCreate, Match: path.Join(path.Dir(file), "0*.*.log"), Count: -1})
	if err := disk.FlipBit(file, int64(strings.Index(bad.read(t, file), "value 7")), 4); err != nil {
		t.Fatal(err)
	}
	scrubOften(t, c)
	r, _ := leader.core.Load().RaftGroups().Group(partitionOf(leader, "orders", 0).Group)
	poll.Until(t, bound, "the leader knows of the damage", func() bool {
		unfit := make(chan bool, 1)
		r.Progress(func(_ uint64, all []multiraft.Progress, _ error) {
			unfit <- slices.ContainsFunc(all, func(p multiraft.Progress) bool { return p.Ineligible })
		})
		return <-unfit
	})
	reassign(t, leader, "orders", 0, bad.cfg.ID())
	moved := func() error { return onNodes(nodes, "orders", 0, bad.cfg.ID()) }
	poll.Until(t, bound, "the change ends or waits", func() bool {
		return moved() == nil || strings.Contains(leader.log.String(), "is repaired")
	})
	if moved() == nil {
		t.Fatal("all sound copies were deleted")
	}
	if newLeader {
		next := nodes[int(bad.cfg.ID())%len(nodes)]
		ended := func() bool { return partitionOf(next, "orders", 0).Change == nil }
		poll.Until(t, bound, "the change ends or waits again", func() bool {
			r.TransferLeadership(next.cfg.ID())
			return ended() || strings.Contains(next.log.String()+bad.log.String(), "is repaired")
		})
		if ended() {
			t.Fatal("only the damaged replica is a member, and nothing can repair it")
		}
	}
	slow.Remove()
	poll.NoError(t, bound, moved)
	if got := consume(t, nodes, "orders", 0, 20); len(got) != 20 {
		t.Errorf("%d records", len(got))
	}
}

// Two of five replicas have the same batch damaged, and only these are to stay. A new leader must
// know of both before it goes on with the change.
func TestSoundReplicasStayForTwoDamagedOnesUnderANewLeader(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes := newTestCluster(t, 5, steady)
	startAll(nodes)
	c := client(t, nodes)
	createTopics(t, c, 1, 5, "orders")
	produce(t, c, "orders", 0, "value")
	leader := leaderOf(t, nodes, "orders", 0)
	rest := slices.DeleteFunc(slices.Clone(nodes), func(n *testNode) bool { return n == leader })
	bad, next := rest[:2], rest[2]
	for _, n := range bad {
		file, disk := n.segmentWith(t, "orders", "value"), n.fs.(*vfs.Mem)
		disk.Inject(vfs.Fault{Ops: vfs.OpCreate, Match: path.Join(path.Dir(file), "0*.*.log"), Count: -1})
		if err := disk.FlipBit(file, int64(strings.Index(n.read(t, file), "value")), 4); err != nil {
			t.Fatal(err)
		}
	}
	scrubOften(t, c)
	r, _ := leader.core.Load().raft.Lookup("orders", 0)
	poll.Until(t, bound, "the leader knows of the damage", func() bool {
		damaged := make(chan int, 1)
		r.Progress(func(_ uint64, all []multiraft.Progress, _ error) {
			damaged <- len(slices.DeleteFunc(all, func(p multiraft.Progress) bool { return !p.Damaged }))
		})
		return <-damaged == len(bad)
	})
	reassign(t, leader, "orders", 0, bad[0].cfg.ID(), bad[1].cfg.ID())
	waits := func(n *testNode) bool { return strings.Contains(n.log.String(), "is repaired") }
	poll.Until(t, bound, "the change waits", func() bool { return waits(leader) })
	ended := func() bool { return partitionOf(next, "orders", 0).Change == nil }
	poll.Until(t, bound, "the change ends or waits again", func() bool {
		r.TransferLeadership(next.cfg.ID())
		return ended() || slices.ContainsFunc(rest, waits)
	})
	if ended() {
		t.Fatal("only damaged replicas are members, and nothing can repair them")
	}
}

// withKeptReplica has a partition give up a replica whose node is down, and that has the only healthy
// copy of a batch. The node returns, and keeps the file. flip damages or restores a node's batch.
// If moved is set, the replica has come to its node by a move.
func withKeptReplica(t *testing.T, moved bool) (nodes []*testNode, leader, sound *testNode, flip func(*testNode), deleted func() bool) {
	t.Helper()
	nodes, c := withOrders(t, 20, 0)
	leader = leaderOf(t, nodes, "orders", 0)
	other := nodes[int(leader.cfg.ID())%len(nodes)]
	sound = nodes[int(leader.cfg.ID()+1)%len(nodes)]
	if moved {
		for _, ids := range [][]int32{{leader.cfg.ID(), other.cfg.ID()}, {leader.cfg.ID(), other.cfg.ID(), sound.cfg.ID()}} {
			reassign(t, leader, "orders", 0, ids...)
			poll.NoError(t, bound, func() error { return onNodes(nodes, "orders", 0, ids...) })
		}
	}
	files := map[*testNode]string{}
	for _, n := range nodes {
		files[n] = n.segmentWith(t, "orders", "value 19")
	}
	flip = func(n *testNode) {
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
		poll.Until(t, bound, "the damage is found", func() bool { return n.core.Load().partitions.Health().Damaged > 0 })
	}
	reassign(t, leader, "orders", 0, leader.cfg.ID(), other.cfg.ID())
	poll.NoError(t, bound, func() error { return onNodes(stay, "orders", 0, leader.cfg.ID(), other.cfg.ID()) })
	sound.start()
	deleted = func() bool { _, err := vfs.ReadFile(sound.fs, files[sound], 1<<20); return err != nil }
	poll.Until(t, bound, "the node has an answer", func() bool {
		return deleted() || strings.Contains(sound.log.String(), "leader has corrupt records")
	})
	if deleted() {
		t.Fatal("the only sound copy was deleted")
	}
	return nodes, leader, sound, flip, deleted
}

// The files stay until the leader has the batch again.
func TestARemovedReplicaWithTheOnlySoundCopyIsKept(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes, leader, _, flip, deleted := withKeptReplica(t, false)
	leader.stop()
	flip(leader) // the operator restores the file
	leader.start()
	poll.Until(t, bound, "the replica is deleted", deleted)
	if got := consume(t, nodes, "orders", 0, 20); len(got) != 20 {
		t.Errorf("%d records", len(got))
	}
}

// The node asks about its kept replica again and again. That writes nothing to the partition's log.
func TestQuestionsAboutAKeptReplicaWriteNoEntries(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes, _, sound, _, _ := withKeptReplica(t, false)
	question := binary.AppendUvarint(nil, partitionOf(sound, "orders", 0).Group)
	poll.NoError(t, bound, func() error { // a new leader writes an entry
		leader := leaderOf(t, nodes, "orders", 0)
		r, _ := leader.core.Load().raft.Lookup("orders", 0)
		before := r.Status().Commit
		for range 20 {
			answer, err := sound.client.Call(testContext(t), leader.cfg.ID(), rpc.MethodMembers, question)
			if err != nil || !slices.Equal(answer, []byte{2}) {
				return fmt.Errorf("the answer is %v: %w", answer, err)
			}
		}
		if after := r.Status().Commit; after != before {
			return fmt.Errorf("%d entries", after-before)
		}
		return nil
	})
}

// The metadata do not name a kept replica, so its node can be removed. Its files stay for the
// operator, even if the node is started again.
func TestAKeptReplicaOutlivesTheRemovalOfItsNode(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	_, leader, sound, _, deleted := withKeptReplica(t, false)
	sound.stop()
	poll.NoError(t, bound, func() error {
		err := leader.core.Load().controller.RemoveNode(testContext(t), sound.cfg.ID())
		if errors.Is(err, controller.ErrUnknownNode) { // an earlier request was answered late
			return nil
		}
		return err
	})
	if sound.open() == nil {
		poll.Until(t, bound, "the node is refused", func() bool { return sound.Err() != nil })
		sound.stop()
	}
	if deleted() {
		t.Error("the only sound copy was deleted")
	}
}

// Only its directory's name tells the partition of a replica that has come by a move. Neither a
// copy of the directory nor an error makes it pass for that of a deleted topic.
func TestAKeptReplicaIsNotTakenForThatOfADeletedTopic(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	for _, fault := range []string{"copy", "unreadable"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			_, _, sound, _, deleted := withKeptReplica(t, true)
			sound.stop()
			disk, topic := sound.fs.(*vfs.Mem), path.Join(sound.cfg.DataDir, "topics", "orders")
			names, err := disk.List(topic)
			if err != nil {
				t.Fatal(err)
			}
			if fault == "unreadable" {
				disk.Inject(vfs.Fault{Ops: vfs.OpStat, Match: topic, Count: 1})
			} else if err := disk.MkdirAll(path.Join(topic+".bak", names[0])); err != nil {
				t.Fatal(err)
			}
			answers := func() int {
				return strings.Count(sound.log.String(), "replica is kept") + strings.Count(sound.log.String(), "are left over")
			}
			for range 2 { // the first start would remove the log, the second the files
				before := answers()
				sound.start()
				poll.Until(t, bound, "the node has decided", func() bool { return answers() > before || len(sound.wal.Groups()) == 1 })
				sound.stop()
			}
			if deleted() {
				t.Error("the only sound copy was deleted")
			}
		})
	}
}
