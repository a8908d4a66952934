package health

import "time"

// Clients can't wait for a hung disk until the latency window shows it and a majority has agreed. So a node also
// compares its unfinished write with its peers' reports. This moves only leaderships, and raises no alarm.
const (
	// stallLimit is the age from which a write is stalled. By then even an idle peer has probed its disk, and has
	// reported a stall that began there at the same time.
	stallLimit = 4 * reportInterval
	// stalledBy is the factor by which that age must exceed a peer's latency. Equal disks differ twofold, because a
	// write may have to wait for the group commit before its own.
	stalledBy = 5
	// assumedLatency stands in for the recent latency of a peer that reports none, because detection is off.
	// It is about the highest with which a hung disk costs clients less than five seconds.
	assumedLatency = 650 * time.Millisecond
)

// stall is what a node knows when it decides whether its disk is stalled.
type stall struct {
	waited time.Duration // the age of the oldest unfinished write
	paused time.Duration // the recent CPU latency, which is not the disk's fault
	peers  []lastReport  // of the live peers
}

// lastReport is a peer's latest report, or nil if it has sent none.
type lastReport struct {
	node   int32
	report *report
	age    time.Duration
}

// latency returns how long a write on the peer may take now.
func (l lastReport) latency() time.Duration {
	r := l.report
	if r == nil {
		return assumedLatency
	}
	// A report may be overdue because the peer is overloaded too.
	overdue := min(l.age-reportInterval, silentAfter)
	return max(overdue, r.recent[Processor], r.recent[Disk])
}

// fasterPeers returns the peers that are doing much better than this node, if its disk is stalled.
func (s stall) fasterPeers() (faster []int32) {
	waited := s.waited - s.paused
	if waited < stallLimit {
		return nil
	}
	for _, p := range s.peers {
		if p.latency()*stalledBy <= waited {
			faster = append(faster, p.node)
		}
	}
	return faster
}

func (m *Monitor) observeStall(now time.Time, nodes []int32) stall {
	s := stall{waited: m.cfg.Stalled(), paused: m.local.processor.recent()}
	for _, id := range nodes {
		if id == m.cfg.Node || !m.cfg.Live(id) {
			continue
		}
		last := lastReport{node: id}
		m.withPeer(id, func(p *peer) {
			last.report = p.report
			last.age = now.Sub(p.reportedAt)
		})
		s.peers = append(s.peers, last)
	}
	return s
}
