package controller

import (
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// moveAll reassigns the first partitions of a topic, as an operator does.
func (b *balanced) moveAll(topic string, partitions int32, to ...int32) {
	b.t.Helper()
	for i := range partitions {
		move := []Reassignment{{Topic: topic, Partition: i, Nodes: to}}
		wantErr(b.t, "moving", b.c.Reassign(testContext(b.t), move, true)[0].Err, nil)
	}
}

// The manual's "Replace a node under a new id" drains the lost node.
func TestThrottledReassignmentsHoldUpNoDrainOfALostNode(t *testing.T) {
	b := newBalanced(t, 7, placed("moved", maxConcurrentMoves, 1), placed("bystander", 1, 2, 3, 4))
	wantErr(t, "throttling", b.configure("", set(config.ReassignmentRate, "1000")), nil)
	b.moveAll("moved", maxConcurrentMoves, 7)
	b.live = []int32{1, 3, 4, 5, 6, 7}
	wantErr(t, "draining", b.configure("2", set(config.Drain, "true")), nil)
	b.lose(2)
	b.wantFullSpeed("bystander")
}

// The planner puts internal topics first, and so fills the slots for rebuilds with moves that are then dropped.
func TestAThrottledDrainOfInternalPartitionsHoldsUpNoRebuild(t *testing.T) {
	b := newBalanced(t, 7, placed(metadata.OffsetsTopic, 50, 1, 5, 6), placed("bystander", 1, 2, 3, 4))
	wantErr(t, "throttling", b.configure("", set(config.ReassignmentRate, "1000")), nil)
	wantErr(t, "draining", b.configure("1", set(config.Drain, "true")), nil)
	b.step(Usage{})
	b.lose(2)
	b.wantFullSpeed("bystander")
}

// Moves that wait have no slot, so they have none to give to rebuilds.
func TestMovesThatWaitAddNoSlotsForRebuilds(t *testing.T) {
	const many = 4 * maxConcurrentMoves
	b := newBalanced(t, 7, placed("waits", many, 1), placed("t", 2*many, 2, 3, 4))
	wantErr(t, "throttling", b.configure("", set(config.ReassignmentRate, "1000")), nil)
	b.moveAll("waits", many, 7)
	b.live = []int32{1, 2, 3, 4, 5, 6}
	b.lose(2)

	rebuilding := 0
	for _, p := range b.c.machine.Image().Topics.At("t").Partitions {
		if p.Change != nil {
			rebuilding++
		}
	}
	if rebuilding > maxConcurrentMoves {
		t.Errorf("%d rebuilds run at a time, want at most %d", rebuilding, maxConcurrentMoves)
	}
}
