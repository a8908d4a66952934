package node

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/coord/group"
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
)

// groupLabel returns a group id as a label's value. An id with invisible characters is quoted. So is one that looks
// quoted, because two series with the same labels would fail the whole scrape.
func groupLabel(id string) string {
	if strings.ContainsFunc(id, printable.Invisible) || strings.HasPrefix(id, `"`) {
		return strconv.Quote(id)
	}
	return id
}

// groupLag is how far a consumer group is behind the end of a topic, in offsets.
type groupLag struct {
	group, topic string
	sum, most    int64 // the total lag, and the highest lag of any partition
}

// groupLags holds the lag of the groups that a node coordinates, largest first.
type groupLags struct {
	all  []groupLag
	left int // omitted group-topic pairs, plus the groups that were not examined
}

// findLags computes the lag of the consumer groups that this node coordinates.
func (c *Core) findLags() groupLags {
	committed, left := c.coordinator.Committed(maxLagOffsets)
	var lags []groupLag
	committed = slices.DeleteFunc(committed, func(o group.Committed) bool { return len(o.Group) > maxLabel || !utf8.ValidString(o.Group) })
	ends := make([]broker.PartitionEnd, len(committed))
	for i, o := range committed {
		ends[i] = broker.PartitionEnd{Topic: o.Topic, Partition: o.Partition}
	}
	ctx, cancel := clock.WithTimeout(c.ctx, c.env.Clock, lagWait)
	defer cancel()
	c.broker.FindEnds(ctx, ends)
	for i, o := range committed {
		lag := record.Lag(o.Offset, ends[i].Start, ends[i].End)
		if lag == record.UnknownLag {
			continue
		}
		if n := len(lags); n == 0 || lags[n-1].group != o.Group || lags[n-1].topic != o.Topic {
			lags = append(lags, groupLag{group: o.Group, topic: o.Topic})
		}
		of := &lags[len(lags)-1]
		of.sum, of.most = of.sum+lag, max(of.most, lag)
	}
	slices.SortStableFunc(lags, func(a, b groupLag) int { return cmp.Compare(b.sum, a.sum) })
	if len(lags) > maxLags {
		left += len(lags) - maxLags
		lags = lags[:maxLags]
	}
	return groupLags{lags, left}
}

// registerGroups registers the metrics of the consumer groups that this node coordinates.
func (c *Core) registerGroups(reg prometheus.Registerer) {
	var last cachedValue[groupLags]
	lags := func() groupLags { return last.get(c.env.Clock, lagAge, c.findLags) }
	l := &labelled{collect: func(emit func([]string, ...float64)) {
		for _, l := range lags().all {
			emit([]string{groupLabel(l.group), l.topic}, float64(l.sum), float64(l.most))
		}
	}}
	l.add(prometheus.GaugeValue, "group_lag_records", "Total lag of a consumer group in a topic, in offsets, reported by "+
		"its coordinator. Limited to the 1000 group-topic pairs with the highest lag.", "group", "topic")
	l.add(prometheus.GaugeValue, "group_lag_max_records",
		"Highest partition lag of a consumer group in a topic, in offsets, reported by its coordinator.", "group", "topic")
	reg.MustRegister(l)
	m := metrics{reg: reg}
	m.gauge("group_lags_left_out", "Group-topic pairs omitted from the lag metrics because of the cardinality limit.", func() float64 {
		return float64(lags().left)
	})
	m.gauge("groups_memory_bytes", "Approximate memory used by the members and offsets of the groups that this node coordinates.",
		func() float64 { return float64(c.coordinator.Memory()) })
}
