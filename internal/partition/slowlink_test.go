package partition

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/transport"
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

// A follower asks again while its chunks are still on their way. The second answers must not crowd
// out the new ones, because a full copy begins anew after each failure.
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
	for _, interval := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second, 8 * time.Second, 14 * time.Second} {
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
