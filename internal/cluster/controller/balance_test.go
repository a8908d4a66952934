package controller

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/gossip"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// laterClock is the system's clock, set forward.
type laterClock struct {
	clock.System
	ahead atomic.Int64
}

func (c *laterClock) Now() time.Time { return c.System.Now().Add(time.Duration(c.ahead.Load())) }

// balanced is a cluster whose moves end at once.
type balanced struct {
	t    *testing.T
	c    *Controller
	clk  *laterClock
	live []int32
}

func newBalanced(t *testing.T, nodes int, topics ...NewTopic) *balanced {
	b := &balanced{t: t, clk: &laterClock{}}
	for id := range nodes {
		b.live = append(b.live, int32(id+1))
	}
	fc := newFakeCluster(t, testImage(nodes), nodes, func(c *Config) {
		c.Clock, c.Live = b.clk, func() []int32 { return b.live }
		c.StaticConfigs = map[string]string{config.PartitionAbsence: "60000"}
	})
	b.c = fc.ctl(1)
	mustCreate(t, b.c, topics...)
	clear(b.c.pins.until) // The topics count as old, even those with an explicit assignment.
	return b
}

// run balances empty partitions until nothing moves any more, and returns how many replicas were copied.
func (b *balanced) run() (copied int) {
	b.t.Helper()
	use := Usage{Bytes: map[uint64]int64{}}
	for group := range b.c.machine.Image().Groups.All() {
		use.Bytes[group] = 0
	}

	if _, err := b.c.Balance(testContext(b.t), use); err != nil { // it learns who is there
		b.t.Fatal(err)
	}
	if err := b.c.Grow(testContext(b.t), nil); err != nil {
		b.t.Fatal(err)
	}
	b.clk.ahead.Add(int64(2 * time.Minute))
	for range 1000 {
		more, err := b.c.Balance(testContext(b.t), use)
		if err != nil {
			b.t.Fatal(err)
		}
		moving := 0
		for _, ref := range b.c.machine.Image().Groups.All() {
			dead := func(r metadata.Replica) bool { return !slices.Contains(b.live, r.Node) }
			if p := ref.Partition; p.Change != nil && !slices.ContainsFunc(p.Target(), dead) { // otherwise it can't end
				moving, copied = moving+1, copied+len(p.Change.Adding)
				if err := b.c.EndChange(testContext(b.t), p.Group, p.Change.Number, p.Change.Target); err != nil {
					b.t.Fatal(err)
				}
			}
		}
		if moving > maxConcurrentMoves {
			b.t.Fatalf("%d partitions move at a time", moving)
		}
		if !more {
			return copied
		}
	}
	b.t.Fatal("it does not settle")
	return 0
}

func (b *balanced) held() map[int32]int {
	held := map[int32]int{}
	for _, ref := range b.c.machine.Image().Groups.All() {
		for _, id := range ref.Partition.Nodes() {
			held[id]++
		}
	}
	return held
}

func (b *balanced) configure(broker string, op config.Op) error {
	return b.c.AlterConfigs(testContext(b.t), []ConfigChange{{Resource: Resource{Type: ResourceBroker, Name: broker}, Ops: []config.Op{op}}}, false)[0].Err
}

func TestPartitionsMoveToWhereNodesAre(t *testing.T) {
	b := newBalanced(t, 4, NewTopic{Name: "t", Partitions: 40, ReplicationFactor: 3})
	if n := b.run(); n != 0 {
		t.Fatalf("%d replicas of a new topic were moved", n)
	}
	b.live = []int32{1, 2, 3}
	if n := b.run(); n != 30 { // the clock has gone on for longer than the node may be away
		t.Errorf("%d replicas were made anew for those of a node that stays away, want 30", n)
	}
	if held := b.held(); held[4] != 0 || held[1] != 40 {
		t.Errorf("replicas by node: %v", held)
	}
	b.live = []int32{1, 2, 3, 4}
	if b.run(); b.held()[4] < 28 {
		t.Errorf("a node that is back holds %v", b.held())
	}
	if n := b.run(); n != 0 {
		t.Errorf("%d replicas move in a cluster that is even", n)
	}
}

// Replicas that were on their way to a node that died for good come to others.
func TestMovesToALostNodeEnd(t *testing.T) {
	b := newBalanced(t, 4, NewTopic{Name: "t", Partitions: 40, ReplicationFactor: 3})
	var moves []Reassignment
	for _, p := range b.c.machine.Image().Topics.At("t").Partitions {
		if nodes := p.Nodes(); !slices.Contains(nodes, 4) {
			moves = append(moves, Reassignment{Topic: "t", Partition: p.Index, Nodes: []int32{nodes[0], nodes[1], 4}})
		}
	}
	for range 2 { // there are more than may move at a time
		b.c.Reassign(testContext(t), moves, true)
	}
	b.live = []int32{1, 2, 3}
	if b.run(); b.held()[4] != 0 {
		t.Errorf("replicas by node: %v", b.held())
	}
}

// Who moves everything off a node, to remove it, must not see it come back.
func TestNothingUndoesWhatWasOrdered(t *testing.T) {
	b := newBalanced(t, 4, NewTopic{Name: "t", Partitions: 12, ReplicationFactor: 1})
	b.run()
	var moves []Reassignment
	for _, p := range b.c.machine.Image().Topics.At("t").Partitions {
		if p.Replicas[0].Node == 4 {
			moves = append(moves, Reassignment{Topic: "t", Partition: p.Index, Nodes: []int32{1}})
		}
	}
	for _, r := range b.c.Reassign(testContext(t), moves, true) {
		if r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	for range 3 {
		if b.run(); b.held()[4] != 0 {
			t.Fatalf("replicas by node: %v", b.held())
		}
	}
	b.clk.ahead.Add(int64(10 * time.Minute))
	if b.run(); b.held()[4] == 0 {
		t.Errorf("the node stays unused: %v", b.held())
	}
}

func TestPausedMeansNothingMoves(t *testing.T) {
	b := newBalanced(t, 4, NewTopic{Name: "t", Partitions: 12, ReplicationFactor: 1})
	if err := b.configure("", set(config.PartitionBalance, "false")); err != nil {
		t.Fatal(err)
	}
	b.live = []int32{1, 2, 3}
	if n := b.run(); n != 0 {
		t.Errorf("%d replicas moved", n)
	}
	if err := b.configure("3", set(config.PartitionBalance, "false")); !errors.Is(err, ErrInvalidRequest) {
		t.Errorf("paused on one node: %v", err)
	}
}

func TestDrainedNodeGetsEmptyAndNothingNew(t *testing.T) {
	b := newBalanced(t, 4, NewTopic{Name: "t", Partitions: 40, ReplicationFactor: 3},
		NewTopic{Name: "__consumer_offsets", Partitions: 10, ReplicationFactor: 3})
	if err := b.configure("4", set(config.Drain, "true")); err != nil {
		t.Fatal(err)
	}
	mustCreate(t, b.c, NewTopic{Name: "new", Partitions: 10, ReplicationFactor: 3})
	for _, p := range b.c.machine.Image().Topics.At("new").Partitions {
		if slices.Contains(p.Nodes(), 4) {
			t.Fatalf("a new partition is on %v", p.Nodes())
		}
	}
	if b.run(); b.held()[4] != 0 {
		t.Fatalf("replicas by node: %v", b.held())
	}
	if err := b.configure("3", set(config.Drain, "true")); !errors.Is(err, ErrPolicy) || !strings.Contains(err.Error(), "has 3 replicas") {
		t.Errorf("draining one more: %v", err)
	}
	if err := b.configure("", set(config.Drain, "true")); !errors.Is(err, ErrInvalidRequest) {
		t.Errorf("draining all: %v", err)
	}
	if r := b.c.Reassign(testContext(t), []Reassignment{{Topic: "t", Partition: 0, Nodes: []int32{1, 2, 4}}},
		false); !errors.Is(r[0].Err, ErrInvalidAssignment) {
		t.Errorf("a replica for a drained node: %v", r[0].Err)
	}
	if err := b.configure("4", unset(config.Drain)); err != nil {
		t.Fatal(err)
	}
	if b.run(); b.held()[4] < 40 {
		t.Errorf("back again, it holds %v", b.held())
	}
}

// A vote goes from a drained node to one that stays.
func TestDrainedNodeGivesItsVoteAway(t *testing.T) {
	img := metadata.Empty()
	for id := range int32(4) {
		img.Nodes[id+1] = &metadata.Node{ID: id + 1, Voter: id < 3}
	}
	img.BrokerConfigs = map[int32]map[string]string{2: {config.Drain: "true"}}
	var g growth
	if got := g.voters(img, []int32{1, 3, 4}, time.Now()); !slices.Equal(got, []int32{1, 3, 4}) {
		t.Errorf("voters %v", got)
	}
}

// step starts the next moves, and ends none.
func (b *balanced) step(use Usage) {
	b.t.Helper()
	if err := b.c.Grow(testContext(b.t), nil); err != nil {
		b.t.Fatal(err)
	}
	if _, err := b.c.Balance(testContext(b.t), use); err != nil {
		b.t.Fatal(err)
	}
}

// placed is a topic whose partitions are all on the same nodes.
func placed(name string, partitions int, nodes ...int32) NewTopic {
	all := slices.Repeat([][]int32{nodes}, partitions)
	return NewTopic{Name: name, Partitions: -1, ReplicationFactor: -1, Assignments: all}
}

// A node dies while it is drained. Its partitions with one replica can't move any more. The other
// partitions must still get their third replica back.
func TestMovesWithoutAMajorityHoldUpNoOthers(t *testing.T) {
	b := newBalanced(t, 4, placed("a", maxConcurrentMoves, 4), placed("b", 1, 1, 2, 4))
	wantErr(t, "draining", b.configure("4", set(config.Drain, "true")), nil)
	b.step(Usage{})
	b.live = []int32{1, 2, 3}
	b.step(Usage{})
	if p := b.c.machine.Image().Topics.At("b").Partitions[0]; p.Change == nil {
		t.Errorf("b-0 stays on the nodes %v", p.Nodes())
	}
}

// While the balance is paused, a dead node is never given up. Moves to it must not stop a drain.
func TestMovesToAnAbsentNodeHoldUpNoDrain(t *testing.T) {
	b := newBalanced(t, 4, placed("a", maxConcurrentMoves, 1), placed("b", 1, 3))
	wantErr(t, "pausing", b.configure("", set(config.PartitionBalance, "false")), nil)
	for i := range int32(maxConcurrentMoves) {
		move := []Reassignment{{Topic: "a", Partition: i, Nodes: []int32{4}}}
		wantErr(t, "moving", b.c.Reassign(testContext(t), move, true)[0].Err, nil)
	}
	b.live = []int32{1, 2, 3}
	wantErr(t, "draining", b.configure("3", set(config.Drain, "true")), nil)
	b.step(Usage{})
	if p := b.c.machine.Image().Topics.At("b").Partitions[0]; p.Change == nil {
		t.Errorf("b-0 stays on the nodes %v", p.Nodes())
	}
}

// A report of a disk does not show the bytes that are still to be copied to it.
func TestMovesUnderWayCountForTheirDisk(t *testing.T) {
	b := newBalanced(t, 2, placed("t", 8, 2))
	reports := map[int32]*gossip.Report{
		1: {DiskSize: 1000, DiskFree: 500},
		2: {DiskSize: 1000, DiskFree: 200},
	}
	parts := func() []*metadata.Partition { return b.c.machine.Image().Topics.At("t").Partitions }
	for _, p := range parts() {
		r := gossip.ReplicaReport{RaftGroup: p.Group, Bytes: 100}
		reports[2].Replicas = append(reports[2].Replicas, r)
	}
	var use Usage
	use.Add(b.clk.Now(), reports)
	plans := func(when string) {
		t.Helper()
		for range 8 {
			b.clk.ahead.Add(int64(idleInterval))
			b.step(use)
		}
		if n := b.held()[1]; n != 2 {
			t.Fatalf("%s, node 1 gets %d partitions, and has space for 2", when, n)
		}
	}
	plans("before a move has ended")
	for _, p := range parts() {
		if c := p.Change; c != nil {
			wantErr(t, "ending", b.c.EndChange(testContext(t), p.Group, c.Number, c.Target), nil)
		}
	}
	plans("before the next report")
}

// Moves to a full disk can't end. They must not stop the moves that relieve it.
func TestMovesToAFullDiskHoldUpNoRelief(t *testing.T) {
	b := newBalanced(t, 3, placed("a", maxConcurrentMoves, 1), placed("b", 1, 3))
	for i := range int32(maxConcurrentMoves) {
		move := []Reassignment{{Topic: "a", Partition: i, Nodes: []int32{3}}}
		wantErr(t, "moving", b.c.Reassign(testContext(t), move, true)[0].Err, nil)
	}
	large := func() *metadata.Partition { return b.c.machine.Image().Topics.At("b").Partitions[0] }
	var use Usage
	use.Add(b.clk.Now(), map[int32]*gossip.Report{
		3: {DiskSize: 1000, Replicas: []gossip.ReplicaReport{{RaftGroup: large().Group, Bytes: 500}}},
	})
	b.step(use)
	b.clk.ahead.Add(int64(time.Hour))
	if b.step(use); large().Change == nil {
		t.Error("b-0 stays on the full disk")
	}
}

// reportOf returns the report of a disk with all partitions of topic t.
func (b *balanced) reportOf(size, free, each uint64) *gossip.Report {
	r := &gossip.Report{DiskSize: size, DiskFree: free}
	for _, p := range b.c.machine.Image().Topics.At("t").Partitions {
		r.Replicas = append(r.Replicas, gossip.ReplicaReport{RaftGroup: p.Group, Bytes: each})
	}
	return r
}

// One move relieves the disk. Its report shows that only after the move has ended.
func TestBytesThatLeaveADiskCountForIt(t *testing.T) {
	b := newBalanced(t, 3, placed("t", 8, 2))
	b.live = []int32{1, 2} // nothing moves for an even load
	wantErr(t, "configuring", b.configure("", set(config.PartitionAbsence, "86400000")), nil)
	var use Usage
	use.Add(b.clk.Now(), map[int32]*gossip.Report{2: b.reportOf(1000, 200, 100)})
	for _, when := range []string{"before a move has ended", "before the next report"} {
		for range 4 {
			b.clk.ahead.Add(int64(idleInterval))
			b.step(use)
		}
		if n := b.held()[1]; n != 1 {
			t.Fatalf("%s, %d partitions leave the disk, and one is enough", when, n)
		}
		for _, p := range b.c.machine.Image().Topics.At("t").Partitions {
			if c := p.Change; c != nil {
				wantErr(t, "ending", b.c.EndChange(testContext(t), p.Group, c.Number, c.Target), nil)
			}
		}
	}
}

// A node restarts, or is too busy to report in time.
func TestAFullDiskGetsNothingWhileItsReportIsMissing(t *testing.T) {
	b := newBalanced(t, 2, placed("t", 8, 1))
	var use Usage
	own := b.reportOf(10_000, 9000, 100)
	use.Add(b.clk.Now(), map[int32]*gossip.Report{1: own, 2: {DiskSize: 1000, DiskFree: 50}})
	use.Add(b.clk.Now(), map[int32]*gossip.Report{1: own, 2: nil})
	for range 2 {
		b.clk.ahead.Add(int64(idleInterval))
		b.step(use)
	}
	if n := b.held()[2]; n != 0 {
		t.Errorf("%d partitions move to the full disk", n)
	}
}

func TestAnExplicitAssignmentPausesBalancingOfItsTopic(t *testing.T) {
	topic := []NewTopic{placed("new", 12, 1, 2, 3)}
	more := []NewPartitions{{Name: "t", Count: 24, Assignments: topic[0].Assignments}}
	unassigned := []NewPartitions{{Name: "t", Count: 13}}
	invalid := []NewPartitions{{Name: "t", Count: 13, Assignments: [][]int32{{1, 2, 9}}}}
	ctx := testContext(t)
	for _, c := range []struct {
		name    string
		request func(*Controller)
		topic   string
		pauses  bool
	}{
		{"a new topic", func(c *Controller) { c.CreateTopics(ctx, topic, false) }, "new", true},
		{"more partitions", func(c *Controller) { c.CreatePartitions(ctx, more, false) }, "t", true},
		{"a dry run", func(c *Controller) { c.CreatePartitions(ctx, more, true) }, "t", false},
		{"a rejected assignment", func(c *Controller) { c.CreatePartitions(ctx, invalid, false) }, "t", false},
		{"no assignment", func(c *Controller) { c.CreatePartitions(ctx, unassigned, false) }, "t", false},
	} {
		b := newBalanced(t, 3, placed("t", 12, 1, 2, 3))
		reorders := func() bool {
			b.run()
			for _, p := range b.c.machine.Image().Topics.At(c.topic).Partitions[:12] {
				if p.Nodes()[0] != 1 {
					return true
				}
			}
			return false
		}
		c.request(b.c)
		if got := reorders(); got == c.pauses {
			t.Errorf("%s: replicas were reordered: %v", c.name, got)
		}
		b.clk.ahead.Add(int64(b.c.cfg.ManualMovePause))
		if !reorders() {
			t.Errorf("%s: balancing does not resume", c.name)
		}
	}
}

// An application creates a topic with an explicit assignment every few minutes.
func TestAnExplicitAssignmentDoesNotPauseOtherTopics(t *testing.T) {
	b := newBalanced(t, 2, placed("t", 8, 1))
	mustCreate(t, b.c, placed("new", 2, 1))
	if b.run() == 0 {
		t.Error("no replica moves to the empty node")
	}
	for _, p := range b.c.machine.Image().Topics.At("new").Partitions {
		if p.Nodes()[0] != 1 {
			t.Errorf("new-%d has moved to %v", p.Index, p.Nodes())
		}
	}
}

func TestAnExplicitAssignmentDoesNotKeepADiskFull(t *testing.T) {
	b := newBalanced(t, 2)
	mustCreate(t, b.c, placed("t", 8, 2))
	var use Usage
	use.Add(b.clk.Now(), map[int32]*gossip.Report{2: b.reportOf(1000, 200, 100)})
	for range 2 {
		b.clk.ahead.Add(int64(idleInterval))
		b.step(use)
	}
	if n := b.held()[1]; n != 1 {
		t.Errorf("%d partitions leave the full disk, want 1", n)
	}
}
