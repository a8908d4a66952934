package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// readCommitted reads the committed records of a topic up to the last stable offset, and returns
// their values in order of partition and offset.
func readCommitted(t *testing.T, nodes []*testNode, topic string, want int) (values []string) {
	t.Helper()
	c := client(t, nodes, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	for len(values) < want {
		fetches := c.PollFetches(ctx)
		if err := ctx.Err(); err != nil {
			t.Fatalf("%d of %d committed records: %v", len(values), want, fetches.Err())
		}
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	slices.Sort(values)
	return values
}

// Each transaction writes to three partitions. Some are committed, some aborted, while nodes stop
// and start.
func TestTransactionsAreThereWholeOrNotAtAll(t *testing.T) {
	t.Parallel()
	nodes := newTestCluster(t, 3)
	startAll(nodes)
	createTopics(t, client(t, nodes), 3, 3, "t")
	c := client(t, nodes, kgo.TransactionalID("writer"), kgo.TransactionTimeout(time.Minute))
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	var want []string
	for i := range 30 {
		if i%10 == 5 {
			n := nodes[i/10]
			n.stop()
			n.start()
		}
		commit := kgo.TransactionEndTry(i%3 != 0)
		if err := c.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		var values []string
		for p := range int32(3) {
			v := fmt.Sprintf("%02d-%d", i, p)
			c.Produce(ctx, &kgo.Record{Topic: "t", Partition: p, Value: []byte(v)}, nil)
			values = append(values, v)
		}
		if err := c.Flush(ctx); err != nil {
			t.Fatal(err)
		}
		if err := c.EndTransaction(ctx, commit); err != nil {
			t.Fatalf("transaction %d: %v", i, err)
		}
		if commit == kgo.TryCommit {
			want = append(want, values...)
		}
	}
	if got := readCommitted(t, nodes, "t", len(want)); !slices.Equal(got, want) {
		t.Errorf("%d records, want %d: %q", len(got), len(want), got)
	}
}

// A client knows addresses at which no node answers at the moment, and has to find its coordinator.
func TestAProducerFindsItsCoordinatorAfterRestarts(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes := newTestCluster(t, 3)
	startAll(nodes)
	c := client(t, []*testNode{nodes[0], nodes[0], nodes[1]}, kgo.TransactionalID("writer"))
	if _, _, err := client(t, nodes, kgo.TransactionalID("first")).ProducerID(testContext(t)); err != nil {
		t.Fatal(err)
	}
	nodes[1].stop()
	nodes[1].start()
	nodes[0].stop()
	if _, _, err := c.ProducerID(testContext(t)); err != nil {
		t.Fatal(err)
	}
}

// Every record of one topic leads to one of another, although members of the group come and go and
// nodes stop.
func TestEveryInputHasOneOutput(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes := newTestCluster(t, 3, quickGroups)
	startAll(nodes)
	producer := client(t, nodes)
	createTopics(t, producer, 3, 3, "in", "out")
	const records = 300
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	for i := range records {
		if err := producer.ProduceSync(ctx, &kgo.Record{Topic: "in", Partition: int32(i % 3), Value: fmt.Appendf(nil, "%03d", i)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	stop, stopped := context.WithCancel(ctx)
	defer stopped()
	var seeds []string
	for _, n := range nodes {
		seeds = append(seeds, n.KafkaAddr())
	}
	ended := make(chan error, 2)
	for worker := range 2 {
		go func() { ended <- transform(stop, seeds, fmt.Sprintf("worker-%d", worker)) }()
	}
	nodes[0].stop()
	nodes[0].start()
	nodes[1].stop()
	nodes[1].start()
	want := map[string]int{}
	for i := range records {
		want[fmt.Sprintf("%03d", i)] = 1
	}
	got := map[string]int{}
	for _, v := range readCommitted(t, nodes, "out", records) {
		got[v]++
	}
	stopped()
	for range 2 {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("%d different records in the output, want %d: %v", len(got), len(want), got)
	}
}

// transform copies what it reads to another topic, in transactions, until ctx ends.
func transform(ctx context.Context, seeds []string, id string) error {
	s, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(seeds...), kgo.TransactionalID(id), kgo.ConsumerGroup("transform"), kgo.ConsumeTopics("in"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.Dialer(dialRetriably),
		kgo.TransactionTimeout(time.Minute), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.SessionTimeout(10*time.Second))
	if err != nil {
		return err
	}
	defer s.Close()
	for ctx.Err() == nil {
		fetches := s.PollRecords(ctx, 20)
		if fetches.NumRecords() == 0 {
			continue
		}
		if err := s.Begin(); err != nil {
			return fmt.Errorf("%s: begin: %w", id, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			s.Produce(ctx, &kgo.Record{Topic: "out", Partition: r.Partition, Value: r.Value}, nil)
		})
		if _, err := s.End(context.WithoutCancel(ctx), kgo.TryCommit); err != nil && !errors.Is(err, kerr.OperationNotAttempted) {
			return fmt.Errorf("%s: end: %w", id, err)
		}
	}
	return nil
}

// A topic is deleted and created again during a transaction that has written to it. The new topic
// has nothing to do with that transaction: it gets no marker, and does not keep the transaction
// from ending.
func TestATopicThatIsCreatedAgainIsInNoEarlierTransaction(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes := newTestCluster(t, 3, steady)
	startAll(nodes)
	plain := client(t, nodes)
	admin := kadm.NewClient(plain)
	createTopics(t, plain, 1, 3, "again", "stays")
	c := client(t, nodes, kgo.TransactionalID("writer"))
	write := func(value string) {
		t.Helper()
		if err := c.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		for _, topic := range []string{"again", "stays"} {
			if err := c.ProduceSync(testContext(t), &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr(); err != nil {
				t.Fatalf("%s: %v", topic, err)
			}
		}
	}
	commit := func() {
		t.Helper()
		if err := c.EndTransaction(testContext(t), kgo.TryCommit); err != nil {
			t.Fatal(err)
		}
		poll.NoError(t, bound, func() error {
			all, err := admin.DescribeTransactions(testContext(t), "writer")
			if state := all["writer"].State; err != nil || state != txn.CompleteCommit.String() {
				return fmt.Errorf("%v: the transaction is %s", err, state)
			}
			return nil
		})
	}
	write("before")
	if _, err := admin.DeleteTopic(testContext(t), "again"); err != nil {
		t.Fatal(err)
	}
	createTopics(t, plain, 1, 3, "again")
	commit()
	ends, err := admin.ListEndOffsets(testContext(t), "again")
	if at, _ := ends.Lookup("again", 0); err != nil || at.Err != nil || at.Offset != 0 {
		t.Errorf("the new topic ends at offset %d, want 0: %v %v", at.Offset, err, at.Err)
	}
	c = client(t, nodes, kgo.TransactionalID("writer")) // The first client would go on writing to the old topic.
	write("after")
	commit()
	if got := readCommitted(t, nodes, "again", 1); !slices.Equal(got, []string{"after"}) {
		t.Errorf("the new topic has %q", got)
	}
	if got := readCommitted(t, nodes, "stays", 2); !slices.Equal(got, []string{"after", "before"}) {
		t.Errorf("the other topic has %q", got)
	}
}
