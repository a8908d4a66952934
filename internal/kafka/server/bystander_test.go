package server

import (
	"context"
	"encoding/binary"
	"net"
	"sync/atomic"
	"testing"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// One client has sent only the size prefixes of large frames. Slow producers and consumers still need the spool.
func TestAnnouncedFramesDoNotUseUpTheSpool(t *testing.T) {
	const announcers, announced = 4, 8 * slowBody
	s := startWithSpool(t, announcers*announced, func(*Config) {})

	for range announcers {
		send(t, dial(t, s), binary.BigEndian.AppendUint32(nil, announced))
	}
	poll.Until(t, bound, "the announced frames are slow", func() bool { return arriving(s) == announcers && s.budget.InUse() == 0 })
	taken := s.cfg.Spool.Total()

	region, err := s.cfg.Spool.Reserve(slowBody)
	if err != nil {
		t.Fatalf("%d bytes from one client hold %d bytes of the spool: %v", announcers*prefixBytes, taken, err)
	}
	region.Close()
}

// arriving returns how many connections are within a frame.
func arriving(s *Server) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		if c.receiving.Load() {
			n++
		}
	}
	return n
}

// Long polls have taken the reserve during a burst. A request that arrives in that burst must go on once it is over.
func TestALightFrameDoesNotWaitForItsReserveWhileTheBudgetIsFree(t *testing.T) {
	const memory, lightBody = 8 << 20, 100 << 10
	e := newEcho()
	s := start(t, e, func(c *Config) { c.MaxBytes = memory })

	s.budget.Add(memory) // the burst
	polls := int64(memory / reserveDivisor / lightBody)
	for range polls {
		send(t, dial(t, s), request(1, 1, make([]byte, lightBody)))
	}
	poll.Until(t, bound, "the long polls are parked", func() bool { return e.parked.Load() == polls })

	producer := dial(t, s)
	go producer.Write(request(0, 1, make([]byte, lightBody))) // It ends with the connection.
	poll.Until(t, bound, "the request waits", func() bool { return s.budget.Waiting()+s.lightReserve.Waiting() == 1 })

	s.budget.Release(memory)
	poll.Until(t, bound/12, "the request is read, because the whole budget is free", func() bool { return e.begun.Load() > polls })
	answer(t, producer)
}

// backPressure is a handler whose first stage waits, as that of Produce does at a partition's limit.
type backPressure struct {
	*echo
	waiting atomic.Int64
}

func (h *backPressure) Connect(auth.Connection) (Login, Begin, func(context.Context), func()) {
	begin := func(ctx context.Context, key, version int16, rest []byte) (Finish, bool, error) {
		h.waiting.Add(1)
		select {
		case <-h.release:
			return h.begin(ctx, key, version, rest)
		case <-ctx.Done():
			return nil, false, ctx.Err()
		}
	}
	return nil, begin, nil, func() {}
}

func TestAConnectionWhoseRequestIsInItsFirstStageIsNotIdle(t *testing.T) {
	const slots = 4
	h := &backPressure{echo: newEcho()}
	s := start(t, h, func(c *Config) {
		c.MaxConnections = slots
		c.evictAfter = 1
	})

	var producers []net.Conn
	for range slots {
		nc := dial(t, s)
		send(t, nc, request(0, 1, nil))
		producers = append(producers, nc)
	}
	poll.Until(t, bound, "all requests have begun", func() bool { return h.waiting.Load() == slots })

	s.mu.Lock()
	evicted := s.evictIdle("127.0.0.2")
	s.mu.Unlock()
	if evicted {
		t.Fatal("a connection was closed as idle in the middle of its request")
	}

	h.Drain()
	for _, nc := range producers {
		answer(t, nc)
	}
}

// The client with the most connections may be at another address, and holds nothing of this limit.
func TestTheLimitPerAddressNamesTheAddress(t *testing.T) {
	monitor := waits.NewMonitor(clock.System{})
	s := start(t, newEcho(), func(c *Config) {
		c.MaxConnectionsPerAddr = 1
		c.Waits = monitor
	})
	monitor.Open("127.0.0.3").Add(waits.ConnectionsPerAddress, 15)

	dial(t, s)
	dial(t, s)
	poll.Until(t, bound, "the second connection is rejected", func() bool {
		return monitor.Queue(waits.ConnectionsPerAddress).Status().Recent.Largest.Client.Address == "127.0.0.1"
	})
	if all := monitor.Queue(waits.Connections).Status(); all.Totals.Rejections != 0 {
		t.Errorf("the limit on all connections: %+v", all)
	}
}
