package controller

import (
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

func (b *balanced) wantRate(t *testing.T, when string, want int64) {
	t.Helper()
	img := b.c.machine.Image()
	if got := ReassignmentRate(img, b.c.configLayers(img)); got != want {
		t.Errorf("%s, the rate is %d, want %d", when, got, want)
	}
}

func TestAThrottleLastsAsLongAsTheDrains(t *testing.T) {
	b := newBalanced(t, 4, placed("t", 2, 1), placed("u", 2*maxConcurrentMoves, 2))
	wantErr(t, "pausing", b.configure("", set(config.PartitionBalance, "false")), nil)
	wantErr(t, "throttling", b.configure("", set(config.ReassignmentRate, "1000")), nil)
	b.wantRate(t, "before the drain", 1000)

	wantErr(t, "draining", b.configure("1", set(config.Drain, "true")), nil)
	wantErr(t, "draining", b.configure("2", set(config.Drain, "true")), nil)
	wantErr(t, "cancelling", b.configure("1", unset(config.Drain)), nil)
	b.step(Usage{})
	b.wantRate(t, "during the second drain", 1000)

	b.run()
	b.wantRate(t, "after the drains", noThrottle)
}

func TestTheMovesOfADrainCannotBeCancelled(t *testing.T) {
	b := newBalanced(t, 2, placed("t", 1, 1))
	cancel := func() error {
		return b.c.Reassign(testContext(t), []Reassignment{{Topic: "t", Cancel: true}}, false)[0].Err
	}
	wantErr(t, "draining", b.configure("1", set(config.Drain, "true")), nil)
	b.step(Usage{})
	wantErr(t, "during the drain", cancel(), ErrPolicy)

	wantErr(t, "ending the drain", b.configure("1", unset(config.Drain)), nil)
	wantErr(t, "after the drain", cancel(), nil)
}

func TestAThrottledDrainHoldsUpNoRebuild(t *testing.T) {
	b := newBalanced(t, 7, placed("drained", 3*maxConcurrentMoves, 1), placed("bystander", 1, 2, 3, 4))
	wantErr(t, "throttling", b.configure("", set(config.ReassignmentRate, "1")), nil)
	wantErr(t, "draining", b.configure("1", set(config.Drain, "true")), nil)
	b.step(Usage{})

	b.live = []int32{1, 3, 4, 5, 6, 7}
	wantErr(t, "noticing the absence", b.c.Grow(testContext(t), nil), nil)
	b.clk.ahead.Add(int64(voterAbsence / 2))
	for range 4 {
		b.step(Usage{})
	}
	if b.c.machine.Image().Topics.At("bystander").Partitions[0].Change == nil {
		t.Error("the rebuild waits for the drain")
	}
}

func TestOnlyNewReplicasAreThrottledAndNoRepairs(t *testing.T) {
	const down = 8
	live := func(node int32) bool { return node != down }
	moveOff := func(from int32, lost ...uint64) *metadata.Partition {
		return &metadata.Partition{
			Replicas: []metadata.Replica{{ID: 1, Node: from}, {ID: 2, Node: 2}, {ID: 3, Node: 3}},
			Change:   &metadata.Change{Adding: []metadata.Replica{{ID: 4, Node: 4}}, Target: []uint64{4, 2, 3}, Lost: lost},
		}
	}
	recovered := moveOff(1)
	recovered.Wanted = 3

	for _, c := range []struct {
		name      string
		partition *metadata.Partition
		node      int32
		want      bool
	}{
		{"a new replica", moveOff(1), 4, true},
		{"a replica that stays", moveOff(1), 2, false},
		{"a partition that is not moving", &metadata.Partition{Replicas: moveOff(1).Replicas}, 2, false},
		{"the rebuild of a node that is down", moveOff(down), 4, false},
		{"the replacement of a corrupt replica", moveOff(1, 1), 4, false},
		{"after a recovery", recovered, 4, false},
	} {
		if got := Throttles(c.partition, c.node, live); got != c.want {
			t.Errorf("%s: throttled is %v", c.name, got)
		}
	}
}
