package broker

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/kafka/request"
)

// metrics has the broker's metrics. Their labels are names of APIs, whose number is bounded.
type metrics struct {
	requests, bad *prometheus.CounterVec
	latency       *prometheus.HistogramVec
	fetched       prometheus.Counter

	// byKey has the counters of each API from its first request on, because looking up a label
	// costs more than counting.
	byKey [keyLimit]atomic.Pointer[apiMetrics]
}

type apiMetrics struct {
	requests prometheus.Counter
	latency  prometheus.Observer
}

func newMetrics(env *request.Env) (*metrics, error) {
	m := &metrics{
		requests: prometheus.NewCounterVec(request.MetricOpts("requests_total", "Requests handled, by API."), []string{"api"}),
		bad:      prometheus.NewCounterVec(request.MetricOpts("malformed_requests_total", "Requests that could not be decoded, by API."), []string{"api"}),
		latency: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: "chronik", Subsystem: "broker", Name: "request_seconds",
			Help:    "Time from a request's last byte to its response, by API; long polls included.",
			Buckets: prometheus.ExponentialBuckets(0.00025, 2, 16),
		}, []string{"api"}),
		fetched: prometheus.NewCounter(request.MetricOpts("fetched_bytes_total", "Bytes of record batches sent to clients.")),
	}
	if err := env.Register(m.requests, m.bad, m.latency, m.fetched); err != nil {
		return nil, err
	}
	return m, nil
}

// request counts a request of an API that is served.
func (m *metrics) request(key int16, took time.Duration) {
	of := m.byKey[key].Load()
	if of == nil {
		name := request.APIName(key)
		of = &apiMetrics{m.requests.WithLabelValues(name), m.latency.WithLabelValues(name)}
		m.byKey[key].Store(of)
	}
	of.requests.Inc()
	of.latency.Observe(took.Seconds())
}

func (m *metrics) malformed(key int16) { m.bad.WithLabelValues(request.APIName(key)).Inc() }
