package multiraft

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/storage/wal"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// Nodes of different sizes replicate many Raft groups through a small window, while some leaders are unregistered or
// fenced. Without ticks, nothing makes up for a lost wake-up.
func TestManyShardsLoseNoWakeUp(t *testing.T) {
	for _, tick := range []time.Duration{time.Hour, 20 * time.Millisecond} {
		t.Run(fmt.Sprint("tick ", tick), func(t *testing.T) {
			c := startNet(t, 3, func(c *netCluster) {
				c.offload = true
				c.tune = func(cfg *Config) {
					cfg.Shards = []int{32, 5, 1}[cfg.NodeID-1]
					cfg.TickInterval = tick
					cfg.ElectionTicks = 1000
					cfg.MaxWindowBytes = 256 << 10
				}
			})
			c.awaitConnections()

			var wg sync.WaitGroup
			for group := uint64(100); group < 148; group++ {
				replicas := c.addGroup(group)
				wg.Go(func() { c.load(replicas) })
			}
			wg.Wait()
		})
	}
}

// awaitConnections waits until each node is connected to all others. The nodes start one after another, so their first
// attempts to connect fail, and a failed attempt drops the queued messages. Without ticks, nobody sends those again.
func (c *netCluster) awaitConnections() {
	for id, n := range c.nodes {
		for other := range c.nodes {
			if other != id {
				poll.Until(c.t, patience, "a connection", func() bool { return n.client.Connected(other) })
			}
		}
	}
}

// addGroup returns the replicas of a new Raft group, beginning with its leader.
func (c *netCluster) addGroup(group uint64) []*Replica {
	members := c.nodes[1].replica().Members()
	replicas := make([]*Replica, 3)
	for i := 2; i >= 0; i-- {
		n := c.nodes[int32(group/8+uint64(i))%3+1]
		sm := &listSM{index: 1, term: 1, onApply: func(uint64, []string) {}}
		log, err := n.log.Create(group, wal.Checkpoint{Index: 1, Term: 1, ConfState: c.conf, State: sm.encode()}, nil)
		if err != nil {
			c.t.Fatal(err)
		}
		log.SetPlacer(sm)

		replicas[i], err = n.svc.Load().Register(RegisterOptions{Topic: fmt.Sprint("t", group%3), Partition: int32(group),
			Group: group, Replica: replicaOf(n.id), Members: members, SM: sm, Campaign: i == 0})
		if err != nil {
			c.t.Fatal(err)
		}
	}
	poll.Until(c.t, patience, "a leader", func() bool { return replicas[0].Status().Ready })
	return replicas
}

// load proposes entries of all sizes. Every fourth group then loses its leader while proposals wait.
func (c *netCluster) load(replicas []*Replica) {
	leader := replicas[0]
	ctx, cancel := context.WithTimeout(c.t.Context(), patience/2)
	defer cancel()

	data := append([]byte("v:"), bytes.Repeat([]byte("x"), 128<<10)...)
	for range 40 {
		if err := proposeAndWait(ctx, leader, data[:2+rand.N(128<<10)>>rand.N(8)]); err != nil {
			c.t.Errorf("group %d: %v", leader.raftGroup, err)
			return
		}
	}
	for _, r := range replicas {
		for r.AppliedIndex() < leader.AppliedIndex() && ctx.Err() == nil {
			time.Sleep(time.Millisecond)
		}
		if ctx.Err() != nil {
			c.t.Errorf("group %d: a follower stays at %d of %d", r.raftGroup, r.AppliedIndex(), leader.AppliedIndex())
		}
	}
	if leader.raftGroup%4 != 0 {
		return
	}

	var answered sync.WaitGroup
	for range 4 {
		answered.Add(1)
		leader.Enqueue(&RawProposal{Data: data, OnDone: func(error) { answered.Done() }})
	}
	if leader.raftGroup%8 == 0 {
		leader.Fence(errPlanted)
	} else if err := leader.svc.Unregister(leader.topic, leader.partition, nil); err != nil {
		c.t.Error(err)
	}
	answered.Wait()
}
