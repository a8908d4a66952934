package node

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/coord/group/timelag"
	"github.com/chronik-go/chronik/internal/kafka/broker"
	"github.com/chronik-go/chronik/internal/storage/record"
)

const (
	// lagAge is how long the lag of groups is cached for all callers.
	lagAge = 5 * time.Second
	// lagWait bounds how long a scrape waits for the other leaders.
	lagWait = 2 * time.Second
	// maxLags limits the group-topic pairs that have a metric series, and maxLagOffsets limits the committed offsets
	// that are examined. The limits are needed because clients can create any number of both.
	maxLags       = 1000
	maxLagOffsets = 100_000
	// maxLabel is the longest group id that is used as a metric label. Kafka allows any bytes, up to 32 KiB of them.
	maxLabel = 255
	// abandonedAfter is the idle time after which the shipped alerts ignore a group.
	abandonedAfter = 24 * time.Hour
)

// groupLabel returns a group id as a label's value. An id with invisible characters is quoted. So is one that looks
// quoted, because two series with the same labels would fail the whole scrape.
func groupLabel(id string) string {
	if strings.ContainsFunc(id, printable.Invisible) || strings.HasPrefix(id, `"`) {
		return strconv.Quote(id)
	}
	return id
}

// groupLag is how far a consumer group is behind the end of a topic.
type groupLag struct {
	group, topic string
	sum, most    int64 // the total lag, and the highest lag of any partition, in offsets
	// waited and stalled are the highest timelag.Lag of any partition, and idle is the lowest group.Committed.Idle.
	waited, stalled, idle time.Duration
}

// rank orders the lags for the limit of series. A stalled group that is in use comes first, however few records wait.
func (l groupLag) rank() int64 {
	if l.stalled >= time.Minute && l.idle < abandonedAfter {
		return math.MaxInt64
	}
	return l.sum
}

// groupLags holds the lag of the groups that a node coordinates, by rank.
type groupLags struct {
	all  []groupLag
	left int // omitted group-topic pairs, plus the groups that were not examined
}

// lags returns the lag of the consumer groups that this node coordinates, from a sample that is younger than age.
func (c *Core) lags(age time.Duration) groupLags { return c.lastLags.get(c.env.Clock, age, c.findLags) }

// findLags takes a sample, which reads no records. Calls must not overlap.
func (c *Core) findLags() groupLags {
	committed, left := c.coordinator.Committed(maxLagOffsets)
	samples := c.sampleOffsets(committed)
	now := c.env.Clock.Now()
	tracker := c.coordinator.TimeLags()
	tracker.Observe(now, samples)

	var lags []groupLag
	for i, s := range samples {
		lag := record.Lag(s.Committed, s.Start, s.End)
		if lag == record.UnknownLag || len(s.Group) > maxLabel || !utf8.ValidString(s.Group) {
			continue
		}
		if n := len(lags); n == 0 || lags[n-1].group != s.Group || lags[n-1].topic != s.Topic {
			lags = append(lags, groupLag{group: s.Group, topic: s.Topic, idle: committed[i].Idle})
		}

		inTime := tracker.Lag(now, s.Key, s.Committed)
		of := &lags[len(lags)-1]
		of.sum += lag
		of.most = max(of.most, lag)
		of.waited = max(of.waited, inTime.Waited)
		of.stalled = max(of.stalled, inTime.Stalled)
		of.idle = min(of.idle, committed[i].Idle)
	}

	slices.SortStableFunc(lags, func(a, b groupLag) int { return cmp.Compare(b.rank(), a.rank()) })
	if len(lags) > maxLags {
		left += len(lags) - maxLags
		lags = lags[:maxLags]
	}
	return groupLags{lags, left}
}

// sampleOffsets returns a sample for each committed offset.
func (c *Core) sampleOffsets(committed []group.Committed) []timelag.Sample {
	ends := make([]broker.PartitionEnd, len(committed))
	for i, o := range committed {
		ends[i] = broker.PartitionEnd{Topic: o.Topic, Partition: o.Partition}
	}
	ctx, cancel := clock.WithTimeout(c.ctx, c.env.Clock, lagWait)
	defer cancel()
	c.broker.FindEnds(ctx, ends)

	samples := make([]timelag.Sample, len(committed))
	for i, o := range committed {
		samples[i] = timelag.Sample{
			Key:     timelag.Key{Group: o.Group, Topic: o.Topic, Partition: o.Partition},
			TopicID: o.TopicID, Committed: o.Offset, Start: ends[i].Start, End: ends[i].End,
		}
	}
	return samples
}

// registerGroups registers the metrics of the consumer groups that this node coordinates.
func (c *Core) registerGroups(reg prometheus.Registerer) {
	l := &labelled{collect: func(emit func([]string, ...float64)) {
		for _, l := range c.lags(lagAge).all {
			emit([]string{groupLabel(l.group), l.topic},
				float64(l.sum), float64(l.most), l.waited.Seconds(), l.stalled.Seconds(), l.idle.Seconds())
		}
	}}
	l.add(prometheus.GaugeValue, "group_lag_records", "Total lag of a consumer group in a topic, in offsets, reported by "+
		"its coordinator. Limited to 1000 group-topic pairs: the stalled ones, and those with the highest lag.", "group", "topic")
	l.add(prometheus.GaugeValue, "group_lag_max_records",
		"Highest partition lag of a consumer group in a topic, in offsets, reported by its coordinator.", "group", "topic")
	l.add(prometheus.GaugeValue, "group_lag_seconds",
		"How long the oldest unread record of a topic has waited for a consumer group. A new coordinator counts from zero.", "group", "topic")
	l.add(prometheus.GaugeValue, "group_stalled_seconds",
		"The longest time for which a partition's committed offset has not moved while records wait.", "group", "topic")
	l.add(prometheus.GaugeValue, "group_idle_seconds",
		"For how long a consumer group has had neither subscribers nor commits in a topic.", "group", "topic")
	reg.MustRegister(l)
	m := metrics{reg: reg}
	m.gauge("group_lags_left_out", "Group-topic pairs omitted from the lag metrics because of the cardinality limit.", func() float64 {
		return float64(c.lags(lagAge).left)
	})
	m.gauge("groups_memory_bytes", "Approximate memory used by the members and offsets of the groups that this node coordinates.",
		func() float64 { return float64(c.coordinator.Memory()) })
}
