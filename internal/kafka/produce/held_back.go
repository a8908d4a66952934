package produce

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// With remote replication a request takes about half a second. A producer with few requests in flight and small batches
// then sends far less than before, and sees no error until its buffer is full. This file finds such producers.

const (
	// pipelinePeriod is how long a connection is observed for each decision.
	pipelinePeriod = 10 * time.Second
	// A producer with more requests in flight than fewRequests, or larger batches than smallBatch bytes, has been tuned.
	fewRequests = 10
	smallBatch  = 128 << 10
	// A node names at most mostHeldBack producers, each for heldBackFor after its last period.
	mostHeldBack = 5
	heldBackFor  = time.Minute
)

// pipelineSample describes a connection's delayed requests of one period.
type pipelineSample struct {
	period       time.Duration
	waited       time.Duration // the sum of the requests' latencies
	mostInFlight int64
	// batches is their number. bytes is the sum of their sizes, and largest the maximum.
	batches, bytes, largest int64
}

// heldBack reports whether the producer's own limits bound its throughput: it nearly always has as many requests in
// flight as it may, and its small batches are nearly all full.
func (s pipelineSample) heldBack() bool {
	if s.batches == 0 || s.mostInFlight > fewRequests || s.largest > smallBatch {
		return false
	}

	meanInFlight := float64(s.waited) / float64(s.period)
	meanBatch := float64(s.bytes) / float64(s.batches)
	return meanInFlight >= 0.8*float64(s.mostInFlight) && meanBatch >= 0.75*float64(s.largest)
}

// pipeline observes the delayed requests of one connection.
type pipeline struct {
	inFlight atomic.Int64

	// Only the second stage uses these fields.
	began  time.Time
	sample pipelineSample
}

// delayedBatches counts the batches of one request that go through the bucket.
type delayedBatches struct{ count, bytes, largest int64 }

func (d *delayedBatches) add(bytes int) {
	d.count++
	d.bytes += int64(bytes)
	d.largest = max(d.largest, int64(bytes))
}

// observePipeline is called when a delayed request that needs a response has ended.
func (c *produceCall) observePipeline() {
	p := &c.conn.pipeline
	now := c.env.Clock.Now()
	if p.began.IsZero() {
		p.began = c.rc.Received
	}

	s := &p.sample
	s.mostInFlight = max(s.mostInFlight, p.inFlight.Add(-1)+1)
	s.period = now.Sub(p.began)
	s.waited += now.Sub(c.rc.Received)
	s.batches += c.delayed.count
	s.bytes += c.delayed.bytes
	s.largest = max(s.largest, c.delayed.largest)
	if s.period < pipelinePeriod {
		return
	}

	if s.heldBack() {
		c.engine.heldBack.add(HeldBack{
			ClientID: c.rc.Client(), User: c.rc.Who.Principal.Name(), Host: c.rc.Host(),
			BatchBytes: s.bytes / s.batches, BytesPerSecond: int64(float64(s.bytes) / s.period.Seconds()), seen: now,
		})
	}
	p.began = now
	p.sample = pipelineSample{}
}

// HeldBack is a producer whose small batches limit its throughput with remote replication.
type HeldBack struct {
	ClientID, User, Host string
	// BatchBytes is the mean size of its batches, and BytesPerSecond its throughput to this node.
	BatchBytes, BytesPerSecond int64

	seen time.Time
}

// heldBackProducers has the most recent HeldBack of each of a few producers, the latest last.
type heldBackProducers struct {
	mu   sync.Mutex
	list []HeldBack
}

func (h *heldBackProducers) add(p HeldBack) {
	const longestID = 200 // A client chooses its id, which may have 32 KiB.
	p.ClientID = strings.Clone(p.ClientID[:min(len(p.ClientID), longestID)])

	h.mu.Lock()
	defer h.mu.Unlock()

	h.list = slices.DeleteFunc(h.list, func(q HeldBack) bool { return q.ClientID == p.ClientID && q.User == p.User && q.Host == p.Host })
	if len(h.list) == mostHeldBack {
		h.list = slices.Delete(h.list, 0, 1)
	}
	h.list = append(h.list, p)
}

// HeldBack returns some of the producers that were held back in the last minutes, in the order of their ids.
func (e *Engine) HeldBack() []HeldBack {
	e.heldBack.mu.Lock()
	recent := slices.Clone(e.heldBack.list)
	e.heldBack.mu.Unlock()

	now := e.env.Clock.Now()
	recent = slices.DeleteFunc(recent, func(p HeldBack) bool { return now.Sub(p.seen) > heldBackFor })
	slices.SortFunc(recent, func(a, b HeldBack) int { return cmp.Compare(a.ClientID, b.ClientID) })
	return recent
}
