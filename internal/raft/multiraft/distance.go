package multiraft

import (
	"encoding/binary"
	"slices"
	"time"
)

// Admission control needs the latency that entries would have without queues. Pulses measure it, because they do not
// wait behind entries. The body of a pulse has three durations, each as 8 bytes of little-endian nanoseconds:
//
//  1. The latency of a small sync on the sender's disk.
//  2. The sender's uptime.
//  3. The uptime in the last pulse that the sender got from the receiver, plus the time since then; 0 without one.
//
// The receiver's uptime less the third is the round-trip time. Release 0.5.0 sends no body, and ignores one.

const (
	pulseBytes = 24
	// unknownLatency is assumed for a peer that has not been measured. It is high, so that it costs no throughput.
	unknownLatency = 250 * time.Millisecond
)

// distance has the measurements of one peer. Its methods take this node's uptime.
type distance struct {
	known      bool
	ahead      time.Duration   // the peer's uptime in its last pulse, less this node's when it arrived
	sync       time.Duration   // of the peer's disk
	roundTrips []time.Duration // the most recent ones
}

// encode returns the body of a pulse to the peer.
func (d *distance) encode(uptime, sync time.Duration) []byte {
	body := make([]byte, pulseBytes)
	binary.LittleEndian.PutUint64(body, uint64(sync))
	binary.LittleEndian.PutUint64(body[8:], uint64(uptime))
	if d.known {
		binary.LittleEndian.PutUint64(body[16:], uint64(uptime+d.ahead))
	}
	return body
}

// decode takes the body of a pulse from the peer.
func (d *distance) decode(uptime time.Duration, body []byte) {
	const kept = 10
	if len(body) < pulseBytes {
		return
	}
	field := func(i int) time.Duration { return time.Duration(binary.LittleEndian.Uint64(body[8*i:])) }
	d.known = true
	d.sync = field(0)
	d.ahead = field(1) - uptime
	if echo := field(2); echo > 0 && echo <= uptime { // A later time is that of an earlier process.
		d.roundTrips = append(d.roundTrips[max(len(d.roundTrips)+1-kept, 0):], uptime-echo)
	}
}

// baseLatency returns the latency that admission control allows for a replica's distance and its syncs. The factors
// let the window grow quickly, and let group commits be long enough for the sync not to dominate them.
func baseLatency(roundTrip, sync time.Duration) time.Duration { return 2*roundTrip + 6*sync }

// baseLatency returns the highest base latency of this node and its live peers. Any of them may be needed for a majority.
func (s *Service) baseLatency() time.Duration {
	base := baseLatency(0, s.cfg.Log.SyncLatency())
	s.pulses.mu.Lock()
	defer s.pulses.mu.Unlock()
	for _, p := range s.pulses.peers {
		switch {
		case !p.alive:
		case len(p.roundTrips) == 0:
			base = max(base, unknownLatency)
		default:
			base = max(base, baseLatency(slices.Min(p.roundTrips), p.sync))
		}
	}
	return base
}

func (s *Service) uptime() time.Duration { return s.cfg.Clock.Now().Sub(s.pulses.started) }

// pulseBody returns the body of a pulse to a node.
func (s *Service) pulseBody(node int32) []byte {
	s.pulses.mu.Lock()
	defer s.pulses.mu.Unlock()
	if p := s.pulses.peers[node]; p != nil {
		return p.encode(s.uptime(), s.cfg.Log.SyncLatency())
	}
	return nil
}
