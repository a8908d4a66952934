package command

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/chronik-go/chronik/internal/base/pseudonyms"
	"github.com/chronik-go/chronik/internal/table"
)

const (
	adminTimeout = 30 * time.Second
	maxScrapes   = 4
)

// metrics returns a pool's metrics. If the writer reaches its cluster with TLS or credentials, they have the same
// pseudonyms as the nodes' metrics.
func (o *writeAllOptions) metrics(ctx context.Context, pool *table.Pool) (prometheus.Gatherer, error) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(poolCollector{pool}, collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))

	s := o.session
	secured := s.Dialer.Secure != nil || s.User != "" || s.Token != nil || s.Kerberos != nil
	if !secured || o.showNames {
		return registry, nil
	}

	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	cluster, err := s.Admin.BrokerMetadata(ctx)
	if err != nil {
		return nil, fmt.Errorf("reading the cluster's id: %w", err)
	}
	return pseudonyms.Gatherer(registry, func() string { return cluster.Cluster }), nil
}

// serveAdmin serves a pool's health and metrics until stop is called.
func (o *writeAllOptions) serveAdmin(ctx context.Context, pool *table.Pool) (stop func(), err error) {
	metrics, err := o.metrics(ctx, pool)
	if err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", o.adminAddr)
	if err != nil {
		return nil, fmt.Errorf("--admin-addr: %w", err)
	}

	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(metrics, promhttp.HandlerOpts{MaxRequestsInFlight: maxScrapes}))
	// A restart fixes no failing table, so liveness does not depend on them.
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		status, text := readiness(pool.Reports())
		w.WriteHeader(status)
		fmt.Fprintln(w, text)
	})

	server := &http.Server{Handler: mux, ReadTimeout: adminTimeout, WriteTimeout: adminTimeout}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) }) // If it fails early, so do the liveness probes.
	return func() {
		_ = server.Close() // The process is about to exit.
		serving.Wait()
	}, nil
}

// readiness returns the response of /readyz. The names and errors stay in the log, because anybody may ask.
func readiness(reports []table.Report, listed bool) (status int, text string) {
	var failing int64
	for _, r := range reports {
		if r.Problem != "" {
			failing++
		}
	}

	switch {
	case !listed:
		return http.StatusServiceUnavailable, "looking for topics"
	case failing > 0:
		return http.StatusServiceUnavailable, "failing to write " + counted(failing, "table") + ": see the log"
	}
	return http.StatusOK, "writing " + counted(int64(len(reports)), "table")
}

func tableMetric(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("chronik_table_"+name, help, []string{"topic", "table"}, nil)
}

var (
	rowsMetric      = tableMetric("rows_total", "Rows that this process has committed.")
	undecodedMetric = tableMetric("undecoded_rows_total", "Committed rows that have an _error.")
	commitsMetric   = tableMetric("commits_total", "Commits of this process.")
	failingMetric   = tableMetric("failing", "1 if the last attempt to write the table has failed.")
	caughtUpMetric  = tableMetric("caught_up_timestamp_seconds", "The time up to which the table has all committed records, or 0.")

	discoveryMetric = prometheus.NewDesc("chronik_table_discovery_failing", "1 while the cluster's topics can't be listed.", nil, nil)
)

// poolCollector implements prometheus.Collector.
type poolCollector struct{ pool *table.Pool }

// Describe implements prometheus.Collector.
func (c poolCollector) Describe(out chan<- *prometheus.Desc) {
	for _, metric := range []*prometheus.Desc{rowsMetric, undecodedMetric, commitsMetric, failingMetric, caughtUpMetric, discoveryMetric} {
		out <- metric
	}
}

// Collect implements prometheus.Collector.
func (c poolCollector) Collect(out chan<- prometheus.Metric) {
	reports, listed := c.pool.Reports()

	var discoveryFailing float64
	if !listed {
		discoveryFailing = 1
	}
	out <- prometheus.MustNewConstMetric(discoveryMetric, prometheus.GaugeValue, discoveryFailing)

	for _, r := range reports {
		send := func(metric *prometheus.Desc, kind prometheus.ValueType, value int64) {
			out <- prometheus.MustNewConstMetric(metric, kind, float64(value), r.Topic, r.Table)
		}

		var failing int64
		if r.Problem != "" {
			failing = 1
		}

		send(rowsMetric, prometheus.CounterValue, r.Rows)
		send(undecodedMetric, prometheus.CounterValue, r.Undecoded)
		send(commitsMetric, prometheus.CounterValue, r.Commits)
		send(failingMetric, prometheus.GaugeValue, failing)
		send(caughtUpMetric, prometheus.GaugeValue, max(r.CaughtUp.Unix(), 0))
	}
}
