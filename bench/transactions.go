package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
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

// transforms measures transactions that read records, write one for each, and commit the offsets of
// the input records with them.
func (b *bench) transforms(ctx context.Context) error {
	source, err := b.topic(ctx, b.partitions)
	if err != nil {
		return err
	}
	target, err := b.topic(ctx, b.partitions)
	if err != nil {
		return err
	}
	if _, err := b.fill(ctx, source, max(int64(b.preload), 100)*1e6); err != nil {
		return err
	}
	opts, err := b.clientOptions(kgo.TransactionalID(source), kgo.ConsumerGroup(source), kgo.ConsumeTopics(source),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		return err
	}
	session, err := kgo.NewGroupTransactSession(opts...)
	if err != nil {
		return err
	}
	defer session.Close()
	return b.measureTransactions(fmt.Sprintf("transforms (%d records read and written each, with their offsets, %s)", b.writes, b.params()), 1, func(int) error {
		read := session.PollRecords(ctx, b.writes)
		if err := read.Err(); err != nil {
			return err
		}
		if err := session.Begin(); err != nil {
			return err
		}
		var records []*kgo.Record
		read.EachRecord(func(r *kgo.Record) { records = append(records, &kgo.Record{Topic: target, Value: r.Value}) })
		if err := session.ProduceSync(ctx, records...).FirstErr(); err != nil {
			return err
		}
		committed, err := session.End(ctx, kgo.TryCommit)
		if err == nil && !committed {
			err = errors.New("a transaction was aborted, because the group has changed")
		}
		return err
	})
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

// txnFailover measures how long a producer can't commit a transaction after the coordinator of its
// transactions was killed.
func (b *bench) txnFailover(ctx context.Context) error {
	topic, err := b.topic(ctx, b.partitions)
	if err != nil {
		return err
	}
	id := b.transactionalID()
	cl, err := b.client(kgo.TransactionalID(id))
	if err != nil {
		return err
	}
	defer func() { cl.Close() }() // the last one
	value := payload(b.size)
	for end := time.Now().Add(2 * time.Second); time.Now().Before(end); { // a steady load first: this is a benchmark
		if err := b.transaction(ctx, cl, topic, value); err != nil {
			return err
		}
	}
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.CoordinatorKey, find.CoordinatorType = id, 1
	find.CoordinatorKeys = []string{id}
	found, err := find.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	victim := found.NodeID
	if len(found.Coordinators) > 0 {
		victim = found.Coordinators[0].NodeID
	}
	killed := time.Now()
	restart, err := b.kill(victim)
	if err != nil {
		return err
	}
	for {
		err := b.transaction(ctx, cl, topic, value)
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			return err
		}
		if err := cl.EndTransaction(ctx, kgo.TryAbort); err != nil { // the outcome of a failed end is unknown: a new producer goes on
			cl.Close()
			if cl, err = b.client(kgo.TransactionalID(id)); err != nil {
				return err
			}
		}
	}
	took := time.Since(killed)
	b.report(fmt.Sprintf("txn-failover (kill -9 of the coordinator while a producer commits transactions): "+
		"the next one is committed after %v", took.Round(time.Millisecond)),
		figure{value: took.Seconds(), unit: "s", main: true, less: true})
	return restart(ctx)
}

// kill ends a server with SIGKILL. The function that it returns starts the server again, if the
// benchmark has started it before.
func (b *bench) kill(node int32) (restart func(context.Context) error, err error) {
	if b.cluster == nil {
		if node < 1 || int(node) > len(b.pids) {
			return nil, fmt.Errorf("broker %d is not one of the processes that can be killed", node)
		}
		return func(context.Context) error { return nil }, syscall.Kill(b.pids[node-1], syscall.SIGKILL)
	}
	n := b.cluster.Node(node)
	if n == nil {
		return nil, fmt.Errorf("there is no server %d", node)
	}
	n.Kill()
	return func(ctx context.Context) error {
		return errors.Join(n.Start(), awaitBrokers(ctx, b.cluster))
	}, nil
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
