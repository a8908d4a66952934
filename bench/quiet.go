package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// load runs for a duration, adds end-to-end latencies to the distribution, and returns the number of records.
type load func(time.Duration, *distribution) (records int64, err error)

// quiet measures the end-to-end latency of a quiet topic while one producer saturates another topic.
func (b *bench) quiet(ctx context.Context) error {
	return b.withBulkLoad(ctx, func(run load) error {
		m, err := b.measure(run)
		if err != nil {
			return err
		}
		speed := throughput(m.done*int64(b.size), m.elapsed)
		b.report(fmt.Sprintf("quiet topic (%d/s) beside a bulk load (%s) of %.1f MB/s: %v", b.rate, b.params(), speed.value, m.latency),
			p50(m.latency), p99(m.latency), speed)
		return nil
	})
}

// withBulkLoad calls work with a load that counts the bulk producer's records, and times those of the quiet topic.
func (b *bench) withBulkLoad(ctx context.Context, work func(load) error) error {
	topic, err := b.topic(ctx, b.partitions)
	if err != nil {
		return err
	}
	bulk, err := b.client()
	if err != nil {
		return err
	}
	defer bulk.Close()
	quiet := *b
	quiet.partitions = 3
	quiet.producers, quiet.groups, quiet.perGroup = 1, 1, 1
	defer func() { b.created = quiet.created }()
	return quiet.withFleet(ctx, func(trickle load) error {
		return work(func(d time.Duration, delays *distribution) (int64, error) {
			var running sync.WaitGroup
			var quietErr error
			running.Go(func() { _, quietErr = trickle(d, delays) })
			records, err := b.pump(ctx, bulk, topic, d, &distribution{})
			running.Wait()
			return records, errors.Join(err, quietErr)
		})
	})
}
