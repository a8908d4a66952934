package broker

import (
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/multiraft"
	"github.com/chronik-go/chronik/internal/quota"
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

// The first request of a connection is refused while its quota is used up. If that closed the
// connection, the client's next connection would be refused as well, and would use up more of the
// quota: no record would be written any more.
func TestAcks0WaitsForItsQuotaOnTheSameConnection(t *testing.T) {
	f, clk := quotaFleet(t, map[quota.Kind]float64{quota.ProduceRate: 1000})
	topic := f.topic("t", 1)
	large := batch(t, strings.Repeat("x", 12_000), 1)
	ask[*kmsg.ProduceResponse](f.nodes[1].dial(t), 9, produceReq(topic, 0, large, 1))
	_, begin, hold, _ := f.nodes[1].b.Connect(auth.Connection{Listener: "PLAINTEXT"})
	produce := func() {
		t.Helper()
		req := produceReq(topic, 0, batch(t, "a", 1), 0)
		req.SetVersion(8)
		finish, _, err := begin(t.Context(), 0, 8, req.AppendTo([]byte{0, 4, 't', 'e', 's', 't'}))
		if err == nil {
			_, _, err = finish(t.Context())
		}
		if err != nil {
			t.Fatalf("the connection is closed: %v", err)
		}
	}
	d := f.part("t", 0)
	if produce(); d.written() != 1 {
		t.Fatalf("%d records are written above the quota", d.written()-1)
	}
	var held sync.WaitGroup
	pending := clk.Pending()
	held.Go(func() { hold(t.Context()) })
	until(t, "the connection is held", func() bool { return clk.Pending() > pending })
	clk.Advance(time.Minute)
	held.Wait()
	if produce(); d.written() != 2 {
		t.Error("the record after the wait is not written")
	}
}

// written returns the number of records in the log.
func (d *partData) written() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.end
}
