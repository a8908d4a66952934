package server

import (
	"net"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestWhichConnectionsMayBeEvicted(t *testing.T) {
	for _, c := range []struct {
		candidate    evictionCandidate
		ofNewAddress int
		want         bool
	}{
		{evictionCandidate{ofAddress: 500, idle: time.Minute}, 0, true},
		{evictionCandidate{ofAddress: 500, idle: time.Millisecond}, 0, false},
		{evictionCandidate{ofAddress: 500, idle: time.Minute}, 248, true},
		{evictionCandidate{ofAddress: 500, idle: time.Minute}, 249, false},
		{evictionCandidate{ofAddress: 2, idle: time.Minute}, 0, false},
	} {
		if got := c.candidate.mayYieldTo(c.ofNewAddress, time.Second); got != c.want {
			t.Errorf("%+v for an address with %d: %v", c.candidate, c.ofNewAddress, got)
		}
	}
}

func TestLeakedConnectionsMakeRoomForAnotherAddress(t *testing.T) {
	const slots = 4
	e := newEcho()
	s := start(t, e, func(c *Config) {
		c.MaxConnections = slots
		c.evictAfter = time.Nanosecond
	})

	// The oldest connection waits for a response, so the second one is the first to go.
	var leaked []net.Conn
	for range slots {
		leaked = append(leaked, dial(t, s))
		poll.Until(t, bound, "the connection is open", func() bool { return s.Connections() == len(leaked) })
	}
	send(t, leaked[0], request(1, 1, nil))
	poll.Until(t, bound, "the request is parked", func() bool { return e.parked.Load() == 1 })
	closedInTime(t, dial(t, s))

	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	bystander, err := dialer.Dial("tcp", s.Addr("k").String())
	if err != nil {
		t.Fatal(err)
	}
	defer bystander.Close()
	send(t, bystander, request(0, 2, nil))
	answer(t, bystander)

	closedInTime(t, leaked[1])
	if e.canceled.Load() > 0 {
		t.Error("a waiting request was canceled")
	}
}
