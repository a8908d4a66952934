package partition

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/throttle"
	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

const largeProducers = 300

// largeStateCluster returns a cluster whose leader knows more producers than fit into a message.
// Each of them has written four batches. The follower has nothing.
func largeStateCluster(t *testing.T) *cluster {
	t.Helper()
	c := newCluster(t, 3, func(c *cluster) {
		c.limits.ActiveProducers, c.limits.QuietProducers = 4, 1
		c.limits.SnapshotBytes, c.limits.DeltaChunkBytes = 3<<10, 512
	})
	c.elect(0, false)
	for seq := range int32(4) {
		for id := range int64(largeProducers) {
			c.send(batchSpec{producer: 1 + id, seq: seq})
			c.propose(false)
			c.commit()
			c.leader.apply()
		}
	}
	c.flushAll()
	if n := len(encodedState(c.leader.p)); n < 4<<10 {
		t.Fatalf("the state has %d bytes", n)
	}
	return c
}

// knowsAll checks that a replica knows all producers, and leads on with them.
func (c *cluster) knowsAll(nd *node) {
	c.t.Helper()
	nd.apply()
	if n := nd.p.ProducerCount(); n != largeProducers {
		c.t.Errorf("node %d knows %d producers of %d", nd.id, n, largeProducers)
	}
	c.elect(nd.id, true)
	first, last := c.send(batchSpec{producer: 1, seq: 3}), c.send(batchSpec{producer: largeProducers, seq: 3})
	c.propose(false)
	c.commit()
	nd.apply()
	first.want(c.t, 3*largeProducers, nil)
	last.want(c.t, 4*largeProducers-1, nil)
}

// A new replica ignores a snapshot from before it became a member, so it must not wait for the flush of a quiet partition.
func TestASnapshotOfALargeStateAsksForANewerCheckpoint(t *testing.T) {
	c := largeStateCluster(t)
	c.fill(1)
	c.elect(0, false)

	_, _, _, err := c.leader.p.Snapshot()
	must(t, err)
	c.advance(10 * time.Second)

	if index, _, _, err := c.leader.p.Snapshot(); err != nil || index != c.lastIndex() {
		t.Errorf("the snapshot is at %d of %d: %v", index, c.lastIndex(), err)
	}
}

// The state of all producers may be larger than a message. A follower that catches up gets the
// whole state, in parts.
func TestAFollowerGetsAStateThatIsLargerThanAMessage(t *testing.T) {
	c := largeStateCluster(t)
	parts := 0
	c.drop = func(env transport.Envelope) int {
		if env.Kind == transport.KindDeltaChunk {
			parts++
		}
		return 1
	}
	snap, r := c.stage(1, 0)
	if len(snap.Data) > 100 {
		t.Errorf("the snapshot has %d bytes", len(snap.Data))
	}
	c.fetched(r)
	if parts < 8 {
		t.Errorf("the state came in %d parts", parts)
	}
	if err := c.nodes[1].install(snap); err != nil {
		t.Fatal(err)
	}
	c.nodes[1].crash(1, true) // the mark in the log has all of the state
	c.knowsAll(c.nodes[1])
	c.advance(2 * time.Minute)
	if c.nodes[0].p.server.Offered(snap.GetMetadata().GetIndex()) != nil {
		t.Error("the leader still keeps the state")
	}
}

// A state is fetched in parts while messages are lost, the follower crashes, and the leader offers
// a newer state to another follower. Whatever is interrupted leaves nothing behind, and both have
// all producers in the end.
func TestALargeStateSurvivesInterruptions(t *testing.T) {
	c := largeStateCluster(t)
	sent := 0
	c.drop = func(env transport.Envelope) int {
		if env.Kind == transport.KindDeltaChunk {
			sent++
		}
		if sent > 3 {
			return 0
		}
		return 1
	}
	_, r := c.stage(1, 0)
	c.advance(time.Second)
	if r.n != 0 || sent < 4 {
		t.Fatalf("%+v after %d parts", r, sent)
	}
	c.nodes[1].crash(1, true)
	sent = 0
	_, r = c.stage(1, 0)
	c.advance(time.Second)
	c.send(batchSpec{producer: 1, seq: 3})
	c.fill(1)
	c.advance(time.Minute) // another checkpoint
	c.drop = nil
	other, otherResult := c.stage(2, 0)
	c.fetched(otherResult)
	if err := c.nodes[2].install(other); err != nil {
		t.Fatal(err)
	}
	c.advance(time.Minute)
	if r.n != 1 || r.err == nil {
		t.Errorf("the fetch of a state that the leader no longer has: %+v", r)
	}
	for i, nd := range c.nodes[1:] {
		if i == 0 {
			snap, r := c.stage(1, 0)
			c.fetched(r)
			if err := nd.install(snap); err != nil {
				t.Fatal(err)
			}
		}
		if nd.apply(); nd.p.ProducerCount() != c.leader.p.ProducerCount() {
			t.Errorf("node %d knows %d producers of %d", nd.id, nd.p.ProducerCount(), c.leader.p.ProducerCount())
		}
	}
}

// Two followers fetch states slowly, while clients write. If the state that is offered to the one
// ended the fetch of the other, they would take turns at failing for ever.
func TestTwoSlowFollowersGetTheirLargeStates(t *testing.T) {
	c := largeStateCluster(t)
	c.nodes[0].m.catchup.Rate = throttle.NewLimit(func() int64 { return 256 })
	snaps, results := map[int]*raftpb.Snapshot{}, map[int]*stageResult{}
	for round := range 150 {
		for i := 1; i <= min(round+1, 2); i++ {
			if r := results[i]; r == nil || r.err != nil {
				snaps[i], results[i] = c.stage(i, 0)
			}
		}
		c.fill(1)
		c.advance(10 * time.Second)
	}
	for i, r := range results {
		if r.n != 1 || r.err != nil {
			t.Fatalf("node %d has not caught up: %d answers, %v", i, r.n, r.err)
		}
	}
	c.advance(2 * time.Minute)
	c.drop = func(env transport.Envelope) int {
		if chunk, err := catchup.DecodeChunk(env.Body); env.Kind == transport.KindDeltaChunk && err == nil && chunk.Status == catchup.OK {
			t.Error("the leader still keeps a state")
		}
		return 1
	}
	for i, snap := range snaps {
		ask := catchup.Request{Chunks: 1, Session: 1, State: snap.GetMetadata().GetIndex(), To: 1}
		c.peer(i, 0).Send(transport.KindDeltaRequest, ask.Encode())
	}
	c.advance(10 * time.Second)
}

// A throttled follower gets one snapshot after the other, until it fetches one before the leader's
// log has dropped the following entries. Each snapshot has fewer new records, but the whole state.
// So the throttle must not delay the state.
func TestAThrottledFollowerWithALargeStateReachesTheLog(t *testing.T) {
	const logKeeps = 2 * time.Second
	c := largeStateCluster(t)
	c.throttleable = true
	rate := func() int64 { return 1 << 10 } // far above the rate of the writes
	for round := range 5 {
		began := c.clk.Now()
		snap, r := c.stage(1, 0)
		c.fetched(r)
		if err := c.nodes[1].install(snap); err != nil {
			t.Fatal(err)
		}
		if round == 0 { // it has the bulk of the records
			for i, nd := range c.nodes {
				nd.m.catchup.Throttle = &throttle.Replication{
					Node: int32(i), Leader: throttle.NewLimit(rate), Follower: throttle.NewLimit(rate),
					Replicas: func(string) (leader, follower throttle.Replicas) {
						return throttle.ParseReplicas("*"), throttle.ParseReplicas("*")
					},
				}
			}
		} else if c.clk.Now().Sub(began) < logKeeps {
			return
		}
		c.fill(1)
		c.advance(10 * time.Second) // another checkpoint
	}
	t.Error("every snapshot takes longer than the log keeps its entries")
}
