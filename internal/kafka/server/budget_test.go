package server

import (
	"bytes"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/semaphore"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// FuzzFrame reads frames from any bytes. A frame has the bytes that arrived, and never takes more
// memory than these allow.
func FuzzFrame(f *testing.F) {
	f.Add(request(0, 1, []byte("body")))
	f.Add([]byte{0x06, 0x40, 0, 0, 1, 2, 3})
	f.Add(append([]byte{0, 3, 0, 0}, make([]byte, 3<<16)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) < 4 {
			return
		}
		size, err := frameSize([4]byte(b), 100<<20)
		if err != nil {
			if !errors.Is(err, ErrFrame) {
				t.Fatal(err)
			}
			return
		}
		var charged int64
		frame, err := readFrame(bytes.NewReader(b[4:]), size, asking(func(n int64) error {
			if n < 0 {
				t.Fatalf("charged %d", n)
			}
			charged += n
			return nil
		}))
		have := len(b) - 4
		if bound := int64(max(firstStepBytes, growthFactor*have, secondStepBytes*min(1, have/firstStepBytes))); charged > bound {
			t.Fatalf("%d bytes taken for %d that came", charged, have)
		}
		if (err == nil) != (have >= size) {
			t.Fatalf("%d of %d bytes: %v", have, size, err)
		}
		if err != nil {
			return
		}
		h, rest, err := parseHeader(frame)
		if err != nil || len(rest) != size-headerBytes || !bytes.Equal(frame, b[4:4+size]) || charged != int64(size) {
			t.Fatalf("%+v %v, %d of %d", h, err, len(rest), size)
		}
	})
}

// A small frame never waits for the main budget, even if large frames take the last of it right
// before its claim.
func TestSmallFramesDoNotQueueForTheMainBudget(t *testing.T) {
	s, err := New(Config{Handler: newEcho(), Listeners: []ListenerConfig{{}}, MaxBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	nc, other := net.Pipe()
	defer other.Close()
	defer nc.Close()
	c := newConn(s, &boundListener{}, "", nc) // its frame is to be read while the budget is free
	c.arrival.size = smallFrame
	large := &semaphore.Account{Source: s.budget}
	if err := large.Grow(t.Context(), 1<<20); err != nil {
		t.Fatal(err)
	}
	defer time.AfterFunc(time.Second, c.cancel).Stop()
	if err := c.grow(smallFrame); err != nil {
		t.Fatalf("it waited: %v", err)
	}
	if used := s.reserve.InUse(); used != smallFrame {
		t.Errorf("%d bytes of the reserve are used", used)
	}
	c.account.Release()
	large.Release()
	if err := c.grow(smallFrame); err != nil || s.budget.InUse() != smallFrame || s.reserve.InUse() != 0 {
		t.Errorf("%v: the next frame does not use the main budget", err)
	}
	c.account.Release()
}

// Partly read frames hold the whole budget, and the first that is complete waits long for its answer.
func TestAParkedRequestDoesNotStallHalfReadFrames(t *testing.T) {
	const clients = 16
	e := newEcho()
	s := start(t, e, func(c *Config) { c.MaxBytes = clients * firstStepBytes })
	parked := request(1, 1, make([]byte, 3*firstStepBytes))
	quick := request(2, 1, make([]byte, 3*firstStepBytes))

	var conns []net.Conn
	for range clients {
		nc := dial(t, s)
		conns = append(conns, nc)
		send(t, nc, quick[:prefixBytes])
	}
	poll.Until(t, bound, "the budget is used up", func() bool { return s.budget.InUse() == clients*firstStepBytes })

	send(t, conns[0], parked[prefixBytes:])
	poll.Until(t, bound, "the request is parked", func() bool { return e.parked.Load() == 1 })

	for _, nc := range conns[1:] {
		go nc.Write(quick[prefixBytes:]) // It ends with the connection.
	}
	for _, nc := range conns[1:] {
		answer(t, nc)
	}
}

func TestLightConnectionDoesNotQueueBehindABulkLoad(t *testing.T) {
	const memory, bulkBody, lightBody = 8 << 20, 1 << 20, 100 << 10
	e := newEcho()
	s := start(t, e, func(c *Config) { c.MaxBytes = memory })
	for range 2 * memory / bulkBody {
		go dial(t, s).Write(request(1, 1, make([]byte, bulkBody))) // It ends with the connection.
	}
	poll.Until(t, bound, "the bulk load waits", func() bool { return s.budget.Waiting() > 0 && s.budget.InUse() > memory-lightBody })

	light := dial(t, s)
	send(t, light, request(0, 1, make([]byte, lightBody)))
	answer(t, light)

	if s.reserveFor(lightBody, lightBody) != nil {
		t.Error("a connection that pipelines its requests may fill the reserve")
	}
}
