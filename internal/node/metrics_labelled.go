package node

import (
	"strconv"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/base/version"
)

// labelled is a Prometheus collector for metrics with one series per entity, such as a topic. A scrape has series
// only for the entities that exist at that time. The collect function bounds the number of series, because clients
// choose how many topics and groups there are.
type labelled struct {
	all     []labelledMetric
	collect func(emit func(labels []string, values ...float64)) // calls emit with a value for each metric
}

type labelledMetric struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
}

func (l *labelled) add(kind prometheus.ValueType, name, help string, labels ...string) {
	l.all = append(l.all, labelledMetric{prometheus.NewDesc("chronik_"+name, help, labels, nil), kind})
}

// Describe implements prometheus.Collector.
func (l *labelled) Describe(ch chan<- *prometheus.Desc) {
	for _, m := range l.all {
		ch <- m.desc
	}
}

// Collect implements prometheus.Collector.
func (l *labelled) Collect(ch chan<- prometheus.Metric) {
	l.collect(func(labels []string, values ...float64) {
		for i, v := range values {
			ch <- prometheus.MustNewConstMetric(l.all[i].desc, l.all[i].kind, v, labels...)
		}
	})
}

// registerTopics registers the traffic of each topic. Topics above 1,000 share the series
// labelled "(others)".
func (c *Core) registerTopics(reg prometheus.Registerer) {
	l := &labelled{collect: func(emit func([]string, ...float64)) {
		for _, t := range c.partitions.Traffic() {
			emit([]string{t.Topic}, float64(t.ProducedBytes), float64(t.ProducedRecords), float64(t.FetchedBytes))
		}
	}}
	l.add(prometheus.CounterValue, "topic_produced_bytes_total", "Bytes of record batches written to partitions that this node leads.", "topic")
	l.add(prometheus.CounterValue, "topic_produced_records_total", "Records written to partitions that this node leads.", "topic")
	l.add(prometheus.CounterValue, "topic_fetched_bytes_total", "Bytes of record batches that this node has read for clients.", "topic")
	reg.MustRegister(l)
}

// registerUsers registers the traffic of each user. Users above 1,000 share the series labelled "(others)".
func (c *Core) registerUsers(reg prometheus.Registerer) {
	l := &labelled{collect: func(emit func([]string, ...float64)) {
		for _, u := range c.broker.Users() {
			emit([]string{userLabel(u.User)}, float64(u.Produced), float64(u.Fetched), float64(u.Requests), u.Throttle.Seconds())
		}
	}}
	l.add(prometheus.CounterValue, "user_produced_bytes_total", "Bytes of record batches that a user has produced through this node. "+
		"Users beyond the first 1000 share the label `(others)`.", "user")
	l.add(prometheus.CounterValue, "user_fetched_bytes_total", "Bytes of record batches that a user has fetched through this node.", "user")
	l.add(prometheus.CounterValue, "user_requests_total", "Requests that a user has sent to this node.", "user")
	l.add(prometheus.CounterValue, "user_throttle_seconds_total", "Delays that client quotas have imposed on a user's connections.", "user")
	reg.MustRegister(l)
}

// userLabel returns activity.UserTotals.User as a label's value. No two users get the same one.
func userLabel(user string) string {
	const others = "(others)"

	switch {
	case user == "":
		return others
	case user == others || !utf8.ValidString(user):
		return strconv.Quote(user)
	}
	return groupLabel(user)
}

// registerBuild registers the version, revision and Go release of this build.
func registerBuild(reg prometheus.Registerer) {
	b := version.This()
	metrics{reg: reg, labels: prometheus.Labels{"version": b.Version, "revision": b.Commit, "goversion": b.Go}}.gauge(
		"build_info", "Always 1. The labels say which version runs, from which revision it was built, and with which Go.", func() float64 { return 1 })
}
