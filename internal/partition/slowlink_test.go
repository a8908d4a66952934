package partition

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// slowLink carries the chunks for the node with index 1, one in each interval and in order. Like
// the transport with chunks of 1 MiB, it queues 64 of them.
type slowLink struct {
	c        *cluster
	interval time.Duration
	queue    []transport.Envelope
	size     int // of the queue
	carried  int
}

func newSlowLink(c *cluster, interval time.Duration) *slowLink {
	l := &slowLink{c: c, interval: interval, size: 64}
	c.drop = func(env transport.Envelope) int {
		if env.Kind != transport.KindDeltaChunk {
			return 1
		}
		if len(l.queue) < l.size {
			l.queue = append(l.queue, env)
		}
		return 0
	}
	return l
}

// carry lets one interval pass, and delivers the first chunk.
func (l *slowLink) carry() {
	l.c.settle()
	l.c.advance(l.interval)
	if len(l.queue) > 0 {
		env := l.queue[0]
		l.queue, l.carried = l.queue[1:], l.carried+1
		l.c.net = append(l.c.net, message{to: 1, from: int(env.From - 100), env: env})
		l.c.settle()
	}
}

// A follower repeats its request while the chunks are still on the link. Duplicate chunks must not
// crowd out new chunks, because the follower restarts a full copy after each timeout.
func TestAFullCopyPassesASlowLink(t *testing.T) {
	for _, tc := range []struct {
		interval time.Duration
		queue    int // large batches fill it sooner
	}{
		{200 * time.Millisecond, 64}, {500 * time.Millisecond, 64}, {time.Second, 64}, {2 * time.Second, 64},
		{4 * time.Second, 64}, {14 * time.Second, 64}, {4 * time.Second, 2}, {14 * time.Second, 2},
	} {
		t.Run(fmt.Sprint(tc.interval, tc.queue), func(t *testing.T) {
			c := behindLogStart(t)
			c.fill(150)
			link := newSlowLink(c, tc.interval)
			link.size = tc.queue
			snap, r := c.stage(1, 0)
			for r.n == 0 {
				link.carry()
			}
			if r.err != nil || link.carried > 150 {
				t.Fatalf("after %d chunks: %v", link.carried, r.err)
			}
			if err := c.nodes[1].install(snap); err != nil {
				t.Fatal(err)
			}
			if string(c.nodes[0].from(100)) != string(c.nodes[1].from(100)) {
				t.Fatal("records differ")
			}
		})
	}
}

// A large batch may take longer to arrive than a repair waits for a source at first.
func TestARepairPassesASlowLink(t *testing.T) {
	for _, interval := range []time.Duration{time.Second, 4 * time.Second, 14 * time.Second} {
		t.Run(fmt.Sprint(interval), func(t *testing.T) { repairOverSlowLink(t, interval) })
	}
}

func repairOverSlowLink(t *testing.T, interval time.Duration) {
	c := newCluster(t, 3, func(c *cluster) { c.cfg.Segment.SegmentBytes = 40 << 10 })
	c.elect(0, false)
	c.fillAll(200)
	bad := c.nodes[1]
	bad.flush()
	link := newSlowLink(c, interval)
	bad.lose("00000000000000000000.log")
	bad.crash(1, true)
	bad.apply()
	bad.scrub()
	if len(bad.p.Damage()) == 0 {
		t.Fatal("no damage")
	}
	for i := 0; len(bad.p.Damage()) > 0; i++ {
		if link.carry(); i == 1000 {
			t.Fatalf("after %d chunks: %+v", link.carried, bad.p.Damage())
		}
	}
	c.agree()
}

// A chunk may show that a delta will not do. The full copy's first chunk then waits behind all that
// the delta has asked for. A new attempt would begin with a delta again.
func TestADeltaBecomesAFullCopyOnASlowLink(t *testing.T) {
	for _, interval := range []time.Duration{time.Second, 3 * time.Second, 14 * time.Second} {
		t.Run(fmt.Sprint(interval), func(t *testing.T) {
			c := newCluster(t, 2, nil)
			c.elect(0, false)
			c.fill(4)
			c.nodes[1].apply()
			c.fill(30)
			c.leader.p.current().AllowHoles(60, 60) // as after e197422's compaction
			link := newSlowLink(c, interval)
			snap, r := c.stage(1, 0)
			for r.n == 0 {
				link.carry()
			}
			if r.err != nil {
				t.Fatalf("after %d chunks: %v", link.carried, r.err)
			}
			if err := c.nodes[1].install(snap); err != nil {
				t.Fatal(err)
			}
			c.agree()
		})
	}
}

// The partitions of two nodes share a link. Each is a cluster of its own here, and gets all chunks.
func TestFullCopiesShareASlowLink(t *testing.T) {
	const interval = 2 * time.Second
	var queue []transport.Envelope
	var all []*cluster
	var results []*stageResult
	for i := range 4 {
		c := behindLogStart(t)
		c.fill(40)
		c.nodes[1].m.sessions.Store(uint64(i) << 32)
		c.drop = func(env transport.Envelope) int {
			if env.Kind != transport.KindDeltaChunk {
				return 1
			}
			if len(queue) < 64 {
				queue = append(queue, env)
			}
			return 0
		}
		_, r := c.stage(1, 0)
		c.settle()
		all, results = append(all, c), append(results, r)
	}
	for slices.ContainsFunc(results, func(r *stageResult) bool { return r.n == 0 }) {
		for _, c := range all {
			if len(queue) > 0 {
				c.net = append(c.net, message{to: 1, from: 0, env: queue[0]})
			}
		}
		queue = queue[min(1, len(queue)):]
		for _, c := range all {
			c.advance(interval)
		}
	}
	for i, r := range results {
		if r.err != nil {
			t.Errorf("partition %d: %v", i, r.err)
		}
	}
}

// Chunks of other sessions let a catch-up wait for a silent source longer, but not for ever.
func TestACatchUpGivesUpOnABusyLink(t *testing.T) {
	c := behindLogStart(t)
	c.drop = func(transport.Envelope) int { return 0 }
	_, r := c.stage(1, 0)
	other := catchup.Chunk{Status: catchup.OK, Session: 1 << 32, End: 3, Batches: makeBatch(t, batchSpec{records: 3})}
	for range 300 {
		c.net = append(c.net, message{to: 1, from: 0, env: transport.Envelope{Kind: transport.KindDeltaChunk, Body: other.Encode()}})
		c.advance(time.Second)
	}
	if !errors.Is(r.err, catchup.ErrNoProgress) {
		t.Fatalf("%d answers: %v", r.n, r.err)
	}
}
