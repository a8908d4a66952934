package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// consumerCost measures the servers' CPU time under the fleet's producers, first alone, and then beside -consumers
// consumers. Each of them reads all partitions, without a group.
func (b *bench) consumerCost(ctx context.Context) error {
	if b.groups > 0 || b.rate == 0 {
		return errors.New("needs -groups 0, and a -rate")
	}

	f := &fleet{bench: b}
	return f.assemble(ctx, func(ctx context.Context) error {
		if err := f.writeToEachPartition(ctx); err != nil {
			return err
		}
		alone, err := b.measure(func(d time.Duration, delays *distribution) (int64, error) { return f.run(ctx, d, delays) })
		if err != nil {
			return err
		}
		beside, err := f.measureWithConsumers(ctx)
		if err != nil {
			return err
		}

		without := cores(alone.cpu, alone.elapsed).named("without them")
		added := cores(beside.cpu, beside.elapsed).asMain()
		added.value -= without.value
		b.report(fmt.Sprintf("consumer cost (%d/s, %d consumers, fetch.min.bytes %d, %s): to the consumers %v; "+
			"servers: %.3f cores more than the %.3f without them",
			b.rate, b.consumers, b.fetchMinBytes, b.params(), beside.latency, added.value, without.value),
			added, without, p99(beside.latency))
		return nil
	})
}

// writeToEachPartition has the servers create all files, so that no measurement pays for that.
func (f *fleet) writeToEachPartition(ctx context.Context) error {
	cl, err := f.client() // It chooses partitions in turn.
	if err != nil {
		return err
	}
	defer cl.Close()

	value := payload(f.size)
	for range f.partitions {
		cl.Produce(ctx, f.record(time.Now(), value), f.acknowledged)
	}
	if err := cl.Flush(ctx); err != nil {
		return err
	}
	return f.settle(ctx)
}

// measureWithConsumers measures the producers beside the consumers, which catch up during the warm-up.
func (f *fleet) measureWithConsumers(ctx context.Context) (measured, error) {
	var consumers sync.WaitGroup
	defer consumers.Wait()
	defer f.fail(nil) // This ends ctx, and so the consumers.

	f.delays.Store(&distribution{})
	for range f.consumers {
		consumers.Go(func() { f.fail(f.poll(ctx, f.take, kgo.FetchMinBytes(int32(f.fetchMinBytes)))) })
	}

	return f.measure(func(d time.Duration, delays *distribution) (int64, error) {
		records, err := f.run(ctx, d, delays)
		if err != nil {
			return 0, err
		}
		return records, f.await(ctx, "the last records", func() bool { return f.read.Load() >= f.written.Load()*int64(f.consumers) })
	})
}
