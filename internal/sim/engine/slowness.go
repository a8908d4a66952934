package engine

import (
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/health"
)

// Slowness makes a process's disk slow without breaking it. The zero value changes nothing.
type Slowness struct {
	// Sync is added to each step of a worker that syncs, and Write to each step of an applier. No step
	// is delayed beyond Until.
	Sync, Write time.Duration
	Until       time.Time
	// DiskBytes is the disk throughput, in bytes per second, that the process reports in addition to its
	// log's. It stands for a hot partition, whose real traffic would make the run too long.
	DiskBytes uint64
}

// delay returns how much longer an actor's next step takes.
func (s *Slowness) delay(a *actor, now time.Time) time.Duration {
	switch {
	case !now.Before(s.Until):
		return 0
	case a.disk:
		return min(s.Sync, s.Until.Sub(now))
	case strings.HasPrefix(a.name, "applier"):
		return min(s.Write, s.Until.Sub(now))
	}
	return 0
}

// slowSync is node.CoreConfig.UnseenSyncLatency.
func (p *Process) slowSync() time.Duration {
	if !p.Node.w.Clock.Now().Before(p.Slowness.Until) {
		return 0
	}
	return p.Slowness.Sync
}

// usage is node.CoreConfig.Usage.
func (p *Process) usage() health.Usage {
	return health.Usage{DiskBytes: p.Slowness.DiskBytes * uint64(p.Node.uptime()/time.Second)}
}

// PacketLoss simulates packet loss as an application sees it over TCP: no message is lost, but an affected message is
// delayed, with all later messages of its stream. The zero value changes nothing.
type PacketLoss struct {
	// Chance is the probability that an attempt to send a message fails. A message of more than Largest
	// bytes never passes, unless Largest is 0. The loss ends at Until.
	Chance  float64
	Largest int
	Until   time.Time
}

// firstRetransmission is TCP's shortest wait before it sends a packet again. The wait doubles each time.
const firstRetransmission = 200 * time.Millisecond

// retransmissions draws how long TCP retransmissions delay a message of the given size.
func (n *Network) retransmissions(l *Link, size int) (waits time.Duration) {
	now, loss := n.w.Clock.Now(), &l.PacketLoss
	if !now.Before(loss.Until) {
		return 0
	}
	left := loss.Until.Sub(now)
	if loss.Largest > 0 && size > loss.Largest {
		return left
	}
	for next := firstRetransmission; waits < left && n.w.NetworkRand.Float64() < loss.Chance; next *= 2 {
		waits += next
	}
	return min(waits, left)
}
