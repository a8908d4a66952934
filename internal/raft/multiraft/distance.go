package multiraft

import (
	"encoding/binary"
	"slices"
	"time"
)

// Admission control needs the latency that entries would have without queues. Pulses measure it, because they do not
// wait behind entries. The body of a pulse has four durations, each as 8 bytes of little-endian nanoseconds:
//
//  1. The latency of a small sync on the sender's disk.
//  2. The sender's uptime.
//  3. The uptime in the last pulse that the sender got from the receiver, plus the time since then; 0 without one.
//  4. The backlog of the sender's write-ahead log.
//
// The receiver's uptime less the third is the round-trip time.

const (
	pulseBytes = 32
	// mostBacklog is how long entries may wait for their turn in a write-ahead log. A longer wait makes larger pieces, but
	// a leadership transfer must fit into an election timeout.
	mostBacklog = 500 * time.Millisecond
	// unknownLatency is assumed for a peer that has not been measured. It is high, so that it costs no throughput.
	unknownLatency = 250 * time.Millisecond
)

// distance has the measurements of one peer. Its methods take this node's uptime.
type distance struct {
	known      bool
	degraded   bool
	ahead      time.Duration   // the peer's uptime in its last pulse, less this node's when it arrived
	sync       time.Duration   // of the peer's disk
	backlog    time.Duration   // of the peer's write-ahead log
	roundTrips []time.Duration // the most recent ones
}

// encode returns the body of a pulse to the peer.
func (d *distance) encode(uptime, sync, backlog time.Duration) []byte {
	body := make([]byte, pulseBytes)
	binary.LittleEndian.PutUint64(body, uint64(sync))
	binary.LittleEndian.PutUint64(body[8:], uint64(uptime))
	if d.known {
		binary.LittleEndian.PutUint64(body[16:], uint64(uptime+d.ahead))
	}
	binary.LittleEndian.PutUint64(body[24:], uint64(backlog))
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
	d.backlog = field(3)
	d.ahead = field(1) - uptime
	if echo := field(2); echo > 0 && echo <= uptime { // A later time is that of an earlier process.
		d.roundTrips = append(d.roundTrips[max(len(d.roundTrips)+1-kept, 0):], uptime-echo)
	}
}

// baseLatency returns the latency that admission control allows for a replica's distance and its syncs. The factors
// let the window grow quickly, and let group commits be long enough for the sync not to dominate them.
func baseLatency(roundTrip, sync time.Duration) time.Duration { return 2*roundTrip + 6*sync }

// allowedLatency returns the parts of an entry's latency that must not shrink the admission window. own describes this
// node, and peers the live nodes. Degraded peers do not count, because the healthy nodes are a majority.
//
// base is that of the slowest node, because any of them may be needed for a majority. backlog is the wait for a turn in
// the write-ahead logs. It delays no quiet topic, and is where the entries of all leaders grow into large pieces. A single
// peer's backlog does not count, because a majority need not include that peer.
func allowedLatency(own distance, peers []distance) (base, backlog time.Duration) {
	peers = slices.DeleteFunc(peers, func(p distance) bool { return p.degraded })

	base = baseLatency(0, own.sync)
	var longest, second time.Duration
	for _, p := range peers {
		if len(p.roundTrips) == 0 {
			base = max(base, unknownLatency)
		} else {
			base = max(base, baseLatency(slices.Min(p.roundTrips), p.sync))
		}

		second = max(second, min(longest, p.backlog))
		longest = max(longest, p.backlog)
	}

	if len(peers) == 1 {
		second = longest
	}
	return base, min(max(own.backlog, second), mostBacklog)
}

// measureLatency updates the measurements that the admission control of all shards goes by.
func (s *Service) measureLatency() {
	var degraded []int32
	if health := s.nodeHealth.Load(); health != nil {
		degraded = health.Degraded
	}

	own := distance{sync: s.cfg.Log.SyncLatency()}
	own.backlog, _ = s.cfg.Log.Backlog()

	s.pulses.mu.Lock()
	peers := make([]distance, 0, 8)
	for node, p := range s.pulses.peers {
		p.degraded = slices.Contains(degraded, node)
		if p.alive {
			peers = append(peers, p.distance)
		}
	}
	base, backlog := allowedLatency(own, peers)
	s.pulses.mu.Unlock()

	s.baseLatency.Store(int64(base))
	s.logBacklog.Store(int64(backlog))
}

// backlogTicks returns how long entries wait for their turns in the write-ahead logs.
func (s *Service) backlogTicks() uint64 {
	return uint64(time.Duration(s.logBacklog.Load()) / s.cfg.TickInterval)
}

// tickAdmission gives admission control the current measurements.
func (sh *shard) tickAdmission() {
	sh.admission.AllowBacklog(time.Duration(sh.svc.logBacklog.Load()))
	sh.admission.Tick(sh.now, time.Duration(sh.svc.baseLatency.Load()))
}

func (s *Service) uptime() time.Duration { return s.cfg.Clock.Now().Sub(s.pulses.started) }

// pulseBody returns the body of a pulse to a node.
func (s *Service) pulseBody(node int32) []byte {
	s.pulses.mu.Lock()
	defer s.pulses.mu.Unlock()
	if p := s.pulses.peers[node]; p != nil {
		backlog, _ := s.cfg.Log.Backlog()
		return p.encode(s.uptime(), s.cfg.Log.SyncLatency(), backlog)
	}
	return nil
}
