package request

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/base/waits"
)

// MetricOpts returns the options of a metric whose name begins with chronik_broker_.
func MetricOpts(name, help string) prometheus.CounterOpts {
	return prometheus.CounterOpts{Namespace: "chronik", Subsystem: "broker", Name: name, Help: help}
}

// Register registers metrics with Config.Registerer, if there is one.
func (e *Env) Register(metrics ...prometheus.Collector) error {
	if e.Registerer == nil {
		return nil
	}
	for _, c := range metrics {
		if err := e.Registerer.Register(c); err != nil {
			return fmt.Errorf("register broker metrics: %w", err)
		}
	}
	return nil
}

// CountRefusal counts an error in the response to a request.
func (e *Env) CountRefusal(rc *Context, err *kerr.Error) {
	rc.Usage.Fail(err)
	e.errors.WithLabelValues(APIName(rc.Key), err.Message).Inc()
}

// CountDiskReads calls read, and counts what it reads from disk for the request's client.
func (e *Env) CountDiskReads(rc *Context, read func()) {
	rc.Holder.Add(waits.DiskReads, 1) // A read from the page cache is over too soon to matter.
	defer rc.Holder.Add(waits.DiskReads, -1)

	if e.RealThreads {
		rc.Usage.MeasureDisk(read)
	} else {
		read()
	}
}

// CountStarved counts a request that was refused because there was no memory for it, or for its
// answer.
func (e *Env) CountStarved(key int16) { e.errors.WithLabelValues(APIName(key), "no memory").Inc() }

// CountClosed counts a request whose error has closed its connection.
func (e *Env) CountClosed(key int16) { e.errors.WithLabelValues(APIName(key), "closed").Inc() }
