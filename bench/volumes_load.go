package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/chronik-go/chronik/test/support/harness"
	"github.com/chronik-go/chronik/test/support/volume"
)

// A workload on volumes sets up without limits, and then measures a window in the middle of an uninterrupted load. A
// pause before the window would let the servers empty their queues and caches.

// drainWithin is how long the limits stay after the window, for the records that are still in flight.
const drainWithin = 15 * time.Second

// ackTimer collects the produce latencies of the records that were sent from some time on.
type ackTimer struct {
	from      time.Time
	latencies distribution
}

// start has the fleet produce until stop is called, which waits for the records in flight. It may be called only once.
func (f *fleet) start(ctx context.Context) (stop func()) {
	f.delays.Store(&distribution{})
	never := time.Now().AddDate(1, 0, 0)

	var writing sync.WaitGroup
	for _, producer := range f.writers {
		writing.Go(func() { f.write(ctx, producer, never) })
	}

	return func() {
		f.stopped.Store(true)
		writing.Wait()
	}
}

// acknowledgedBytes is a progress function.
func (f *fleet) acknowledgedBytes(context.Context) (int64, error) {
	return f.written.Load() * int64(f.size), nil
}

// progress returns how many bytes some work has moved so far.
type progress func(context.Context) (int64, error)

// reading has the counters at one end of a window.
type reading struct {
	at    time.Time
	bytes int64
	disk  volume.Stats
	cpu   time.Duration
}

func (b *bench) readCounters(ctx context.Context, watched volumes, work progress) (reading, error) {
	bytes, err := work(ctx)
	if err != nil {
		return reading{}, err
	}

	disk, err := watched.total()
	if err != nil {
		return reading{}, err
	}

	servers, err := harness.UsageOf(b.processes()...)
	return reading{at: time.Now(), bytes: bytes, disk: disk, cpu: servers.CPU}, err
}

// window is what happened during -duration.
type window struct {
	elapsed time.Duration
	acks    *distribution
	bytes   int64         // the progress of the work
	cpu     time.Duration // of all servers

	disk    volume.Stats // the sum of the watched volumes
	volumes int
	limits  volume.Limits
}

// observe has the fleet produce on volumes that are throttled already, and measures -duration after -lead-in. It lifts
// the limits at the end.
func (f *fleet) observe(ctx context.Context, watched volumes, work progress) (window, error) {
	stop := f.start(ctx)
	defer stop()

	lift := func() {
		if err := f.volumes.limit(volume.Unlimited); err != nil {
			f.fail(err)
		}
	}
	defer lift()

	if err := sleep(ctx, f.leadIn); err != nil {
		return window{}, err
	}
	first, err := f.readCounters(ctx, watched, work)
	if err != nil {
		return window{}, err
	}
	timer := &ackTimer{from: first.at}
	f.acks.Store(timer)

	if err := sleep(ctx, f.duration); err != nil {
		return window{}, err
	}
	last, err := f.readCounters(ctx, watched, work)
	if err != nil {
		return window{}, err
	}

	// The records in flight may be the slowest, so they have to count.
	overdue := time.AfterFunc(drainWithin, lift)
	stop()
	overdue.Stop()

	return window{
		elapsed: last.at.Sub(first.at),
		acks:    &timer.latencies,
		bytes:   last.bytes - first.bytes,
		cpu:     last.cpu - first.cpu,
		disk:    last.disk.Since(first.disk),
		volumes: len(watched),
		limits:  f.limits,
	}, context.Cause(ctx)
}

// rateOfOneVolume turns a total into the mean of one volume per second.
func (w window) rateOfOneVolume(total int64) float64 {
	return float64(total) / float64(w.volumes) / w.elapsed.Seconds()
}

// share returns the share of the volumes' throughput limit that some bytes amount to.
func (w window) share(name string, bytes int64) figure {
	return figure{name: name, value: 100 * w.rateOfOneVolume(bytes) / w.limits.Throughput, unit: "% of the volume"}
}

// amplification returns the bytes that reached a replica's volume for each byte of the work.
func (w window) amplification(replicas int) figure {
	value := float64(w.disk.BytesWritten) / float64(w.bytes*int64(replicas))
	return figure{value: value, unit: writtenUnit, less: true}
}

// reportWindow reports figures, followed by those that show what the bottleneck was.
func (b *bench) reportWindow(what string, w window, figures ...figure) {
	figures = append(figures,
		w.share("all I/O", w.disk.BytesRead+w.disk.BytesWritten),
		figure{value: w.rateOfOneVolume(w.disk.Operations), unit: "IOPS", less: true},
		cores(w.cpu, w.elapsed))

	text := fmt.Sprintf("%s (volumes with %.0f MB/s): %s", what, w.limits.Throughput/1e6, cell([][]figure{figures}))
	for _, f := range figures {
		if f.unit == writtenUnit {
			text += fmt.Sprintf(", %.2f %s", f.value, f.unit)
		}
	}
	b.report(text, figures...)
}

// throttle ends the set-up.
func (b *bench) throttle(ctx context.Context) error {
	if err := b.volumes.flush(ctx); err != nil {
		return err
	}
	return b.volumes.limit(b.limits)
}

// prepare produces a little to every partition, so that connections, producer ids and files exist.
func (f *fleet) prepare(ctx context.Context) error {
	const recordsPerPartition = 8

	f.delays.Store(&distribution{})
	records := max(1, recordsPerPartition*f.partitions/len(f.writers))
	value := payload(f.size)

	for _, producer := range f.writers {
		for range records {
			producer.Produce(ctx, f.record(time.Now(), value), f.acknowledged)
		}
	}
	for _, producer := range f.writers {
		_ = producer.Flush(ctx) // It fails only with ctx.
	}
	return context.Cause(ctx)
}

// withPreparedFleet calls work with a fleet that has its own options and a new topic, and is ready to start.
func (b *bench) withPreparedFleet(ctx context.Context, o options, work func(context.Context, *fleet) error) error {
	own := *b
	own.options = o
	own.created = nil
	defer func() { b.created = append(b.created, own.created...) }()

	f := &fleet{bench: &own}
	return f.assemble(ctx, func(ctx context.Context) error {
		if err := f.prepare(ctx); err != nil {
			return err
		}
		return work(ctx, f)
	})
}

// volumeLoad measures a fleet's throughput, produce latency and write amplification on throttled volumes.
func (b *bench) volumeLoad(ctx context.Context) error {
	return b.withPreparedFleet(ctx, b.options, func(ctx context.Context, f *fleet) error {
		if err := b.throttle(ctx); err != nil {
			return err
		}

		w, err := f.observe(ctx, b.volumes, f.acknowledgedBytes)
		if err != nil {
			return err
		}
		if w.bytes == 0 {
			return errors.New("no record was acknowledged: the cluster is overloaded, or -duration is too short")
		}

		what := fmt.Sprintf("%d producers, %s", b.producers, b.params())
		b.reportWindow(what, w, throughput(w.bytes, w.elapsed), p50(w.acks), p99(w.acks), w.amplification(b.replication))
		return nil
	})
}
