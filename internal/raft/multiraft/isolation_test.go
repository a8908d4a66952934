package multiraft

import (
	"bytes"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/storage/wal"
)

// newSingleNode returns a cluster of one node with two shards.
func newSingleNode(t *testing.T, tune func(*Config)) *cluster {
	return newCluster(t, 1, func(c *cluster) {
		c.tune = func(cfg *Config) {
			cfg.Shards = 2
			tune(cfg)
		}
	})
}

// lead registers a partition on node 1, which campaigns at once. log is the id of its new log.
func (c *cluster) lead(topic string, group, log uint64) *Replica {
	n := c.nodes[1]
	sm := &listSM{index: 1, term: 1, onApply: func(uint64, []string) {}}
	if _, err := n.log.Create(log, wal.Checkpoint{Index: 1, Term: 1, ConfState: c.conf, State: sm.encode()}, nil); err != nil {
		c.t.Fatal(err)
	}

	r, err := n.svc.Register(RegisterOptions{Topic: topic, Partition: int32(group), Group: group, Log: log,
		Replica: replicaOf(1), Members: c.members(), SM: sm, Campaign: true})
	if err != nil {
		c.t.Fatal(err)
	}
	return r
}

// leadOn adds partitions to a topic until one is on the given shard, and returns that one.
func (c *cluster) leadOn(shard int, topic string) *Replica {
	for {
		group := uint64(100 + len(c.nodes[1].svc.Replicas()))
		r := c.lead(topic, group, group)
		c.tick(2)
		if r.shard.index == shard {
			return r
		}
	}
}

// stepWithout steps node 1 until it is idle, but not the given shard or applier.
func (c *cluster) stepWithout(skipped Stepper) {
	n := c.nodes[1]
	for moved := true; moved; {
		moved = n.log.Step()
		for _, worker := range append(n.svc.Shards(), n.svc.Appliers()...) {
			if worker != skipped && worker.Ready() {
				worker.Step()
				moved = true
			}
		}
		moved = n.log.Step() || moved
		for _, worker := range n.svc.Shards() {
			moved = moved || worker != skipped && worker.Ready()
		}
	}
}

// A bulk load saturates one applier, which it shares with a quiet topic. Admission control must keep that applier's queue
// short, also while another shard has a load with which it keeps up.
func TestABulkLoadOnOneApplierDoesNotHoldUpAQuietTopic(t *testing.T) {
	const (
		appliedPerMs = 10 << 10
		backlog      = 80 // batches that the bulk load has outstanding
	)
	batch := bytes.Repeat([]byte("x"), 100<<10)

	for name, secondLoad := range map[string]bool{"alone": false, "beside a load on another shard": true} {
		t.Run(name, func(t *testing.T) {
			c := newSingleNode(t, func(cfg *Config) { cfg.MaxEntryBytes = len(batch) })
			svc := c.nodes[1].svc
			bulk := c.leadOn(1, "bulk")
			quiet := c.leadOn(1, "quiet")
			other := c.leadOn(0, "other")
			slow := bulk.driver().applier

			var tasks []applyTask
			var outstanding int
			var credit int64
			var worst time.Duration
			for ms := range 3000 {
				for ; outstanding < backlog; outstanding++ {
					bulk.Enqueue(&RawProposal{Data: batch, OnDone: func(error) { outstanding-- }})
				}
				if secondLoad && ms%20 == 0 {
					other.Enqueue(&RawProposal{Data: batch, OnDone: func(error) {}})
				}
				if ms%100 == 0 {
					sent := c.clock.Now()
					quiet.Enqueue(&RawProposal{Data: []byte("q"), OnDone: func(error) { worst = max(worst, c.clock.Now().Sub(sent)) }})
					svc.Tick()
				}
				c.stepWithout(slow)

				posted, _ := slow.inbox.take()
				tasks = append(tasks, posted...)
				credit += appliedPerMs
				for ; len(tasks) > 0 && credit >= entryBytes(tasks[0].entries); tasks = tasks[1:] {
					credit -= entryBytes(tasks[0].entries)
					tasks[0].machine.do(&tasks[0])
				}
				if len(tasks) == 0 {
					credit = 0
				}
				if ms == 1500 { // The window has settled.
					worst = 0
				}
				c.clock.Advance(time.Millisecond)
			}

			t.Logf("the quiet topic has waited for up to %v", worst)
			if worst == 0 || worst > 200*time.Millisecond {
				t.Error("the queue of the applier should be about 50 ms")
			}
		})
	}
}

// A shard is in a long step while several of its leaders wait for admission. The leaders of other shards may wait for
// one turn that it does not take, but not for one after the other.
func TestABusyShardDoesNotHoldUpTheOthers(t *testing.T) {
	c := newSingleNode(t, func(*Config) {})
	svc := c.nodes[1].svc
	healthy := c.leadOn(0, "bulk")
	var onBusy []*Replica
	for range 8 {
		onBusy = append(onBusy, c.leadOn(1, "bulk"))
	}

	batch := bytes.Repeat([]byte("x"), 512<<10)
	healthy.Enqueue(&RawProposal{Data: batch, OnDone: func(error) {}})
	healthy.shard.Step() // The entry fills the window.
	for _, r := range onBusy {
		r.Enqueue(&RawProposal{Data: batch, OnDone: func(error) {}})
	}
	busy := onBusy[0].shard
	busy.Step()

	began := c.clock.Now()
	done := false
	healthy.Enqueue(&RawProposal{Data: batch, OnDone: func(error) { done = true }})
	for c.stepWithout(busy); !done && c.clock.Now().Sub(began) < 10*time.Second; c.stepWithout(busy) {
		c.clock.Advance(svc.cfg.TickInterval)
		svc.Tick()
	}
	if waited := c.clock.Now().Sub(began); waited > 500*time.Millisecond {
		t.Errorf("a partition of an idle shard has waited %v for the busy one", waited)
	}
}

// A node may open another replica of a Raft group as soon as it has unregistered one (partition.Manager.Stop). OnLeader's
// users keep one state for each group, so the earlier replica must not have the last word.
func TestAnEarlierReplicaDoesNotReportAfterItsSuccessor(t *testing.T) {
	const group = 200

	var last Status
	c := newSingleNode(t, func(cfg *Config) {
		cfg.OnLeader = func(r *Replica, st Status) {
			if r.GroupID() == group {
				last = st
			}
		}
	})
	svc := c.nodes[1].svc
	earlier := c.lead("a", group, group)
	c.tick(2)

	// A deleted partition leaves a gap on the other shard.
	if err := svc.Unregister("t", testGroup, nil); err != nil {
		t.Fatal(err)
	}
	if err := svc.Unregister("a", group, nil); err != nil {
		t.Fatal(err)
	}
	successor := c.lead("a", group, group+1)

	c.stepWithout(earlier.shard) // That shard is busy for as long as two syncs take.
	c.tick(2)
	if !successor.Status().Ready || !last.Ready {
		t.Errorf("the replica is %+v, but the last report is %+v", successor.Status(), last)
	}
}
