package controller

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/gossip"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// pass balances for some time, in steps of five minutes, and returns how many replicas were copied. gibibytes returns
// the size of a partition of topic t.
func (b *balanced) pass(span time.Duration, gibibytes func(partition int) uint64) (copied int) {
	b.t.Helper()
	for range span / measureInterval {
		reports := map[int32]*gossip.Report{}
		for _, id := range b.live {
			reports[id] = &gossip.Report{}
		}
		for i, p := range b.c.machine.Image().Topics.At("t").Partitions {
			if c := p.Change; c != nil {
				copied += len(c.Adding)
				wantErr(b.t, "ending", b.c.EndChange(testContext(b.t), p.Group, c.Number, c.Target), nil)
			}
			for _, replica := range p.Target() {
				r := reports[replica.Node]
				r.Replicas = append(r.Replicas, gossip.ReplicaReport{RaftGroup: p.Group, Bytes: gibibytes(i) << 30})
			}
		}

		b.clk.ahead.Add(int64(measureInterval))
		var use Usage
		use.Add(b.clk.Now(), reports)
		b.step(use)
	}
	return copied
}

// restart replaces the controller by one that knows only the stored metadata.
func (b *balanced) restart() { b.restartFrom(*b.c.machine.Image()) }

func (b *balanced) restartFrom(img metadata.Image) {
	old := b.c.cfg
	img.Index = 1 // The new log begins here.
	img.Requests = nil
	b.c = newFakeCluster(b.t, &img, len(b.live), func(c *Config) {
		c.Clock = old.Clock
		c.Live = old.Live
	}).ctl(1)
}

func (b *balanced) register(id int32) {
	b.t.Helper()
	added := metadata.Node{ID: id, Dir: [16]byte{15: byte(id)}, KafkaHost: "h", KafkaPort: 9092, RaftAddr: "h:9"}
	_, err := b.c.Register(testContext(b.t), added)
	wantErr(b.t, "registering", err, nil)
}

func even(int) uint64 { return 2 }

// uneven makes the partitions larger that alternating puts on node 1.
func uneven(partition int) uint64 { return uint64(3 - 2*(partition%2)) }

// alternating returns a balanced cluster of two nodes, whose history has begun.
func alternating(t *testing.T) *balanced {
	assignments := slices.Repeat([][]int32{{1}, {2}}, 20)
	b := newBalanced(t, 2, NewTopic{Name: "t", Partitions: -1, ReplicationFactor: -1, Assignments: assignments})
	b.pass(time.Hour, even)
	return b
}

func TestTheWaitForAnImbalanceSurvivesRestarts(t *testing.T) {
	b := alternating(t)
	for range 3 {
		if n := b.pass(8*time.Hour, uneven); n > 0 {
			t.Fatalf("%d replicas were copied on the first day", n)
		}

		b.restart()
		replace := ConfigChange{Resource: Resource{ResourceBroker, "1"}, Replace: true}
		wantErr(t, "replacing the configs", b.c.AlterConfigs(testContext(t), []ConfigChange{replace}, false)[0].Err, nil)
	}

	if b.pass(time.Hour, uneven) == 0 {
		t.Error("nothing was copied after a day")
	}
	index := b.c.machine.Image().Index
	if b.pass(time.Hour, uneven); b.c.machine.Image().Index != index {
		t.Error("the metadata of a balanced cluster keep changing")
	}
	if b.pass(time.Hour, func(partition int) uint64 { return uneven(partition + 1) }) > 0 {
		t.Error("the next imbalance does not wait")
	}
}

func TestAnImbalanceThatVanishesWaitsAgain(t *testing.T) {
	b := alternating(t)
	for day := range 3 {
		if n := b.pass(23*time.Hour, uneven) + b.pass(time.Hour, even); n > 0 {
			t.Fatalf("%d replicas were copied on day %d", n, day)
		}
	}
}

func TestADelayOfZeroBalancesAtOnce(t *testing.T) {
	b := alternating(t)
	wantErr(t, "configuring", b.configure("", set(config.PartitionBalanceDelay, "0")), nil)

	if b.pass(2*measureInterval, uneven) == 0 {
		t.Error("nothing was copied")
	}
}

// An upgrade is ordinary maintenance too.
func TestAClusterWithoutAHistoryWaits(t *testing.T) {
	assignments := slices.Repeat([][]int32{{1}, {2}}, 20)
	b := newBalanced(t, 2, NewTopic{Name: "t", Partitions: -1, ReplicationFactor: -1, Assignments: assignments})

	if n := b.pass(time.Hour, uneven); n > 0 {
		t.Errorf("%d replicas were copied", n)
	}
}

func TestANodeThatIsAddedDuringAPauseStaysDue(t *testing.T) {
	b := alternating(t)
	wantErr(t, "pausing", b.configure("", set(config.PartitionBalance, "false")), nil)
	b.register(3)
	b.live = []int32{1, 2, 3}
	b.pass(time.Hour, even)

	b.restart()
	wantErr(t, "resuming", b.configure("", unset(config.PartitionBalance)), nil)
	if b.pass(time.Hour, even); b.held()[3] != 13 {
		t.Errorf("replicas by node: %v", b.held())
	}
}

// A node registers before it is live, and a round of the balancer may fall in between.
func TestTheSecondNodeGetsItsShareAtOnce(t *testing.T) {
	for _, roundInBetween := range []bool{false, true} {
		b := newBalanced(t, 1, placed("t", 40, 1))
		b.pass(time.Hour, even)

		b.register(2)
		if roundInBetween {
			b.pass(measureInterval, even)
		}
		b.live = []int32{1, 2}

		if b.pass(12*time.Hour, even); b.held()[2] < 19 {
			t.Errorf("roundInBetween=%v: after 12 hours, the replicas by node are %v", roundInBetween, b.held())
		}
	}
}

// After a restart of the cluster, the first reports may lack the replicas that are not open yet.
func TestReplicasOfUnknownSizeAreNotTakenAsEmpty(t *testing.T) {
	assignments := slices.Concat(slices.Repeat([][]int32{{1}}, 10), slices.Repeat([][]int32{{2}}, 30))
	b := newBalanced(t, 2, NewTopic{Name: "t", Partitions: -1, ReplicationFactor: -1, Assignments: assignments})
	sizes := func(partition int) uint64 {
		if partition < 10 {
			return 30
		}
		return 10
	}
	if n := b.pass(time.Hour, sizes); n > 0 {
		t.Fatalf("%d replicas were copied before the restart", n)
	}

	b.restart()
	for range 3 {
		b.report(map[int32]*gossip.Report{1: {}, 2: {}})
	}
	if n := b.pass(time.Hour, sizes); n > 0 {
		t.Errorf("the restart has copied %d replicas of 10 GiB", n)
	}
}

// Two nodes have no majority to ask for the time, so the controller follows a jump of its node's clock.
func TestAWrongClockOfTheLeaderEndsNoWait(t *testing.T) {
	b := alternating(t)
	b.pass(time.Hour, uneven)

	b.clk.ahead.Add(int64(24 * time.Hour))
	if n := b.pass(time.Hour, uneven); n > 0 {
		t.Errorf("%d replicas were copied for an imbalance of two hours", n)
	}
}

func TestAnImbalanceThatEndedDuringAPauseIsForgotten(t *testing.T) {
	b := alternating(t)
	wantErr(t, "pausing", b.configure("", set(config.PartitionBalance, "false")), nil)
	b.pass(25*time.Hour, uneven)
	b.pass(25*time.Hour, even)

	wantErr(t, "resuming", b.configure("", unset(config.PartitionBalance)), nil)
	if n := b.pass(time.Hour, uneven); n > 0 {
		t.Errorf("%d replicas were copied for an imbalance of an hour", n)
	}
}

// Node 3 holds nothing, and is killed every four minutes. It is back after ten seconds.
func TestANodeThatKeepsRestartingDoesNotStopTheMeasurements(t *testing.T) {
	b := alternating(t)
	b.register(3)
	b.live = []int32{1, 2, 3}
	wantErr(t, "draining", b.configure("3", set(config.Drain, "true")), nil)

	for range 50 * time.Hour / (4 * time.Minute) {
		reports := map[int32]*gossip.Report{1: {}, 2: {}}
		for i, p := range b.c.machine.Image().Topics.At("t").Partitions {
			if p.Change != nil {
				return
			}
			r := reports[p.Replicas[0].Node]
			r.Replicas = append(r.Replicas, gossip.ReplicaReport{RaftGroup: p.Group, Bytes: uneven(i) << 30})
		}

		b.live = []int32{1, 2}
		b.report(reports)
		b.live = []int32{1, 2, 3}
		b.report(reports)
		b.clk.ahead.Add(int64(4*time.Minute - 3*idleInterval))
		b.report(reports)
	}
	t.Error("an imbalance of 50 hours was not corrected")
}

// A leader of 0.7.0 removes the history of a node whose configs a client replaces with AlterConfigs.
func TestALostHistoryDoesNotMakeANodeAnAddedOne(t *testing.T) {
	b := alternating(t)
	img := *b.c.machine.Image()
	img.BrokerConfigs = maps.Clone(img.BrokerConfigs)
	delete(img.BrokerConfigs, 1)
	b.restartFrom(img)

	if n := b.pass(time.Hour, uneven); n > 0 {
		t.Errorf("%d replicas were copied for an imbalance of an hour", n)
	}
}

func TestMissingSizesDoNotRestartTheDay(t *testing.T) {
	b := alternating(t)
	b.pass(23*time.Hour, uneven)

	b.restart()
	for range 6 {
		b.report(map[int32]*gossip.Report{1: {}, 2: {}})
	}
	if b.pass(2*time.Hour, uneven) == 0 {
		t.Error("nothing was copied after a day")
	}
}

func TestAPartitionThatIsNeverReportedDoesNotStopTheBalancer(t *testing.T) {
	b := alternating(t)
	mustCreate(t, b.c, placed("unreported", 1, 1))

	if b.pass(25*time.Hour, uneven) == 0 {
		t.Error("nothing was copied after a day")
	}
}

func TestAnImbalanceIsWrittenOnceAnHour(t *testing.T) {
	b := alternating(t)
	before := b.c.machine.Image().Index
	b.pass(12*time.Hour, uneven)

	if writes := b.c.machine.Image().Index - before; writes > 13 {
		t.Errorf("%d writes in 12 hours", writes)
	}
}

func TestTheHistoryIsStoredWhileMovesFail(t *testing.T) {
	b := alternating(t)
	wantErr(t, "draining", b.configure("2", set(config.Drain, "true")), nil)
	b.c.cfg.Limits.Items = maxConcurrentMoves / 2

	if _, err := b.c.Balance(testContext(t), Usage{}); err == nil {
		t.Fatal("the moves did not fail")
	}
	if !storedHistory(b.c.machine.Image())[2].Added {
		t.Error("the history does not know of the drain")
	}
}

func TestMostAreLive(t *testing.T) {
	for name, c := range map[string]struct {
		racks []string
		live  []int32
		want  bool
	}{
		"most nodes":           {[]string{"", "", ""}, []int32{0, 1}, true},
		"most racks":           {[]string{"a", "a", "a", "b", "c"}, []int32{3, 4}, true},
		"nodes without a rack": {[]string{"a", "a", "a", "", ""}, []int32{3, 4}, true},
		"one of many without":  {[]string{"a", "b", "", "", "", ""}, []int32{0, 2}, false},
	} {
		img := metadata.Empty()
		for id, rack := range c.racks {
			img.Nodes[int32(id)] = &metadata.Node{ID: int32(id), Rack: rack}
		}
		if got := mostAreLive(img, c.live); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
