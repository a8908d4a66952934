package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// transactionalID returns a new one.
func (b *bench) transactionalID() string {
	b.seq++
	return fmt.Sprintf("bench-%d-%d", time.Now().UnixNano(), b.seq)
}

// transactionalClient returns a client with a transactional id of its own.
func (b *bench) transactionalClient(opts ...kgo.Opt) (*kgo.Client, error) {
	return b.client(append(opts, kgo.TransactionalID(b.transactionalID()))...)
}

// transaction writes a record to each of -writes partitions, and commits.
func (b *bench) transaction(ctx context.Context, cl *kgo.Client, topic string, value []byte) error {
	if err := cl.BeginTransaction(); err != nil {
		return err
	}
	records := make([]*kgo.Record, b.writes)
	for i := range records {
		records[i] = &kgo.Record{Topic: topic, Value: value}
	}
	if err := cl.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	return cl.EndTransaction(ctx, kgo.TryCommit)
}

// transactions measures transactions from their beginning until they are committed. Each of
// -producers producers has one at a time.
func (b *bench) transactions(ctx context.Context) error {
	topic, err := b.topic(ctx, b.partitions)
	if err != nil {
		return err
	}
	var clients []*kgo.Client
	for range b.producers {
		cl, err := b.transactionalClient()
		if err != nil {
			return err
		}
		defer cl.Close()
		clients = append(clients, cl)
	}
	value := payload(b.size)
	return b.measureTransactions(fmt.Sprintf("transactions (%d producers, records to %d partitions each, %s)", b.producers, b.writes, b.params()), len(clients),
		func(i int) error { return b.transaction(ctx, clients[i], topic, value) })
}

// measureTransactions repeats one for each of n clients during -duration, after a fifth of that
// time as a warm-up.
func (b *bench) measureTransactions(what string, n int, one func(client int) error) error {
	run := func(d time.Duration, lat *distribution) (int64, error) {
		end := time.Now().Add(d)
		var done atomic.Int64
		var wg sync.WaitGroup
		errs := make([]error, n)
		for i := range n {
			wg.Go(func() {
				for errs[i] == nil && time.Now().Before(end) {
					began := time.Now()
					if errs[i] = one(i); errs[i] == nil {
						lat.add(time.Since(began))
						done.Add(1)
					}
				}
			})
		}
		wg.Wait()
		return done.Load(), errors.Join(errs...)
	}
	m, err := b.measure(run)
	if err != nil {
		return err
	}
	rate := float64(m.done) / m.elapsed.Seconds()
	b.report(fmt.Sprintf("%s: %.0f/s, %s; servers: %.2f cores", what, rate, m.latency, m.cpu.Seconds()/m.elapsed.Seconds()),
		figure{value: rate, unit: "a second", main: true}, p50(m.latency), p99(m.latency), cores(m.cpu, m.elapsed))
	return nil
}

// committing has a client of produce commit every -commit-every. It begins the first transaction,
// and returns a function that ends it when that is due and begins the next one. At last, the
// records in flight are acknowledged and committed. Without -commit-every, there are no
// transactions.
func (b *bench) committing(ctx context.Context, cl *kgo.Client) (next func(last bool) error, err error) {
	if b.commitEvery == 0 {
		return func(last bool) error {
			if last {
				return cl.Flush(ctx)
			}
			return nil
		}, nil
	}
	due := time.Now().Add(b.commitEvery)
	return func(last bool) error {
		if !last && time.Now().Before(due) {
			return nil
		}
		due = time.Now().Add(b.commitEvery)
		err := cl.Flush(ctx)
		if err == nil {
			err = cl.EndTransaction(ctx, kgo.TryCommit)
		}
		if err == nil && !last {
			err = cl.BeginTransaction()
		}
		return err
	}, cl.BeginTransaction()
}
