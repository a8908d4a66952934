package timesync

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

// callTimeout bounds the wait for a peer's time.
const callTimeout = 5 * time.Second

// Peers reaches the other nodes.
type Peers interface {
	rpc.Caller
	// PeerVersion returns the protocol version of a node, or 0 while it is not connected.
	PeerVersion(node int32) uint32
}

// report is the response to rpc.MethodTime. It is encoded as six varints, with times in milliseconds.
type report struct {
	time      time.Time     // the trusted time if that is confirmed, and otherwise the machine's
	confirmed bool          // see estimate
	skew      time.Duration // how far the machine's clock is ahead of the field time
	postponed time.Duration // how much longer the node postpones deletion
	// earliest and latest are the bounds of a confirmed time, and otherwise those of the saved time. They are in
	// milliseconds since the Unix epoch, and 0 if the node has none.
	earliest, latest int64
}

func (r report) encode() []byte {
	flag := func(set bool) int64 {
		if set {
			return 1
		}
		return 0
	}
	b := binary.AppendVarint(nil, r.time.UnixMilli())
	b = binary.AppendVarint(b, flag(r.confirmed))
	b = binary.AppendVarint(b, r.skew.Milliseconds())
	b = binary.AppendVarint(b, r.postponed.Milliseconds())
	b = binary.AppendVarint(b, r.earliest)
	return binary.AppendVarint(b, r.latest)
}

func decodeReport(b []byte) (r report, ok bool) {
	ok = true
	next := func() int64 {
		v, n := binary.Varint(b)
		ok = ok && n > 0
		b = b[max(n, 0):]
		return v
	}
	r.time = time.UnixMilli(next())
	r.confirmed = next() == 1
	r.skew = time.Duration(next()) * time.Millisecond
	r.postponed = time.Duration(next()) * time.Millisecond
	r.earliest = next()
	r.latest = next()
	return r, ok
}

// Report answers a call of rpc.MethodTime.
func (m *Monitor) Report() []byte {
	reading, machine, st := m.source.read()
	r := report{time: reading, confirmed: st.confirmed, postponed: m.postponedFor(st)}
	known := m.saved
	if st.confirmed {
		r.skew = machine - st.likely
		r.time = reading.Add(-r.skew)
		known = bounds{st.earliest, st.latest}
	}
	if known != never {
		steady := m.source.steady(reading)
		r.earliest = steady.Add(known.earliest).UnixMilli()
		r.latest = steady.Add(known.latest).UnixMilli()
	}
	return r.encode()
}

// sample is a peer's report, with its times as offsets.
type sample struct {
	node             int32
	trusted, machine time.Duration
	confirmed        bool
	postponed        time.Duration
	known            bounds // see report.earliest; never if the peer has none
}

// ask requests a peer's time. ok is false if there is no timely response.
func (m *Monitor) ask(ctx context.Context, node int32) (_ sample, ok bool) {
	ctx, cancel := clock.WithTimeout(ctx, m.cfg.Machine, callTimeout)
	defer cancel()
	sent := m.cfg.Machine.Now()
	body, err := m.cfg.Peers.Call(ctx, node, rpc.MethodTime, nil)
	received := m.cfg.Machine.Now()
	if err != nil || received.Sub(sent) > callTimeout { // This process may have been paused.
		return sample{}, false
	}
	r, ok := decodeReport(body)
	if !ok {
		return sample{}, false
	}
	// The peer has read its clock at some moment of the round trip. The moment that fits this node's
	// time best is assumed, so that latency is never mistaken for skew.
	own := m.source.offset(m.source.Likely())
	offset := func(t time.Time) time.Duration {
		least := t.Sub(m.source.steady(received))
		most := t.Sub(m.source.steady(sent)) + time.Millisecond
		return min(max(own, least), most)
	}
	s := sample{
		node: node, trusted: offset(r.time), machine: offset(r.time.Add(r.skew)),
		confirmed: r.confirmed, postponed: r.postponed, known: never,
	}
	if r.latest != 0 {
		s.known = bounds{offset(time.UnixMilli(r.earliest)), offset(time.UnixMilli(r.latest))}
	}
	return s, true
}

// askAll asks the connected ones among the nodes concurrently. After each response it calls progress
// with the samples so far, one call at a time.
func (m *Monitor) askAll(ctx context.Context, nodes []int32, progress func([]sample)) (samples []sample) {
	var mu sync.Mutex
	calls := clock.Group{Clock: m.cfg.Machine}
	for _, node := range nodes {
		if m.cfg.Peers.PeerVersion(node) == 0 {
			continue
		}
		calls.Go(func() {
			s, ok := m.ask(ctx, node)
			if !ok {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			samples = append(samples, s)
			progress(samples)
		})
	}
	calls.Wait()
	return samples
}

// skewError describes a wrong clock, and says what to do.
func skewError(skew time.Duration) error {
	direction := "ahead of"
	if skew < 0 {
		direction = "behind"
	}
	return fmt.Errorf("this node's clock is %v %s those of the others: set it, for example with chrony or systemd-timesyncd",
		skew.Abs().Round(time.Second), direction)
}

// AwaitAgreement returns once the clock of a joining node agrees with the cluster's. Meanwhile it
// calls waiting with the reason for the wait. When ctx ends, the error names that reason.
func (m *Monitor) AwaitAgreement(ctx context.Context, peers []int32, waiting func(string)) error {
	for {
		samples := m.askAll(ctx, peers, func([]sample) {})
		if len(samples) == 0 {
			if err := clock.Sleep(ctx, m.cfg.Machine, startInterval); err != nil {
				return fmt.Errorf("no node of --peers answers: %w", err)
			}
			continue
		}
		var times []time.Duration
		for _, s := range samples {
			times = append(times, s.trusted)
		}
		slices.Sort(times)
		skew := m.source.offset(m.cfg.Machine.Now()) - times[len(times)/2]
		if skew.Abs() <= MaxSkew {
			return ctx.Err()
		}
		waiting("its clock: " + skewError(skew).Error())
		if clock.Sleep(ctx, m.cfg.Machine, retryInterval) != nil {
			return skewError(skew)
		}
	}
}
