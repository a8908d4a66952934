package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// fillRun is the number of records that fill gives to a partition before it goes on to the next, so
// that many partitions get batches of some size too.
const fillRun = 64

// fill produces about n bytes, evenly to all partitions, as fast as it can, and returns the number
// of records.
func (b *bench) fill(ctx context.Context, topic string, n int64) (int64, error) {
	cl, err := b.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(20*time.Millisecond))
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	values := b.values()
	var failed atomic.Pointer[error]
	round := fillRun * int64(b.partitions)
	records := max(1, n/int64(b.size)/round) * round
	for i := int64(0); i < records && failed.Load() == nil && ctx.Err() == nil; i++ {
		p := int32(i / fillRun % int64(b.partitions))
		cl.Produce(ctx, &kgo.Record{Topic: topic, Partition: p, Value: values[i%int64(len(values))]}, func(_ *kgo.Record, err error) {
			if err != nil {
				failed.CompareAndSwap(nil, &err)
			}
		})
	}
	if err := cl.Flush(ctx); err != nil {
		return 0, err
	}
	if err := failed.Load(); err != nil {
		return 0, *err
	}
	return records, nil
}

// readAll reads n records from the beginning of a topic with a new client. It adds them to read as
// they come.
func (b *bench) readAll(ctx context.Context, topic string, n int64, read *atomic.Int64) error {
	cl, err := b.client(kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchMaxBytes(50<<20), kgo.FetchMaxPartitionBytes(8<<20))
	if err != nil {
		return err
	}
	defer cl.Close()
	for left := n; left > 0; {
		f := cl.PollFetches(ctx)
		if err := f.Err(); err != nil {
			return err
		}
		got := int64(f.NumRecords())
		left -= got
		read.Add(got)
	}
	return nil
}

// settle waits until the servers have finished their remaining work after writing, so that reading
// alone is measured. It waits for half a minute at most.
func (b *bench) settle(ctx context.Context) error {
	const busy = 0.5 // cores; Kafka's brokers need almost as much when idle
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end) && ctx.Err() == nil; {
		cpu, elapsed, _, err := b.usage(func() error { time.Sleep(time.Second); return nil })
		if err != nil {
			return err
		}
		if cpu.Seconds() < busy*elapsed.Seconds() {
			break
		}
	}
	return ctx.Err()
}

// consume reads a topic from its beginning with -consumers clients at once, again and again for a
// fifth of -duration.
func (b *bench) consume(ctx context.Context) error {
	return b.withConsumers(ctx, func(run load) error {
		var records int64
		cpu, elapsed, _, err := b.usage(func() (err error) {
			records, err = run(b.duration/5, &distribution{})
			return err
		})
		if err != nil {
			return err
		}

		bytes := records * int64(b.size)
		who := ""
		if b.consumers > 1 {
			who = fmt.Sprintf("%d consumers at once, ", b.consumers)
		}
		b.report(fmt.Sprintf("consume (%s%s): %.1f MB/s; servers: %.2f cpu-ms/MB", who, b.params(),
			mb(bytes)/elapsed.Seconds(), float64(cpu.Milliseconds())/mb(bytes)),
			throughput(bytes, elapsed), cpuPerMB(cpu, bytes))
		return nil
	})
}

// withConsumers fills a topic, and calls work with a load in which each of -consumers clients reads all of it at least
// once. The load's latency is that of a whole pass.
func (b *bench) withConsumers(ctx context.Context, work func(load) error) error {
	topic, err := b.topic(ctx, b.partitions)
	if err != nil {
		return err
	}
	var n int64
	if b.preload > 0 {
		n, err = b.fill(ctx, topic, int64(b.preload)*1e6)
	} else {
		var cl *kgo.Client
		if cl, err = b.client(); err != nil {
			return err
		}
		n, err = b.pump(ctx, cl, topic, b.duration, &distribution{})
		cl.Close()
	}
	if err != nil {
		return err
	}
	if err := b.settle(ctx); err != nil {
		return err
	}
	// Some machines evict idle pages although memory is free, but only clean ones. Without a first
	// pass, a server that syncs would be read from the disk, and the others from memory.
	if err := b.readAll(ctx, topic, n, new(atomic.Int64)); err != nil {
		return err
	}

	return work(func(d time.Duration, passes *distribution) (int64, error) {
		var read atomic.Int64
		var wg sync.WaitGroup
		errs := make([]error, b.consumers)
		end := time.Now().Add(d)
		for i := range b.consumers {
			wg.Go(func() {
				for again := true; again && errs[i] == nil; again = time.Now().Before(end) {
					began := time.Now()
					errs[i] = b.readAll(ctx, topic, n, &read)
					passes.add(time.Since(began))
				}
			})
		}
		wg.Wait()
		return read.Load(), errors.Join(errs...)
	})
}

// evict takes the servers' segments out of the page cache.
func (b *bench) evict() (err error) {
	if b.cluster == nil {
		return errors.New("needs to start the nodes itself")
	}
	for _, n := range b.cluster.Nodes {
		err = errors.Join(err, filepath.WalkDir(n.Dir, func(name string, _ fs.DirEntry, _ error) error {
			if filepath.Ext(name) != ".log" {
				return nil
			}
			f, err := vfs.OS{}.Open(name)
			if err != nil {
				return nil // the server has removed it
			}
			err = f.Sync() // Only clean pages can be dropped.
			vfs.DropCache(f, 0, math.MaxInt64)
			return errors.Join(err, f.Close())
		}))
	}
	return err
}

// cold reads -preload MB from the disk, while a producer appends to the topic at full speed.
func (b *bench) cold(ctx context.Context) error {
	if b.preload == 0 {
		return errors.New("needs -preload")
	}
	topic, err := b.topic(ctx, b.partitions)
	if err != nil {
		return err
	}
	n, err := b.fill(ctx, topic, int64(b.preload)*1e6)
	if err == nil {
		err = b.evict()
	}
	if err != nil {
		return err
	}
	cl, err := b.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	var read, produced atomic.Int64
	var done atomic.Bool
	var failed error
	var wg sync.WaitGroup
	wg.Go(func() { failed = b.pumpUntil(ctx, cl, topic, done.Load, &produced, &distribution{}) })
	cpu, elapsed, _, err := b.usage(func() error { return b.readAll(ctx, topic, n, &read) })
	during := produced.Load()
	done.Store(true)
	wg.Wait()
	if err = errors.Join(err, failed); err != nil {
		return err
	}
	in, out := during*int64(b.size), read.Load()*int64(b.size)
	b.report(fmt.Sprintf("cold (%d MB behind a producer at full speed, %s): read %.1f MB/s, produced %.1f MB/s; "+
		"servers: %.2f cpu-ms/MB of both", b.preload, b.params(),
		mb(out)/elapsed.Seconds(), mb(in)/elapsed.Seconds(), float64(cpu.Milliseconds())/mb(in+out)),
		throughput(out, elapsed).named("read"), throughput(in, elapsed).named("produced"), cpuPerMB(cpu, in+out))
	return nil
}

// memory reports the memory of the servers at the end of -duration of producing at full speed and
// reading at the same time.
func (b *bench) memory(ctx context.Context) error {
	topic, err := b.topic(ctx, b.partitions)
	if err != nil {
		return err
	}
	cl, err := b.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	consumer, err := b.client(kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return err
	}
	defer consumer.Close()
	readCtx, stop := context.WithCancel(ctx)
	defer stop()
	var wg sync.WaitGroup
	defer func() { stop(); wg.Wait() }()
	wg.Go(func() {
		for readCtx.Err() == nil {
			consumer.PollFetches(readCtx)
		}
	})
	cpu, elapsed, now, err := b.usage(func() error {
		_, err := b.pump(ctx, cl, topic, b.duration, &distribution{})
		return err
	})
	if err != nil {
		return err
	}
	b.report(fmt.Sprintf("memory (produced and read at full speed, %s): RSS %.0f MB in all (peak %.0f); servers: %.2f cores",
		b.params(), mb(now.RSS), mb(now.PeakRSS), cpu.Seconds()/elapsed.Seconds()),
		memory(now), cores(cpu, elapsed))
	return nil
}
