package controller

import (
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

// lose stops a node for long enough that its replicas are rebuilt.
func (b *balanced) lose(node int32) {
	b.live = slices.DeleteFunc(slices.Clone(b.live), func(id int32) bool { return id == node })
	wantErr(b.t, "noticing the absence", b.c.Grow(testContext(b.t), nil), nil)
	b.clk.ahead.Add(int64(voterAbsence / 2))
	for range 4 {
		b.step(Usage{})
	}
}

// wantFullSpeed expects that the first partition of a topic gets a new replica without a throttle.
func (b *balanced) wantFullSpeed(topic string) {
	b.t.Helper()
	img := b.c.machine.Image()
	p := img.Topics.At(topic).Partitions[0]
	adding, removing := p.Moves()
	live := func(node int32) bool { return slices.Contains(b.live, node) }
	slowed := func(node int32) bool {
		return ReassignmentRate(img, b.c.configLayers(img)) != noThrottle && Throttles(p, node, live)
	}

	if len(adding) == 0 {
		b.t.Errorf("%s-0 is on the nodes %v, of which %v are live, and is not repaired", topic, p.Nodes(), b.live)
	} else if slices.ContainsFunc(adding, slowed) {
		b.t.Errorf("%s-0 lacks a replica, and its copy from %v to %v is throttled", topic, removing, adding)
	}
}

// The manual replaces a lost node with a drain, "to rebuild the lost replicas".
func TestTheDrainOfALostNodeIsARepair(t *testing.T) {
	b := newBalanced(t, 4, placed("t", 1, 2, 3, 4))
	wantErr(t, "throttling", b.configure("", set(config.ReassignmentRate, "1000")), nil)
	b.live = []int32{1, 2, 3}
	wantErr(t, "draining", b.configure("4", set(config.Drain, "true")), nil)
	b.lose(4)
	b.wantFullSpeed("t")
}

func TestManyThrottledReassignmentsHoldUpNoRebuild(t *testing.T) {
	const many = 2 * maxConcurrentMoves
	b := newBalanced(t, 7, placed("moved", many, 1), placed("bystander", 1, 2, 3, 4))
	wantErr(t, "throttling", b.configure("", set(config.ReassignmentRate, "1000")), nil)
	for i := range int32(many) {
		move := []Reassignment{{Topic: "moved", Partition: i, Nodes: []int32{7}}}
		wantErr(t, "moving", b.c.Reassign(testContext(t), move, true)[0].Err, nil)
	}
	b.lose(2)
	b.wantFullSpeed("bystander")
}

// Kafka's tools, chronik config alter and the CLI of release 0.8.0 end a drain by unsetting only node.drain.
func TestTheThrottleOfAnEndedDrainDoesNotReturn(t *testing.T) {
	b := newBalanced(t, 4, placed("t", 1, 1))
	wantErr(t, "throttling", b.configure("", set(config.ReassignmentRate, "1000")), nil)
	wantErr(t, "draining", b.configure("1", set(config.Drain, "true")), nil)
	wantErr(t, "cancelling", b.configure("1", unset(config.Drain)), nil)
	b.wantRate(t, "after the first drain", noThrottle)

	wantErr(t, "draining", b.configure("1", set(config.Drain, "true")), nil)
	b.wantRate(t, "during a later drain without a throttle", noThrottle)
}
