package broker

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// A client with acks=0 closes its connection behind its last request. The node reads that end while
// the batch still has to be sent again, for example because a leadership moves.
func TestAcks0IsSentAgainAfterTheEndOfTheConnection(t *testing.T) {
	for name, node := range map[string]int32{"local": 1, "forwarded": 2} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, 2)
			topic, idle := f.topic("t", 1, 1), f.topic("idle", 1, node)
			d := f.part("t", 0)
			d.fail = func(n int) error {
				if n == 1 {
					return multiraft.ErrNotLeader
				}
				return nil
			}
			c := f.nodes[node].dial(t)
			c.send(11, fetchReq(idle, 60_000, 0)) // delays the second stage until the end is read
			c.send(9, produceReq(topic, 0, batch(t, "a", 1), 0))
			if err := c.nc.(*net.TCPConn).CloseWrite(); err != nil {
				t.Fatal(err)
			}
			_, _ = io.Copy(io.Discard, c.nc) // until the node closes the connection
			if d.written() != 1 {
				t.Errorf("%d records are written", d.written())
			}
		})
	}
}

// A client with acks=0 does not send a batch again, so a redirect would lose the batch.
func TestAcks0IsForwardedAfterTheLeaderChangeIsOld(t *testing.T) {
	clk := clock.NewSim(time.Unix(1_700_000_000, 0))
	f := newFleet(t, 2, func(_ int32, c *Config) { c.Clock = clk })
	topic := f.topic("t", 1, 2)
	c := f.nodes[1].dial(t)
	for range 2 {
		c.send(9, produceReq(topic, 0, batch(t, "a", 1), 0))
		ask[*kmsg.ApiVersionsResponse](c, 0, kmsg.NewPtrApiVersionsRequest())
		clk.Advance(time.Minute)
	}
	d := f.part("t", 0)
	if d.written() != 2 {
		t.Errorf("%d records are written", d.written())
	}
}

// A producer with acks=0 goes on sending until it notices that the node has ended the connection.
func TestAStoppingNodeForwardsAcks0UntilTheClientCloses(t *testing.T) {
	f := newFleet(t, 2)
	topic := f.topic("t", 1, 2)
	c := f.nodes[1].dial(t)
	c.send(9, produceReq(topic, 0, batch(t, "before", 1), 0))
	ask[*kmsg.ApiVersionsResponse](c, 0, kmsg.NewPtrApiVersionsRequest())
	stopped := make(chan error, 1)
	go func() { stopped <- f.nodes[1].srv.Shutdown(t.Context()) }()
	if _, err := io.Copy(io.Discard, c.nc); err != nil {
		t.Fatal(err)
	}
	// The client will retry this batch at another node, so writing it here would duplicate it.
	c.send(9, produceReq(topic, 0, batch(t, "retried", 10), -1))
	c.send(0, kmsg.NewPtrApiVersionsRequest())
	c.send(9, produceReq(topic, 0, batch(t, "after", 1), 0))
	c.nc.Close()
	if err := <-stopped; err != nil {
		t.Fatal(err)
	}
	if n := f.part("t", 0).written(); n != 2 {
		t.Errorf("%d records are written, want the 2 with acks=0", n)
	}
}

// written returns the number of records in the log.
func (d *partData) written() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.end
}
