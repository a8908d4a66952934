package server

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// Reasons to refuse a connection. They are labels of connections_refused_total.
const (
	refusedStopping = "stopping"
	refusedAll      = "too many connections"
	refusedAddr     = "too many connections from this address"
)

// Reasons for the server to end a connection. They are labels of connections_cut_total, which does
// not count connections that the client ends.
const (
	cutIdle       = "idle"
	cutSilent     = "nothing sent"
	cutSlowFrame  = "request too slow"
	cutSlowReader = "answer not read"
	cutMemory     = "out of memory"
	cutUnreadable = "records unreadable"
	cutBad        = "bad request"
	cutTLS        = "no TLS connection"
	cutLogin      = "not logged in"
	cutQuota      = "waited for its quota while others needed its place"
	cutEvicted    = "idle while others needed its place"
	cutStopping   = "stopping"
)

// All reasons of each kind.
var (
	refusals = []string{refusedAll, refusedAddr, refusedStopping}
	cuts     = []string{cutIdle, cutSilent, cutSlowFrame, cutSlowReader, cutMemory, cutUnreadable, cutBad, cutTLS, cutLogin, cutQuota, cutEvicted, cutStopping}
)

// cutError ends a connection on the server's initiative.
type cutError struct {
	reason string
	err    error
}

func (e *cutError) Error() string { return e.reason + ": " + e.err.Error() }
func (e *cutError) Unwrap() error { return e.err }

// loggedError is the reason for a disconnect that Config.Refused has logged.
type loggedError struct{ error }

func (e loggedError) Unwrap() error { return e.error }

type metrics struct {
	connections, addrPeak                              prometheus.Gauge
	refused, cut                                       *prometheus.CounterVec
	accepted, badRequests, requests, bytesIn, bytesOut prometheus.Counter
}

func newMetrics(s *Server, reg prometheus.Registerer) (*metrics, error) {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Namespace: "chronik", Subsystem: "server", Name: name, Help: help})
	}
	vec := func(name, help string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "chronik", Subsystem: "server", Name: name, Help: help}, []string{"reason"})
	}
	gauge := func(name, help string) prometheus.GaugeOpts {
		return prometheus.GaugeOpts{Namespace: "chronik", Subsystem: "server", Name: name, Help: help}
	}
	m := &metrics{
		connections: prometheus.NewGauge(gauge("connections", "Open client connections.")),
		addrPeak:    prometheus.NewGauge(gauge("connections_per_address_peak", "The most connections that one client address has had at a time.")),
		accepted:    counter("connections_accepted_total", "Client connections accepted."),
		refused:     vec("connections_refused_total", "Client connections refused, by reason: "+strings.Join(refusals, ", ")+"."),
		cut:         vec("connections_cut_total", "Client connections ended by the server, by reason: "+strings.Join(cuts, ", ")+"."),
		badRequests: counter("bad_requests_total", "Connections closed because of an invalid frame or request, "+
			"for example from a program that is not a Kafka client."),
		requests: counter("requests_total", "Requests received."),
		bytesIn:  counter("received_bytes_total", "Bytes of requests received."),
		bytesOut: counter("sent_bytes_total", "Bytes of responses sent."),
	}
	for _, r := range refusals { // so that every label exists from the first scrape on
		m.refused.WithLabelValues(r)
	}
	for _, r := range cuts {
		m.cut.WithLabelValues(r)
	}
	if reg == nil {
		return m, nil
	}
	for _, c := range []prometheus.Collector{m.connections, m.addrPeak, m.accepted, m.refused, m.cut, m.badRequests, m.requests, m.bytesIn, m.bytesOut,
		prometheus.NewGaugeFunc(gauge("request_memory_bytes", "Bytes of requests received and not yet answered."), func() float64 {
			return float64(s.budget.InUse() + s.reserve.InUse() + s.lightReserve.InUse())
		}),
		prometheus.NewGaugeFunc(gauge("response_memory_bytes", "Bytes of responses that clients have not yet read."), func() float64 {
			return float64(s.responses.Load())
		}),
	} {
		if err := reg.Register(c); err != nil {
			return nil, fmt.Errorf("register server metrics: %w", err)
		}
	}
	return m, nil
}

// ended counts and logs why a connection ended, unless the client ended it.
func (c *conn) ended(err error) {
	var cut *cutError
	var logged loggedError
	switch {
	case errors.As(err, &cut):
		c.server.metrics.cut.WithLabelValues(cut.reason).Inc()
		if cut.reason == cutIdle || cut.reason == cutLogin || errors.As(err, &logged) {
			return // idle timeouts are routine, and the others are already logged
		}
	case errors.Is(err, io.EOF), errors.Is(err, net.ErrClosed), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE), c.ctx.Err() != nil:
		return
	}
	args := []any{"remote", c.addr, "listener", c.listener.cfg.Name}
	if large, ok := errors.AsType[*oversizedError](err); ok {
		args = append(args, "bytes", large.size)
	}
	c.server.log.WarnClient(c.addr, "connection closed", err, args...)
}

// Traffic returns the bytes of all requests and responses so far.
func (s *Server) Traffic() (bytes uint64) {
	for _, c := range []prometheus.Counter{s.metrics.bytesIn, s.metrics.bytesOut} {
		var m dto.Metric
		if c.Write(&m) == nil {
			bytes += uint64(m.GetCounter().GetValue())
		}
	}
	return bytes
}
