package server

import (
	"errors"
	"net"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/kafka/payload"
)

func TestWhichClientReadsTooSlowly(t *testing.T) {
	for _, c := range []struct {
		name string
		kib  []int64 // what each write sends
		took time.Duration
		want bool
	}{
		{name: "the minimum rate", kib: []int64{64, 64, 64, 64, 64, 64}, took: time.Second},
		{name: "the minimum rate in bursts", kib: []int64{0, 0, 192, 0, 0, 192, 0, 0}, took: time.Second},
		{name: "a stall", kib: []int64{0, 0, 0}, took: time.Second, want: true},
		{name: "a stall after a fast start", kib: []int64{4096, 0, 0, 0}, took: time.Second, want: true},
		{name: "the end of a long stall", kib: []int64{0, 0, 0, 0, 0, 0, 0, 0, 192, 0}, took: time.Second},
		{name: "half the rate", kib: []int64{32, 32, 32, 32, 32, 32}, took: time.Second, want: true},
		{name: "half the rate in writes that succeed", kib: slices.Repeat([]int64{16}, 12), took: time.Second / 2, want: true},
		{name: "small writes that do not wait", kib: slices.Repeat([]int64{1}, 100)},
		{name: "a paused server", kib: []int64{0}, took: time.Minute},
	} {
		cfg := &Config{MinRate: 64 << 10, writeStep: time.Second}
		var rate readRate
		for _, kib := range c.kib {
			rate.note(cfg, kib<<10, c.took)
		}

		if got := rate.tooSlow(cfg); got != c.want {
			t.Errorf("%s: too slow: %t", c.name, got)
		}
	}
}

// steadySocket is the socket of a client that reads rate bytes a second. Like a socket with a large buffer on Linux, it
// does not wake a blocked writer before the deadline.
type steadySocket struct {
	net.Conn
	rate     int
	free     int
	deadline time.Time
}

func (s *steadySocket) SetWriteDeadline(deadline time.Time) error {
	s.deadline = deadline
	return nil
}

func (s *steadySocket) Write(p []byte) (int, error) {
	left := time.Until(s.deadline)
	if left <= 0 {
		return 0, os.ErrDeadlineExceeded
	}

	n := min(len(p), s.free)
	s.free -= n
	if n == len(p) {
		return n, nil
	}

	time.Sleep(left)
	s.free += int(left.Seconds() * float64(s.rate))
	return n, os.ErrDeadlineExceeded
}

// TLS splits a response into many writes. The minimum rate and the deadline apply to all of them together.
func TestTheLimitsOfAResponseSpanItsTLSWrites(t *testing.T) {
	const minRate = 64 << 10
	for _, c := range []struct {
		name        string
		rate        int
		memoryShort bool
		diskLatency time.Duration
		wantCut     bool
	}{
		{name: "a fast reader while memory is short", rate: 10 * minRate, memoryShort: true},
		{name: "the minimum rate while memory is short", rate: minRate, memoryShort: true},
		{name: "a slow reader while memory is short", rate: minRate / 2, memoryShort: true, wantCut: true},
		{name: "a slow reader", rate: minRate / 2},
		{name: "a slow disk while memory is short", rate: 10 * minRate, memoryShort: true, diskLatency: 2 * time.Second},
		{name: "a disk that misses the deadline", rate: 100 * minRate, diskLatency: 7 * time.Second, wantCut: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg := Config{MinRate: minRate, writeStep: time.Second, MemoryPressure: func() bool { return c.memoryShort }}
			socket := &steadySocket{rate: c.rate, free: 2 * c.rate}
			below := &ciphertext{Conn: socket, o: &output{server: &Server{cfg: cfg}}}
			below.o.holding.Store(true)

			below.begin(time.Now().Add(2*time.Minute), true)
			for range 32 {
				time.Sleep(c.diskLatency)
				below.Write(make([]byte, gathered)) // finish returns the error.
			}

			_, cut := errors.AsType[*cutError](below.finish())
			if cut != c.wantCut {
				t.Fatalf("%s: disconnected: %t", c.name, cut)
			}
			if cut {
				return
			}

			time.Sleep(time.Hour)
			socket.free = gathered
			if _, err := below.Write([]byte("alert")); err != nil {
				t.Errorf("%s: a write after the response: %v", c.name, err)
			}
		})
	}
}

// A client may ask for a key update just after a response has filled its socket.
func TestATLSMessageWaitsForAFullSocket(t *testing.T) {
	for _, c := range []struct {
		rate    int
		wantCut bool
	}{
		{rate: 64 << 10},
		{rate: 0, wantCut: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg := Config{MinRate: 64 << 10, writeStep: time.Second, MaxResponseBytes: 1 << 30}
			below := &ciphertext{Conn: &steadySocket{rate: c.rate}, o: &output{server: &Server{cfg: cfg}}}

			_, err := below.Write([]byte("key update"))
			if _, cut := errors.AsType[*cutError](err); cut != c.wantCut {
				t.Errorf("a client that reads %d bytes a second: %v", c.rate, err)
			}
		})
	}
}

// A client that pipelines its requests may fill the socket with one response, so that little of the next one fits.
func TestTheMinimumRateSpansPipelinedResponses(t *testing.T) {
	const minRate = 64 << 10
	for _, c := range []struct {
		rate, size int
		wantCut    bool
	}{
		{rate: 10 * minRate, size: holdingBytes},
		{rate: minRate, size: holdingBytes},
		{rate: minRate / 2, size: holdingBytes, wantCut: true},
		{rate: minRate / 2, size: holdingBytes / 2}, // Others gain nothing from its end.
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg := Config{
				MinRate: minRate, writeStep: time.Second, IOTimeout: 30 * time.Second, MaxResponseBytes: 1 << 30,
				MemoryPressure: func() bool { return true },
			}
			server := &Server{cfg: cfg, metrics: &metrics{bytesOut: prometheus.NewCounter(prometheus.CounterOpts{})}}
			var o output
			o.init(server, &steadySocket{rate: c.rate, free: 2 * c.rate}, nil, nil)

			var err error
			for id := int32(0); id < 100 && err == nil; id++ {
				err = o.answer(id, []payload.Part{{Bytes: make([]byte, c.size)}})
			}

			if _, cut := errors.AsType[*cutError](err); cut != c.wantCut {
				t.Errorf("a client that reads %d bytes a second: %v", c.rate, err)
			}
		})
	}
}
