package node

import (
	"cmp"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/share"
)

// queueStats aggregates a share group's state over the partitions of a topic that this node leads.
type queueStats struct {
	group, topic string
	lag, locks   int64
	limited      map[share.Limit]int // how many partitions each limit blocks
	waiting      share.Waiting
	atRisk       int           // partitions in which retention will soon delete unfinished records
	stalled      time.Duration // the longest stall of a partition
}

// findQueues returns the statistics of all pairs of a share group and a topic, the longest queue first.
func (c *Core) findQueues() (all []*queueStats) {
	known := map[[2]string]*queueStats{}
	for _, p := range c.partitions.Partitions() {
		var groups []string
		if p.Leading() != 0 {
			p.Shares().Read(func(st *share.State, _ uint64) { groups = st.Groups() })
		}
		for _, id := range groups {
			at, locks, _ := p.Shares().Progress(id) // zero if the group was deleted meanwhile
			key := [2]string{id, p.Topic()}
			f := known[key]
			if f == nil {
				f = &queueStats{group: id, topic: p.Topic(), limited: map[share.Limit]int{}}
				known[key], all = f, append(all, f)
			}
			f.lag, f.locks = f.lag+at.Lag, f.locks+locks
			waiting := p.Shares().Waiting(id)
			f.waiting.Time += waiting.Time
			f.waiting.Key += waiting.Key
			f.stalled = max(f.stalled, c.broker.Shares().Stalled(p, id))
			if p.Shares().Risk(id) != share.NoRisk {
				f.atRisk++
			}
			if limit := c.broker.Shares().Limit(p, id); limit != share.NoLimit {
				f.limited[limit]++
			}
		}
	}
	slices.SortStableFunc(all, func(a, b *queueStats) int { return cmp.Compare(b.lag, a.lag) })
	return all
}

// fullPartitions counts by topic the partitions that this node leads and that have reached their limit of share
// groups.
func fullPartitions(partitions *partition.Manager) map[string]int {
	full := map[string]int{}
	for _, p := range partitions.Partitions() {
		if p.Leading() == 0 {
			continue
		}
		p.Shares().Read(func(st *share.State, _ uint64) {
			if st.Full() {
				full[p.Topic()]++
			}
		})
	}
	return full
}

// registerShareLimits registers the metric of the limits that block delivery to share groups.
func (c *Core) registerShareLimits(reg prometheus.Registerer, queues func() []*queueStats) {
	l := &labelled{collect: func(emit func([]string, ...float64)) {
		series := map[[3]string]int{}
		for _, f := range queues() {
			group := f.group
			if len(group) > maxLabel || !utf8.ValidString(group) || len(series) >= maxLags {
				group = ""
			}
			for limit, n := range f.limited {
				series[[3]string{groupLabel(group), f.topic, limit.String()}] += n
			}
		}
		for topic, n := range fullPartitions(c.partitions) {
			series[[3]string{"", topic, share.GroupLimit.String()}] = n
		}
		for labels, n := range series {
			emit(labels[:], float64(n))
		}
	}}
	l.add(prometheus.GaugeValue, "share_limited_partitions", "Partitions that this node leads in which a limit blocks "+
		"delivery to a share group: locks, retries, letters, memory, groups, sessions, waiting, decoding or "+
		"failover. The series exists only while the limit applies. The group label is empty for the groups limit, "+
		"and beyond 1000 series.", "group", "topic", "limit")
	reg.MustRegister(l)
}

// registerShares registers the metrics of share groups.
func (c *Core) registerShares(reg prometheus.Registerer) {
	var last cachedValue[[]*queueStats]
	queues := func() []*queueStats {
		return last.get(c.env.Clock, healthAge, func() []*queueStats { return c.findQueues() })
	}
	l := &labelled{collect: func(emit func([]string, ...float64)) {
		all := queues()
		for _, f := range all[:min(len(all), maxLags)] {
			if len(f.group) <= maxLabel && utf8.ValidString(f.group) {
				emit([]string{groupLabel(f.group), f.topic}, float64(f.lag), float64(f.locks),
					float64(f.waiting.Time), float64(f.waiting.Key), float64(f.atRisk), f.stalled.Seconds())
			}
		}
	}}
	l.add(prometheus.GaugeValue, "share_lag_records", "Unfinished records of a share group in the partitions that this "+
		"node leads. Sum over all nodes. Limited to the 1000 group-topic pairs with the highest lag.", "group", "topic")
	l.add(prometheus.GaugeValue, "share_locked_records", "Records acquired by share group members in the partitions that this node leads.", "group", "topic")
	l.add(prometheus.GaugeValue, "share_scheduled_records",
		"Unfinished records of a share group that are scheduled for later delivery, as far as this node has read ahead.", "group",
		"topic")
	l.add(prometheus.GaugeValue, "share_blocked_records",
		"Unfinished records of a share group that are due, but blocked by an earlier record with the same key.", "group", "topic")
	l.add(prometheus.GaugeValue, "share_expiring_partitions", "Partitions that this node leads in which retention will "+
		"soon remove unfinished records of a share group that orders, delays or keeps them.", "group", "topic")
	l.add(prometheus.GaugeValue, "share_stalled_seconds", "The longest time for which jobs have waited in a partition that this "+
		"node leads while their share group finished none there. It is 0 below five minutes.", "group", "topic")
	reg.MustRegister(l)
	c.registerShareLimits(reg, queues)

	m, shares, counts := metrics{reg: reg, subsystem: "share"}, c.broker.Shares(), c.partitions.ShareCounts()
	of := func(f func() int64) func() float64 { return func() float64 { return float64(f()) } }
	m.gauge("dead_letters_waiting", "Records waiting to be written to a dead-letter topic, in the partitions that this "+
		"node leads. If they remain, the server log has the cause.", func() (n float64) {
		for _, p := range c.partitions.Partitions() {
			if p.Leading() != 0 {
				p.Shares().Read(func(st *share.State, _ uint64) {
					_, records := st.Waiting()
					n += float64(records)
				})
			}
		}
		return n
	})
	m.counter("dead_letters_total", "Dead-letter records written.", of(shares.DeadLettersWritten))
	m.gauge("sessions", "Share sessions on this node.", func() float64 { return float64(shares.Sessions()) })
	m.counter("delivered_records_total", "Records delivered to share group members, including redeliveries.", of(counts.Delivered.Load))
	m.counter("expired_records_total", "Records whose acquisition lock expired before they were acknowledged.", of(counts.Expired.Load))
	m.counter("dropped_records_total", "Records that were rejected or reached the delivery limit, in groups without a dead-letter topic.", of(shares.Dropped))
	for t, name := range []string{"gap", "accept", "release", "reject", "renew"} {
		m.labels = prometheus.Labels{"type": name}
		m.counter("acknowledged_records_total", "Records that members of share groups have acknowledged, by type.", of(counts.Acknowledged[t].Load))
	}
}
