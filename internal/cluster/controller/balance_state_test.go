package controller

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/gossip"
	"github.com/chronik-go/chronik/internal/config"
)

// report gives the controller the nodes' reports, and lets it start moves.
func (b *balanced) report(reports map[int32]*gossip.Report) {
	var use Usage
	use.Add(b.clk.Now(), reports)
	b.clk.ahead.Add(int64(idleInterval))
	b.step(use)
}

// A node's share is met within one replica, because placement starts at a random node and also evens out the leaders.
// The limits of a node's disk and memory are exact.
func TestNewTopicsFollowEachNodesDiskAndMemory(t *testing.T) {
	for name, c := range map[string]struct {
		report      gossip.Report
		least, most int
	}{
		"like the others":    {gossip.Report{DiskSize: 1000, DiskFree: 900}, 20, 22},
		"half of their disk": {gossip.Report{DiskSize: 500, DiskFree: 450}, 11, 13},
		"nearly full":        {gossip.Report{DiskSize: 1000, DiskFree: 150}, 0, 0},
		"rejects writes":     {gossip.Report{DiskSize: 200, DiskFree: 90}, 0, 0},
		"little memory":      {gossip.Report{DiskSize: 1000, DiskFree: 900, ReplicaCapacity: 5, MostReplicas: 9}, 5, 5},
	} {
		b := newBalanced(t, 4)
		b.c.cfg.DiskReserve = 100
		usual := &gossip.Report{DiskSize: 1000, DiskFree: 900}
		b.report(map[int32]*gossip.Report{1: usual, 2: usual, 3: usual, 4: &c.report})

		for i := range 28 {
			mustCreate(t, b.c, NewTopic{Name: fmt.Sprint("t", i), Partitions: 1, ReplicationFactor: 3})
		}
		if got := b.held()[4]; got < c.least || got > c.most {
			t.Errorf("%s: node 4 has %d replicas, want %d to %d", name, got, c.least, c.most)
		}
	}
}

func TestADrainChecksTheDiskSpaceFirst(t *testing.T) {
	b := newBalanced(t, 2, placed("t", 4, 2))
	wantErr(t, "pausing", b.configure("", set(config.PartitionBalance, "false")), nil)

	b.report(map[int32]*gossip.Report{1: {DiskSize: 1000, DiskFree: 450}, 2: b.reportOf(1000, 600, 100)})
	if err := b.configure("2", set(config.Drain, "true")); err == nil || !strings.Contains(err.Error(), "has disk space") {
		t.Errorf("a drain that fills a disk to 95%%: %v", err)
	}

	b.report(map[int32]*gossip.Report{1: {DiskSize: 1000, DiskFree: 550}, 2: b.reportOf(1000, 600, 100)})
	wantErr(t, "draining", b.configure("2", set(config.Drain, "true")), nil)
}

func TestOnlyADrainOrALostNodeMovesAPinnedTopic(t *testing.T) {
	b := newBalanced(t, 5, placed("t", 8, 1, 2, 3))
	change := ConfigChange{Resource: Resource{ResourceTopic, "t"}, Ops: []config.Op{set(config.ReplicasPinned, "true")}}
	wantErr(t, "pinning", b.c.AlterConfigs(testContext(t), []ConfigChange{change}, false)[0].Err, nil)
	pinned := b.c.machine.Image()
	if !b.c.DescribePlacement().Topics["t"].Pinned {
		t.Errorf("the cluster tells clients %+v", b.c.DescribePlacement())
	}

	b.clk.ahead.Add(int64(time.Hour))
	b.run()
	b.report(map[int32]*gossip.Report{2: b.reportOf(1000, 150, 100)})
	if b.c.machine.Image().Topics.At("t") != pinned.Topics.At("t") {
		t.Errorf("the topic was reassigned: %v", b.held())
	}

	wantErr(t, "draining", b.configure("2", set(config.Drain, "true")), nil)
	b.live = []int32{1, 2, 4, 5}
	b.run()
	if held := b.held(); held[2]+held[3] != 0 {
		t.Errorf("replicas by node: %v", held)
	}
}

// Each partition grows from one segment to two within an hour, and then retention deletes one.
func TestRetentionDoesNotKeepReplicasMoving(t *testing.T) {
	b := newBalanced(t, 6, NewTopic{Name: "t", Partitions: 24, ReplicationFactor: 1})
	phases := rand.New(rand.NewPCG(1, 1)).Perm(60)
	var use Usage
	for minute := range 4 * 60 {
		reports := map[int32]*gossip.Report{1: {}, 2: {}, 3: {}, 4: {}, 5: {}, 6: {}}
		for i, p := range b.c.machine.Image().Topics.At("t").Partitions {
			if p.Change != nil && minute > 90 {
				t.Fatalf("partition %d moves after %d minutes", i, minute)
			}
			if p.Change != nil {
				wantErr(t, "ending", b.c.EndChange(testContext(t), p.Group, p.Change.Number, p.Change.Target), nil)
			}

			r := reports[p.Target()[0].Node]
			bytes := uint64(60+(minute+phases[i]/3)%60) << 30 / 60
			r.Replicas = append(r.Replicas, gossip.ReplicaReport{RaftGroup: p.Group, Bytes: bytes})
		}

		b.clk.ahead.Add(int64(time.Minute))
		use.Add(b.clk.Now(), reports)
		b.step(use)
	}
}
