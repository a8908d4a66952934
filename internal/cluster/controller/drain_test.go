package controller

import (
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/gossip"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// Node 1 has the fewest replicas of topic b, and no memory for more. The controller refuses a move
// to it, so a plan must choose node 2.
func TestADrainAvoidsANodeWithoutMemory(t *testing.T) {
	b := newBalanced(t, 3, placed("a", 4, 1), placed("b", 2, 3))
	b.c.cfg.MostReplicas = 4
	wantErr(t, "pausing", b.configure("", set(config.PartitionBalance, "false")), nil)
	wantErr(t, "draining", b.configure("3", set(config.Drain, "true")), nil)
	if b.run(); b.held()[2] != 2 {
		t.Errorf("replicas by node: %v", b.held())
	}
}

func TestADrainThatCannotEndIsRefused(t *testing.T) {
	drain := func(node string) ConfigChange {
		ops := []config.Op{set(config.Drain, "true")}
		return ConfigChange{Resource: Resource{Type: ResourceBroker, Name: node}, Ops: ops}
	}
	for _, c := range []struct {
		name  string
		nodes int
		want  error
	}{{"one spare node", 4, ErrPolicy}, {"two spare nodes", 5, nil}} {
		for _, when := range []string{"in one request", "before the moves", "during the moves"} {
			t.Run(c.name+" "+when, func(t *testing.T) {
				b := newBalanced(t, c.nodes, placed("t", 2, 1, 2, 3))
				changes := []ConfigChange{drain("2"), drain("3")}
				if when != "in one request" {
					wantErr(t, "first", b.c.AlterConfigs(testContext(t), changes[:1], false)[0].Err, nil)
					changes = changes[1:]
				}
				if when == "during the moves" {
					b.step(Usage{})
				}
				results := b.c.AlterConfigs(testContext(t), changes, false)
				wantErr(t, "second", results[len(results)-1].Err, c.want)
			})
		}
	}
	t.Run("no memory", func(t *testing.T) {
		b := newBalanced(t, 2, placed("a", 3, 1), placed("b", 2, 2))
		b.c.cfg.MostReplicas = 4
		wantErr(t, "draining", b.configure("2", set(config.Drain, "true")), ErrPolicy)
	})
}

// Node 1 is drained, node 2 dies, and only node 4 can take a replica. That must be the dead one, or
// the partition is left with two replicas that run.
func TestADeadReplicaIsRebuiltBeforeADrainedOne(t *testing.T) {
	b := newBalanced(t, 4, placed("t", 3*maxConcurrentMoves, 1, 2, 3))
	wantErr(t, "draining", b.configure("1", set(config.Drain, "true")), nil)
	b.live = []int32{1, 3, 4}
	if err := b.c.Grow(testContext(t), nil); err != nil {
		t.Fatal(err)
	}
	b.clk.ahead.Add(int64(voterAbsence / 2))
	for range 4 {
		b.step(Usage{})
	}
	moving, dead := 0, 0
	for _, p := range b.c.machine.Image().Topics.At("t").Partitions {
		if _, removing := p.Moves(); p.Change != nil {
			if moving++; !slices.Contains(removing, 2) {
				dead++
			}
		}
	}
	if moving != maxConcurrentMoves || dead > 0 {
		t.Errorf("%d partitions move, and %d of them keep the dead node", moving, dead)
	}
}

// A partition with five replicas keeps one of two dead nodes. Its move runs, so it counts.
func TestMovesThatKeepADeadNodeCountForTheLimit(t *testing.T) {
	b := newBalanced(t, 6, placed("t", 3*maxConcurrentMoves, 1, 2, 3, 4, 5))
	b.live = []int32{1, 2, 3, 6}
	for range 4 {
		b.step(Usage{})
		b.clk.ahead.Add(int64(voterAbsence / 4))
	}
	if n := b.held()[6]; n != maxConcurrentMoves {
		t.Errorf("%d partitions move at a time", n)
	}
}

// A move goes on if only a minority of the replicas is damaged, so it counts for the limit.
func TestMovesWithASoundMajorityCountForTheLimit(t *testing.T) {
	for damaged, want := range map[int]int{1: maxConcurrentMoves, 2: 2 * maxConcurrentMoves} {
		b := newBalanced(t, 4, placed("t", 2*maxConcurrentMoves, 1, 2, 3))
		reports := map[int32]*gossip.Report{1: {}, 2: {}}
		for _, p := range b.c.machine.Image().Topics.At("t").Partitions {
			for _, r := range p.Replicas[:damaged] {
				reports[r.Node].Unhealthy = append(reports[r.Node].Unhealthy, r.ID)
			}
		}
		var use Usage
		use.Add(b.clk.Now(), reports)
		use.Add(b.clk.Now(), map[int32]*gossip.Report{1: nil, 2: nil})
		wantErr(t, "draining", b.configure("1", set(config.Drain, "true")), nil)
		for range 3 {
			b.step(use)
		}
		if n := b.held()[4]; n != want {
			t.Errorf("with %d damaged replicas each, %d partitions move", damaged, n)
		}
	}
}

func TestATopicAvoidsANodeThatIsDrainedInTheSameRound(t *testing.T) {
	c := newBalanced(t, 2).c
	r := newRound(c, c.machine.Image())
	drain := &controllerpb.AskAlterConfigs_Change{Type: int32(ResourceBroker), Resource: "2",
		Ops: []*controllerpb.AskAlterConfigs_Op{{Name: config.Drain, Value: ptr("true")}}}
	topic := &controllerpb.AskCreateTopics_Topic{Name: "t", Partitions: 4, ReplicationFactor: 1}
	for i, a := range []*controllerpb.Ask{
		{What: &controllerpb.Ask_AlterConfigs{AlterConfigs: &controllerpb.AskAlterConfigs{
			Changes: []*controllerpb.AskAlterConfigs_Change{drain}}}},
		{What: &controllerpb.Ask_CreateTopics{CreateTopics: &controllerpb.AskCreateTopics{
			Topics: []*controllerpb.AskCreateTopics_Topic{topic}}}},
	} {
		a.Id = []byte{15: byte(i + 1)}
		d, err := newDecision(a, 1)
		if err != nil {
			t.Fatal(err)
		}
		r.take(d)
	}
	if kept, drained := r.builder.Load(1).Replicas, r.builder.Load(2).Replicas; kept != 4 {
		t.Errorf("node 1 has %d replicas, and the drained node %d", kept, drained)
	}
}

// Changes return to a replica on a dead node, which their Raft groups may have removed already.
// They must not keep the drain of that node from giving them another target.
func TestChangesThatReturnToADeadNodeGetAnotherTarget(t *testing.T) {
	b := newBalanced(t, 5, placed("t", maxConcurrentMoves, 1, 2, 3))
	b.live = []int32{1, 2, 4, 5}
	for i := range int32(maxConcurrentMoves) {
		for _, nodes := range [][]int32{{1, 2}, {1, 3, 4}} {
			move := []Reassignment{{Topic: "t", Partition: i, Nodes: nodes}}
			wantErr(t, "moving", b.c.Reassign(testContext(t), move, false)[0].Err, nil)
		}
	}
	wantErr(t, "draining", b.configure("3", set(config.Drain, "true")), nil)
	b.step(Usage{})
	for _, p := range b.c.machine.Image().Topics.At("t").Partitions {
		if slices.Contains(p.Target(), p.Replicas[2]) {
			t.Fatalf("partition %d still waits for the dead node", p.Index)
		}
	}
}

// Each partition loses two dead nodes, one after the other. The limit holds meanwhile.
func TestMovesOffTwoDeadNodesKeepTheLimit(t *testing.T) {
	b := newBalanced(t, 7, placed("t", 3*maxConcurrentMoves, 1, 2, 3, 4, 5))
	b.live = []int32{1, 2, 3, 6, 7}
	for range 8 {
		b.step(Usage{})
		b.clk.ahead.Add(int64(voterAbsence / 4))
	}
	moving := 0
	for _, p := range b.c.machine.Image().Topics.At("t").Partitions {
		if p.Change != nil {
			moving++
		}
	}
	if moving != maxConcurrentMoves {
		t.Errorf("%d partitions move at a time", moving)
	}
}

// Moves keep their places as long as one of them copies. New replicas that only follow the writes
// do not count as copying.
func TestMovesKeepTheirPlacesWhileOneAdvances(t *testing.T) {
	b := newBalanced(t, 2, placed("t", 3*maxConcurrentMoves, 1))
	wantErr(t, "draining", b.configure("1", set(config.Drain, "true")), nil)
	var use Usage
	size := uint64(1000)
	report := func(copied uint64) {
		size += 10
		reports := map[int32]*gossip.Report{1: {}, 2: {}}
		for _, p := range b.c.machine.Image().Topics.At("t").Partitions {
			replica := gossip.ReplicaReport{RaftGroup: p.Group, Bytes: size}
			reports[1].Replicas = append(reports[1].Replicas, replica)
			if p.Index == 0 {
				replica.Bytes = copied
			}
			if p.Change != nil {
				reports[2].Replicas = append(reports[2].Replicas, replica)
			}
		}
		b.clk.ahead.Add(int64(stallLimit / 2))
		use.Add(b.clk.Now(), reports)
		b.step(use)
	}
	for i := range uint64(8) {
		report(100 * i)
	}
	if n := b.held()[2]; n != maxConcurrentMoves {
		t.Fatalf("%d partitions move while one of them copies", n)
	}
	for range 4 {
		report(700)
	}
	if n := b.held()[2]; n != 2*maxConcurrentMoves {
		t.Errorf("%d partitions move after a standstill", n)
	}
}

// A node without space can't replace the second dead node, so the moves count for the limit.
func TestMovesOffTwoDeadNodesKeepTheLimitBesideAFullDisk(t *testing.T) {
	b := newBalanced(t, 7, placed("t", 3*maxConcurrentMoves, 1, 2, 3, 4, 5))
	b.live = []int32{1, 2, 3, 6, 7}
	for range 4 {
		b.step(Usage{Disks: map[int32]Disk{7: {Size: 100, Free: 5}}})
		b.clk.ahead.Add(int64(voterAbsence / 4))
	}
	if n := b.held()[6]; n != maxConcurrentMoves {
		t.Errorf("%d partitions move at a time", n)
	}
}

// An old replica keeps deleted records until their whole file goes. So a new one that has caught up
// is smaller, and its share rises with every write. That is no copy. A throttled copy that gets
// less than is written still is one.
func TestNewReplicasThatFollowTheWritesDoNotAdvance(t *testing.T) {
	for copied, want := range map[uint64]int{1000: 2 * maxConcurrentMoves, 990: 2 * maxConcurrentMoves, 700: maxConcurrentMoves} {
		b := newBalanced(t, 2, placed("t", 3*maxConcurrentMoves, 1))
		wantErr(t, "draining", b.configure("1", set(config.Drain, "true")), nil)
		var use Usage
		for i := range uint64(6) {
			reports := map[int32]*gossip.Report{1: {}, 2: {}}
			for _, p := range b.c.machine.Image().Topics.At("t").Partitions {
				old := gossip.ReplicaReport{RaftGroup: p.Group, Bytes: 100_000 + 1000*i}
				reports[1].Replicas = append(reports[1].Replicas, old)
				if p.Change != nil {
					fresh := gossip.ReplicaReport{RaftGroup: p.Group, Bytes: 50_000 + copied*i}
					reports[2].Replicas = append(reports[2].Replicas, fresh)
				}
			}
			b.clk.ahead.Add(int64(stallLimit / 2))
			use.Add(b.clk.Now(), reports)
			b.step(use)
		}
		if n := b.held()[2]; n != want {
			t.Errorf("new replicas get %d of 1000 bytes: %d partitions move, want %d", copied, n, want)
		}
	}
}

// replaceOn has the replica of t-0 that is to be on a node replaced.
func (b *balanced) replaceOn(node int32) error {
	p := b.c.machine.Image().Topics.At("t").Partitions[0]
	i := slices.IndexFunc(p.Target(), func(r metadata.Replica) bool { return r.Node == node })
	return b.c.ReplaceReplica(testContext(b.t), p.Group, p.Target()[i].ID)
}

// A replacement can't be cancelled. If it waits on a node that is drained, another node gets it.
func TestADrainTakesAWaitingReplacementAway(t *testing.T) {
	drainBesideAChange(t, func(b *balanced) { wantErr(t, "replacing", b.replaceOn(3), nil) })
}

// drainBesideAChange drains node 3 after begin has started a change. Node 4 must get the replica
// once node 3's disk is full or the change stands still, and no earlier.
func drainBesideAChange(t *testing.T, begin func(*balanced)) {
	t.Helper()
	for name, use := range map[string]Usage{
		"full disk":  {Disks: map[int32]Disk{3: {Size: 100, Free: 5}}},
		"standstill": {},
	} {
		b := newBalanced(t, 4, placed("t", 1, 1, 2, 3))
		begin(b)
		wantErr(t, "draining", b.configure("3", set(config.Drain, "true")), nil)
		b.step(Usage{})
		if b.held()[4] != 0 {
			t.Errorf("%s: a change that may still end was given up", name)
		}
		if name == "standstill" {
			use.At = b.clk.Now().Add(stallLimit)
		}
		if b.step(use); b.held()[4] != 1 {
			t.Errorf("%s: replicas by node: %v", name, b.held())
		}
	}
}

// A bad disk damages one replacement after the other, until no more are made. Then its node is
// stopped and drained.
func TestADrainEndsAChangeThatHasLostTooManyReplicas(t *testing.T) {
	b := newBalanced(t, 4, placed("t", 1, 1, 2, 3))
	for range maxAdded {
		wantErr(t, "replacing", b.replaceOn(3), nil)
	}
	wantErr(t, "replacing once more", b.replaceOn(3), ErrPolicy)
	b.live = []int32{1, 2, 4}
	wantErr(t, "draining", b.configure("3", set(config.Drain, "true")), nil)
	if b.run(); b.held()[3] != 0 || b.held()[4] != 1 {
		t.Errorf("replicas by node: %v", b.held())
	}
}

// The losses on one bad disk do not count against other nodes. Otherwise the change could get no
// other target, and a damaged new replica there would hold it up for ever.
func TestABadDiskDoesNotUseUpTheReplacementsOfOtherNodes(t *testing.T) {
	b := newBalanced(t, 4, placed("t", 1, 1, 2, 3))
	for range maxAdded {
		wantErr(t, "replacing", b.replaceOn(3), nil)
	}
	move := []Reassignment{{Topic: "t", Nodes: []int32{1, 2, 4}}}
	if err := b.c.Reassign(testContext(t), move, true)[0].Err; err != nil {
		t.Errorf("moving off the bad disk: %v", err)
	}
	b.live = []int32{1, 2, 4}
	wantErr(t, "draining", b.configure("3", set(config.Drain, "true")), nil)
	b.step(Usage{})
	wantErr(t, "replacing on a good disk", b.replaceOn(4), nil)
}

// A move off node 3 is cancelled after the Raft group has removed the replica there, which must
// catch up again. If it can't, a drain of its node gives the change another target.
func TestADrainTakesAReturningReplicaAway(t *testing.T) {
	drainBesideAChange(t, func(b *balanced) {
		for _, move := range []Reassignment{{Topic: "t", Nodes: []int32{1, 2, 4}}, {Topic: "t", Cancel: true}} {
			wantErr(t, "moving", b.c.Reassign(testContext(t), []Reassignment{move}, true)[0].Err, nil)
		}
	})
}

// The disk that a drain has chosen fills up. Another node gets the replica, also if the drained
// node has only a replica of an earlier target.
func TestADrainAvoidsADiskThatFillsUp(t *testing.T) {
	for name, targets := range map[string][][]int32{
		"previous replica": {{1, 2, 3}},
		"earlier target":   {{1, 2}, {1, 2, 3}, {1, 2, 4}},
	} {
		b := newBalanced(t, 5, placed("t", 1, targets[0]...))
		for _, nodes := range targets[1:] {
			move := []Reassignment{{Topic: "t", Nodes: nodes}}
			wantErr(t, "moving", b.c.Reassign(testContext(t), move, false)[0].Err, nil)
		}
		wantErr(t, "draining", b.configure("3", set(config.Drain, "true")), nil)
		b.step(Usage{})
		use := Usage{Disks: map[int32]Disk{4: {Size: 100}}}
		if b.step(use); b.held()[4] != 1 {
			t.Errorf("%s: a move that may still end was given up: %v", name, b.held())
		}
		b.clk.ahead.Add(int64(stallLimit))
		use.At = b.clk.Now()
		if b.step(use); b.held()[4] != 0 || b.held()[5] != 1 {
			t.Errorf("%s: replicas by node: %v", name, b.held())
		}
	}
}

// An operator's move off a drained node waits for a node that is away. The well filled disks of the
// replicas that stay are not the cause, so only that node is replaced.
func TestAMoveThatWaitsForANodeKeepsItsOtherReplicas(t *testing.T) {
	b := newBalanced(t, 6, placed("t", 1, 1, 2, 3))
	wantErr(t, "pausing", b.configure("", set(config.PartitionBalance, "false")), nil)
	move := []Reassignment{{Topic: "t", Nodes: []int32{1, 2, 4}}}
	wantErr(t, "moving", b.c.Reassign(testContext(t), move, true)[0].Err, nil)
	wantErr(t, "draining", b.configure("3", set(config.Drain, "true")), nil)
	b.live = []int32{1, 2, 3, 5, 6}
	use := Usage{Disks: map[int32]Disk{1: {Size: 100, Free: 9}, 2: {Size: 100, Free: 9}}}
	for range 2 {
		b.step(use)
		b.clk.ahead.Add(int64(stallLimit))
		use.At = b.clk.Now()
	}
	if held := b.held(); held[4] != 0 || held[5]+held[6] != 1 {
		t.Errorf("replicas by node: %v", held)
	}
}

// A copy stops at the reserve, and one that starts over frees its space. So a disk that is too
// small need not look full.
func TestADrainAvoidsADiskThatIsTooSmallForTheCopy(t *testing.T) {
	for free, want := range map[uint64]int{25: 1, 50: 0} {
		b := newBalanced(t, 5, placed("t", 1, 1, 2, 3))
		wantErr(t, "draining", b.configure("3", set(config.Drain, "true")), nil)
		b.step(Usage{})
		group := b.c.machine.Image().Topics.At("t").Partitions[0].Group
		has := &gossip.Report{DiskSize: 100, DiskFree: 70, Replicas: []gossip.ReplicaReport{{RaftGroup: group, Bytes: 30}}}
		reports := map[int32]*gossip.Report{1: has, 2: has, 3: has, 4: {DiskSize: 100, DiskFree: free}, 5: {DiskSize: 100, DiskFree: 100}}
		var use Usage
		for range 6 {
			use.Add(b.clk.Now(), reports)
			b.step(use)
			b.clk.ahead.Add(int64(stallLimit))
		}
		if held := b.held(); held[5] != want || held[4] != 1-want {
			t.Errorf("%d bytes are free for 30: replicas by node: %v", free, held)
		}
	}
}

// With two replicas of three left, the loss of one disk would lose the groups' offsets, even after
// the absent node has returned. Only a drain gives the node's replicas up.
func TestInternalTopicsKeepTheReplicasOfAnAbsentNodeWithoutASpare(t *testing.T) {
	b := newBalanced(t, 3, placed(metadata.OffsetsTopic, 4, 1, 2, 3))
	b.live = []int32{1, 2}
	if b.run(); b.held()[3] != 4 {
		t.Fatalf("replicas by node: %v", b.held())
	}
	wantErr(t, "draining", b.configure("3", set(config.Drain, "true")), nil)
	if b.run(); b.held()[3] != 0 {
		t.Errorf("replicas by node after the drain: %v", b.held())
	}
}

// A replica that was never filled is no loss, and the others must not wait for it.
func TestInternalTopicsGrowWithoutANewNodeThatStaysAway(t *testing.T) {
	b := newBalanced(t, 5, placed(metadata.OffsetsTopic, 4, 1))
	for range 2 { // the votes come first
		wantErr(t, "growing", b.c.Grow(testContext(t), map[string]int{metadata.OffsetsTopic: 5}), nil)
	}
	b.live = []int32{1, 2, 3, 4}
	if b.run(); b.held()[4] != 4 || b.held()[5] != 0 {
		t.Errorf("replicas by node: %v", b.held())
	}
}
