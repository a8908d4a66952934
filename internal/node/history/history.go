// Package history keeps the last hour of a node's throughput, latency, I/O and consumer lag in memory, for the console's
// graphs. Each node samples the partitions that it leads and the groups that it coordinates, at aligned times.
// The node that renders a page queries all nodes and sums the results.
//
// It performs no authorization: a query must name only what the user may see.
package history

import (
	"sync"
	"time"
)

const (
	// Step is the time between two samples, and Points is how many are kept.
	Step   = 20 * time.Second
	Points = int(time.Hour / Step)
	// Unknown is the value of a point without a sample.
	Unknown = -1
	// maxSeries bounds the memory to about 8 MiB.
	maxSeries = 8192
)

// Measure is what a series counts.
type Measure int

// The measures. Lag is in records, and the others are rates per second.
const (
	RecordsIn Measure = iota
	BytesIn
	BytesOut
	Lag
	measures
)

// Counters holds a topic's cumulative traffic, indexed by Measure. A counter may be reset to 0.
type Counters [Lag]int64

// Reader identifies a group and one topic that it consumes.
type Reader struct{ Group, Topic string }

// Sample is the state of a node at one moment.
type Sample struct {
	Traffic map[string]Counters // by topic
	Lags    map[Reader]int64
	// MoreTopics and MoreLags mean that the node has exceeded its limit on series.
	MoreTopics, MoreLags bool

	Latency Histogram     // of all produce requests so far
	IO      map[string]IO // by class
	// Replication has the totals of remote replication.
	Replication Replication
}

// key names a series. A key without a topic names the sum over all topics.
type key struct {
	Reader
	measure Measure
}

type series struct {
	values [Points]float32 // a ring buffer, indexed by position(slot)
	idle   int             // samples since the last value
}

// column describes the sample at one position of all ring buffers. slot is its time (see slotOf), and rates says
// whether an earlier sample was available to compute rates from. The other flags say that series were omitted.
type column struct {
	slot                        int64
	rates, moreTopics, moreLags bool

	// These cover the time since the previous sample. Answers share them, so their contents never change.
	latency     Histogram
	io          map[string]IO
	replication Replication
}

// slotOf returns the slot of a time, which is the number of Steps since the Unix epoch.
func slotOf(t time.Time) int64 { return t.Unix() / int64(Step/time.Second) }

func position(slot int64) int { return int(uint64(slot) % uint64(Points)) }

// Recorder holds the history of one node. The zero value is empty. It is safe for concurrent use.
type Recorder struct {
	mu      sync.Mutex
	columns [Points]column
	series  map[key]*series
	before  Sample    // the last sample
	at      time.Time // of the last sample
}

// Record adds a sample. The caller must not change the sample's maps afterwards.
func (r *Recorder) Record(at time.Time, s Sample) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.series == nil {
		r.series = map[key]*series{}
	}
	i, elapsed := position(slotOf(at)), at.Sub(r.at)
	c := &r.columns[i]
	*c = column{slot: slotOf(at), rates: elapsed > 0 && elapsed < time.Hour, moreTopics: s.MoreTopics, moreLags: s.MoreLags}
	if c.rates {
		c.latency = s.Latency.since(r.before.Latency)
		c.io = ioRates(s.IO, r.before.IO, elapsed)
		c.replication = s.Replication.rateSince(r.before.Replication, elapsed)
	}

	for k, of := range r.series {
		of.values[i] = Unknown
		if of.idle++; of.idle >= Points {
			delete(r.series, k)
		}
	}
	for topic, counters := range s.Traffic {
		for m, n := range counters {
			if before := r.before.Traffic[topic][m]; n >= before {
				n -= before
			}
			if c.rates {
				rate := float32(float64(n) / elapsed.Seconds())
				r.add(key{measure: Measure(m)}, i, rate)
				c.moreTopics = !r.add(key{Reader{Topic: topic}, Measure(m)}, i, rate) || c.moreTopics
			}
		}
	}
	for reader, lag := range s.Lags {
		c.moreLags = !r.add(key{reader, Lag}, i, float32(lag)) || c.moreLags
	}

	r.before = s
	r.at = at
}

// columnBefore returns the column that lies some steps before end. It is empty if no sample was taken then.
func (r *Recorder) columnBefore(end time.Time, steps int) column {
	slot := slotOf(end) - int64(steps)
	if c := r.columns[position(slot)]; c.slot == slot {
		return c
	}
	return column{}
}

// add adds value to position i of a series, which it creates if necessary. It returns false if a new series would
// exceed maxSeries.
func (r *Recorder) add(k key, i int, value float32) bool {
	of := r.series[k]
	if of == nil {
		if len(r.series) >= maxSeries && k.Topic != "" {
			return false
		}
		of = &series{values: unknown()}
		r.series[k] = of
	}
	of.values[i], of.idle = sum(of.values[i], value), 0
	return true
}

func unknown() (line [Points]float32) {
	for i := range line {
		line[i] = Unknown
	}
	return line
}

// sum adds the values that are known.
func sum(a, b float32) float32 {
	if a == Unknown || b == Unknown {
		return max(a, b)
	}
	return a + b
}
