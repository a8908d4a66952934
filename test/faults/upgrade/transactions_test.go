package upgrade

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/chronik-go/chronik/test/support/harness"
)

const (
	ledgerTopic      = "ledger"
	ledgerPartitions = 3
)

// ledger writes transactions through each node of a cluster in one-address mode.
type ledger struct {
	*cluster
	writers   []*writer
	committed []string // the values of each partition
	stage     int
}

// writer is a transactional producer. It commits an offset of the group with its name in each
// transaction.
type writer struct {
	*kgo.Client
	id     string
	offset int64 // committed
}

// TestTransactionsGoOnInProxyMode upgrades a cluster in one-address mode whose nodes encrypt
// their connections. Transactions are open while a node is replaced. Clients of each node write and
// read all partitions, so that nodes of each release forward requests to the other.
func TestTransactionsGoOnInProxyMode(t *testing.T) {
	needsRolling(t)
	certs, err := harness.NewTLS(t.TempDir(), 3)
	if err != nil {
		t.Fatal(err)
	}
	c := newCluster(t, older, "--one-address", "--kafka-config", "transaction.state.log.num.partitions=3")
	c.own = func(n *harness.Node) []string { return []string{"--certs-dir", certs.NodeDir(n.ID)} }
	c.startAll()
	l := &ledger{cluster: c}
	c.must(older, "", "topic", "create", ledgerTopic, "-p", fmt.Sprint(ledgerPartitions), "-r", "3")
	for _, n := range c.Nodes {
		// Producers before Kafka 4.0 add partitions to a transaction themselves, and the leader
		// verifies that.
		for _, versions := range []*kversion.Versions{kversion.V3_7_0(), kversion.Stable()} {
			w := &writer{id: fmt.Sprint("writer-", len(l.writers)), offset: -1}
			w.Client = l.clientOf(n, kgo.TransactionalID(w.id), kgo.TransactionTimeout(2*bound), kgo.MaxVersions(versions),
				kgo.RecordPartitioner(kgo.ManualPartitioner()))
			t.Cleanup(w.Close)
			l.writers = append(l.writers, w)
		}
	}
	for _, n := range c.Nodes {
		l.transact(func() {
			c.stop(n, n.ID == 2)
			c.start(n, newer)
		})
		l.transact(func() { c.must(newer, "", "cluster", "elect") })
		l.transact(func() {})
		l.check()
	}
	c.healthy()
}

// clientOf returns a client that knows one node.
func (l *ledger) clientOf(n *harness.Node, opts ...kgo.Opt) *kgo.Client {
	l.t.Helper()
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(n.Kafka), kgo.MetadataMinAge(50*time.Millisecond))...)
	if err != nil {
		l.t.Fatal(err)
	}
	return cl
}

// transact begins a transaction of each writer, calls meanwhile, and then aborts a third of them
// and commits the others.
func (l *ledger) transact(meanwhile func()) {
	l.t.Helper()
	l.stage++
	value := func(w *writer) string { return fmt.Sprint(w.id, " in stage ", l.stage) }
	for _, w := range l.writers {
		l.within(l.versions()+": "+value(w)+" writes", func(ctx context.Context) error {
			if err := w.BeginTransaction(); err != nil {
				return err
			}
			var records []*kgo.Record
			for p := range int32(ledgerPartitions) {
				records = append(records, &kgo.Record{Topic: ledgerTopic, Partition: p, Value: []byte(value(w))})
			}
			return w.ProduceSync(ctx, records...).FirstErr()
		})
		l.eventually(l.versions()+": "+value(w)+" commits an offset", func(ctx context.Context) error { return w.commit(ctx, int64(l.stage)) })
	}
	meanwhile()
	for i, w := range l.writers {
		commit := (i+l.stage)%3 != 0
		l.within(l.versions()+": "+value(w)+" ends", func(ctx context.Context) error { return w.EndTransaction(ctx, kgo.TransactionEndTry(commit)) })
		if commit {
			l.committed, w.offset = append(l.committed, value(w)), int64(l.stage)
		}
	}
}

// commit adds an offset of the first partition to the open transaction.
func (w *writer) commit(ctx context.Context, offset int64) error {
	id, epoch, err := w.ProducerID(ctx)
	if err != nil {
		return err
	}
	add := kmsg.NewPtrAddOffsetsToTxnRequest()
	add.TransactionalID, add.ProducerID, add.ProducerEpoch, add.Group = w.id, id, epoch, w.id
	added, err := add.RequestWith(ctx, w)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(added.ErrorCode); err != nil {
		return err
	}
	topics, err := kadm.NewClient(w.Client).ListTopics(ctx, ledgerTopic)
	if err != nil {
		return err
	}
	p := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	p.Offset = offset
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = w.id, id, epoch, w.id
	req.Topics = []kmsg.TxnOffsetCommitRequestTopic{
		{Topic: ledgerTopic, TopicID: topics[ledgerTopic].ID, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{p}},
	}
	res, err := req.RequestWith(ctx, w)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(res.Topics[0].Partitions[0].ErrorCode)
}

// check reads the committed records and offsets through each node.
func (l *ledger) check() {
	l.t.Helper()
	for _, n := range l.Nodes {
		cl := l.clientOf(n, kgo.ConsumeTopics(ledgerTopic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond),
			kgo.KeepControlRecords())
		defer cl.Close()
		admin, through := kadm.NewClient(cl), fmt.Sprintf("%s: through node %d, ", l.versions(), n.ID)
		var ends kadm.ListedOffsets
		l.eventually(through+"all transactions have ended", func(ctx context.Context) error {
			producers, err := admin.DescribeProducers(ctx, kadm.TopicsSet{ledgerTopic: {0: {}, 1: {}, 2: {}}})
			if err != nil {
				return err
			}
			for _, p := range producers.SortedPartitions() {
				open := slices.ContainsFunc(p.ActiveProducers.Sorted(), func(x kadm.DescribedProducer) bool { return x.CurrentTxnStartOffset >= 0 })
				if p.Err != nil || open || len(p.ActiveProducers) != len(l.writers) {
					return fmt.Errorf("%+v", p)
				}
			}
			if ends, err = admin.ListEndOffsets(ctx, ledgerTopic); err != nil {
				return err
			}
			return ends.Error()
		})
		l.within(through+"the committed records are read", func(ctx context.Context) error {
			var got [ledgerPartitions][]string
			for done := 0; done < ledgerPartitions; {
				fetches := cl.PollFetches(ctx)
				if err := fetches.Err(); err != nil {
					return err
				}
				for _, r := range fetches.Records() {
					if !r.Attrs.IsControl() {
						got[r.Partition] = append(got[r.Partition], string(r.Value))
					}
					if r.Offset+1 == ends[ledgerTopic][r.Partition].Offset {
						done++
					}
				}
			}
			for p := range got {
				if !slices.Equal(got[p], l.committed) {
					return fmt.Errorf("partition %d holds %q, want %q", p, got[p], l.committed)
				}
			}
			return nil
		})
		for _, w := range l.writers {
			l.eventually(through+"the offset of "+w.id+" is committed", func(ctx context.Context) error {
				offsets, err := admin.FetchOffsets(ctx, w.id)
				if o, _ := offsets.Lookup(ledgerTopic, 0); err == nil && o.At != w.offset {
					return fmt.Errorf("it is %d, want %d", o.At, w.offset)
				}
				return err
			})
		}
	}
}

// A coordinator of the previous release writes no record above message.max.bytes. It must be able
// to end the largest transaction that a coordinator of this build has let begin.
func TestThePreviousReleaseEndsTheLargestTransaction(t *testing.T) {
	needsRolling(t)
	c := newCluster(t, older, "--kafka-config", "message.max.bytes=1000",
		"--kafka-config", "transaction.state.log.num.partitions=3")
	upgraded := c.Nodes[0]
	c.runs[upgraded.ID] = newer
	c.startAll()
	var topics []string
	for i := range 6 {
		topics = append(topics, fmt.Sprint(strings.Repeat("t", 240), i))
	}
	c.within("topics are created", func(ctx context.Context) error {
		created, err := c.admin.CreateTopics(ctx, 1, 3, nil, topics...)
		return errors.Join(err, created.Error())
	})
	id, tries := "", 0
	c.eventually("this build coordinates an id", func(ctx context.Context) error {
		tries++
		id = fmt.Sprint("id-", tries)
		if found := c.admin.FindTxnCoordinators(ctx, id)[id]; int(found.NodeID) != upgraded.ID {
			return fmt.Errorf("%+v", found)
		}
		return nil
	})
	var p *kmsg.InitProducerIDResponse
	c.eventually("the producer has an id", func(ctx context.Context) (err error) {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionalID, req.TransactionTimeoutMillis = &id, 600_000
		if p, err = req.RequestWith(ctx, c.client); err != nil {
			return err
		}
		return kerr.ErrorForCode(p.ErrorCode)
	})
	for i, topic := range topics {
		c.eventually("a partition is added or refused", func(ctx context.Context) error {
			req := kmsg.NewPtrAddPartitionsToTxnRequest()
			req.TransactionalID, req.ProducerID, req.ProducerEpoch = id, p.ProducerID, p.ProducerEpoch
			req.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topic, Partitions: []int32{0}}}
			res, err := req.RequestWith(ctx, c.client)
			if err != nil {
				return err
			}
			err = kerr.ErrorForCode(res.Topics[0].Partitions[0].ErrorCode)
			if i > 0 && errors.Is(err, kerr.UnknownServerError) {
				return nil // the transaction is too large
			}
			return err
		})
	}
	c.stop(upgraded, false)
	c.eventually("the previous release commits the transaction", func(ctx context.Context) error {
		req := kmsg.NewPtrEndTxnRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch = id, p.ProducerID, p.ProducerEpoch
		req.Commit = true
		res, err := req.RequestWith(ctx, c.client)
		if err != nil {
			return err
		}
		if err = kerr.ErrorForCode(res.ErrorCode); errors.Is(err, kerr.UnknownServerError) {
			t.Fatalf("the previous release can't commit the transaction: %v", err)
		}
		return err
	})
}
