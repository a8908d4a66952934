package powercut

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/chronik-go/chronik/test/support/oracle"
)

// stream is a topic with an idempotent producer.
type stream struct {
	*oracle.Ledger
	c      *cluster
	topics map[string]int32 // has only this topic, with its partition count
	writer *oracle.Writer
}

// startStream creates a topic with some flags, and writes to it.
func (c *cluster) startStream(ledger *oracle.Ledger, load oracle.Load, flags ...string) *stream {
	c.t.Helper()
	c.chronik(append([]string{"topic", "create", load.Topic, "-p", fmt.Sprint(load.Partitions)}, flags...)...)
	load.Brokers = c.Brokers()
	writer, err := ledger.StartWriter(load)
	c.must(err)
	s := &stream{Ledger: ledger, c: c, topics: map[string]int32{load.Topic: load.Partitions}, writer: writer}
	c.t.Cleanup(s.abandon)
	return s
}

// await waits until n more records are acknowledged.
func (s *stream) await(n int) {
	s.c.t.Helper()
	s.c.within(func(ctx context.Context) error { return s.Await(ctx, n) })
}

// abandon stops the producer without waiting for its outstanding records.
func (s *stream) abandon() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = s.stop(ctx) // The ledger lists those records as unknown.
}

func (s *stream) stop(ctx context.Context) error {
	writer := s.writer
	if writer == nil {
		return nil
	}
	s.writer = nil
	return writer.Stop(ctx)
}

// verify stops the producer, compares the topic with the ledger, and returns its records.
func (s *stream) verify() (map[oracle.TP][]oracle.ID, error) {
	ctx, cancel := context.WithTimeout(s.c.t.Context(), bound)
	defer cancel()
	if err := s.stop(ctx); err != nil {
		return nil, err
	}
	return s.Verify(ctx, s.c.Brokers(), s.topics)
}

// smallRecords go through the shared write-ahead log.
var smallRecords = oracle.Load{Topic: "small", Partitions: 4, Rate: 100}

// load is the clients that run through all power cuts: a producer, a consumer group that commits
// offsets, and transactional producers.
type load struct {
	*stream
	group     *oracle.Group
	bank      *oracle.Bank
	closeBank func() error
}

func (c *cluster) startLoad() *load {
	c.t.Helper()
	s := c.startStream(oracle.NewLedger(), smallRecords, "-c", "segment.bytes=1MiB")
	c.chronik("topic", "create", "checking", "savings", "-p", "2")
	group, err := s.StartGroup(oracle.GroupLoad{Name: "readers", Brokers: c.Brokers(), Topics: []string{smallRecords.Topic}, Members: 1, Identify: true})
	c.must(err)
	l := &load{stream: s, group: group}
	l.bank = oracle.StartBank(c.Brokers(), map[string]int32{"checking": 2, "savings": 2}, 2)
	l.closeBank = sync.OnceValue(func() error {
		ctx, cancel := context.WithTimeout(c.t.Context(), bound)
		defer cancel()
		return l.bank.Close(ctx)
	})
	c.t.Cleanup(func() { // Either check has reported these errors, or the test has failed before it.
		_ = l.closeBank()
		_, _, _ = group.Stop(c.t.Context())
	})
	return l
}

// awaitProgress waits until each client has done more work.
func (l *load) awaitProgress() {
	l.c.t.Helper()
	l.c.within(l.AwaitEach)
	l.c.within(l.bank.AwaitEach)
	l.c.within(func(ctx context.Context) error { return l.group.AwaitEach(ctx, l.topics) })
}

// check stops the clients, and checks everything that the cluster has acknowledged to them.
func (l *load) check() {
	c := l.c
	c.t.Helper()
	c.must(l.closeBank())
	logs, err := l.verify()
	c.must(err)
	ends := map[oracle.TP]int64{}
	replicas := map[oracle.TP][]string{}
	for tp, log := range logs {
		ends[tp] = int64(len(log))
		for _, n := range c.Nodes {
			replicas[tp] = append(replicas[tp], n.Dir)
		}
	}
	c.within(func(ctx context.Context) error { return oracle.SameSegments(ctx, replicas) })
	c.within(func(ctx context.Context) error { return l.group.AwaitAll(ctx, ends) })
	c.within(func(ctx context.Context) error {
		consumed, violations, err := l.group.Stop(ctx)
		return errors.Join(err, slices.Concat(violations, oracle.Same("the group", consumed, logs)).Err())
	})
	c.within(func(ctx context.Context) error {
		transactions, _, err := l.bank.Audit(ctx)
		c.t.Logf("checked %d small records, %d offset commits and %d transactions", l.Totals().Acked, l.group.Totals().Commits, transactions)
		return err
	})
}
