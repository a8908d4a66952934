package health

import (
	"encoding/binary"
	"slices"
	"time"
)

const (
	// probeBytes is the size of the one large probe per second, which fills whole packets as Raft entries do. The
	// other probes can be small, because they queue behind a large one that is stuck in the stream.
	probeBytes = 4 << 10
	// maxUnanswered bounds the probes to one peer that are remembered.
	maxUnanswered = 64
	// silentAfter is the age from which a peer's report no longer counts.
	silentAfter = 3 * time.Second
	// The base RTT to a peer is the shortest round trip in the last one or two periods of baseRTTPeriod. Only the
	// time beyond allowedRoundTrips base RTTs counts as latency, because a loaded stream needs several round
	// trips.
	baseRTTPeriod     = 5 * time.Minute
	allowedRoundTrips = 3
)

// Usage has the counters of a node's work since its start.
type Usage struct {
	Processor              time.Duration
	DiskBytes, ClientBytes uint64
}

// local has a node's measurements of itself.
type local struct {
	catchUp                              catchUpExcuse
	processor, disk                      window
	processorWork, diskWork, clientBytes meter
}

func (l *local) advance(now time.Time, u Usage) {
	l.processor.advance()
	l.disk.advance()
	l.processorWork.add(now, micros(u.Processor))
	l.diskWork.add(now, u.DiskBytes)
	l.clientBytes.add(now, u.ClientBytes)
}

func (l *local) report() *report {
	return &report{
		processor:   load{l.processor.latency(), l.processorWork.perSecond()},
		disk:        load{l.disk.latency(), l.diskWork.perSecond()},
		clientBytes: l.clientBytes.perSecond(),
		recent:      [stages]time.Duration{Processor: l.processor.recent(), Disk: l.disk.recent()},
	}
}

// peer has a node's measurements of another node, and that node's last report.
type peer struct {
	report     *report
	reportedAt time.Time
	received   uint64 // bytes
	catchUp    linkCatchUp

	up      bool
	seconds int // since up last changed
	trips   trips
	work    meter
}

// setUp resets the measurements when the peer goes up or down, because its downtime says nothing about its
// latency.
func (p *peer) setUp(now time.Time, up bool) {
	if p.up == up {
		return
	}
	p.up = up
	p.seconds = 0
	p.trips = trips{}
	if !up {
		// The peer has been down since its last report.
		p.seconds = int(min(now.Sub(p.reportedAt), silentAfter) / time.Second)
	}
}

func (p *peer) advance(now time.Time) {
	p.seconds++
	p.trips.took.advance()
	p.work.add(now, p.received)
	if p.seconds%int(baseRTTPeriod/time.Second) == 0 {
		p.trips.shortest = [2]time.Duration{0, p.trips.shortest[0]}
	}
}

func (p *peer) link(id int32) link {
	return link{peer: id, up: p.up, steady: p.seconds > slowSeconds, load: load{p.trips.delay(), p.work.perSecond()}}
}

// trips tracks the round-trip times of the probes to a peer. A probe is identified by its send time, relative
// to the node's start.
type trips struct {
	unanswered []time.Duration // oldest first
	took       window
	shortest   [2]time.Duration // in the current and the previous baseRTTPeriod; 0 without a sample
}

// probe returns the body of the next probe. It records the age of the oldest unanswered probe as a sample.
func (t *trips) probe(now time.Duration, large bool) []byte {
	if len(t.unanswered) > 0 {
		t.took.add(now - t.unanswered[0])
	}
	if len(t.unanswered) == maxUnanswered {
		t.unanswered = slices.Delete(t.unanswered, 1, 2)
	}
	t.unanswered = append(t.unanswered, now)
	size := echoBytes
	if large {
		size = probeBytes
	}
	body := make([]byte, size)
	binary.BigEndian.PutUint64(body, uint64(now))
	return body
}

// echoBytes is how many of a probe's first bytes its echo repeats.
const echoBytes = 8

// echoed records the reply to a probe. Earlier probes that are still unanswered are considered lost.
func (t *trips) echoed(now time.Duration, echo []byte) {
	sent := time.Duration(binary.BigEndian.Uint64(echo))
	i, known := slices.BinarySearch(t.unanswered, sent)
	if !known {
		return
	}
	t.took.add(now - t.unanswered[0])
	t.unanswered = slices.Delete(t.unanswered, 0, i+1)
	if trip := max(now-sent, 1); t.shortest[0] == 0 || trip < t.shortest[0] {
		t.shortest[0] = trip
	}
}

// delay returns the link's latency, less the allowance for its base RTT.
func (t *trips) delay() time.Duration { return t.beyondBase(t.took.latency()) }

// recent is like delay, for the link's recent latency.
func (t *trips) recent() time.Duration { return t.beyondBase(t.took.recent()) }

func (t *trips) beyondBase(took time.Duration) time.Duration {
	baseRTT := min(t.shortest[0], t.shortest[1])
	if baseRTT == 0 {
		baseRTT = max(t.shortest[0], t.shortest[1])
	}
	return max(took-allowedRoundTrips*baseRTT, 0)
}
