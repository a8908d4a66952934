package cli

import (
	"context"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// onAnswer is called with the key of each answer that a client has read, before it is used.
type onAnswer func(kmsg.Key)

func (f onAnswer) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	f(kmsg.Key(key))
}

// searcher starts a node with the topic t. It returns a client that calls between once, when the
// first answer with a key arrives, and a producer with a transactional id.
func searcher(t *testing.T, key kmsg.Key, between func()) (*client.Cluster, context.Context, *kgo.Client) {
	t.Helper()
	single(t)
	must(t, "", "topic", "create", "t")
	connect := func(opt kgo.Opt) *kgo.Client {
		c, err := kgo.NewClient(kgo.SeedBrokers(os.Getenv(session.BrokersVariable)), opt)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		return c
	}
	var once sync.Once
	c := connect(kgo.WithHooks(onAnswer(func(k kmsg.Key) {
		if k == key {
			once.Do(between)
		}
	})))
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	t.Cleanup(cancel)
	return &client.Cluster{Client: c, Admin: kadm.NewClient(c)}, ctx, connect(kgo.TransactionalID("writer"))
}

// searchHanging looks for transactions that hang, again while coordinators load.
func searchHanging(ctx context.Context, s *client.Cluster, longer time.Duration) (found []client.OpenTransaction, err error) {
	for {
		if found, err = s.Hanging(ctx, nil, longer); err == nil || ctx.Err() != nil {
			return found, err
		}
	}
}

func abortByHand(t *testing.T, x client.OpenTransaction) {
	t.Helper()
	must(t, "", "txn", "abort", "--topic", x.Topic, "--partition", fmt.Sprint(x.Partition), "--start-offset", fmt.Sprint(x.Start),
		"--execute")
}

// beginOld begins a transaction with a record of an hour ago, as a stream processor that lags does.
func beginOld(t *testing.T, producer *kgo.Client) {
	err := producer.BeginTransaction()
	if err == nil {
		err = producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Timestamp: time.Now().Add(-time.Hour)}).FirstErr()
	}
	if err != nil {
		t.Error(err)
	}
}

// An operator aborts what find-hanging lists. The producer of a live transaction would not notice
// that, and would commit without the records of that partition.
func TestATransactionThatBeginsDuringTheSearchDoesNotHang(t *testing.T) {
	for _, key := range []kmsg.Key{kmsg.ListTransactions, kmsg.DescribeProducers} {
		var producer *kgo.Client
		s, ctx, producer := searcher(t, key, func() { beginOld(t, producer) })
		found, err := searchHanging(ctx, s, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		for _, x := range found {
			abortByHand(t, x)
			t.Errorf("after %s: %+v hangs and is aborted; its commit: %v", key.Name(), x, producer.EndTransaction(ctx, kgo.TryCommit))
		}
	}
}

func TestATransactionThatEndsDuringTheSearchDoesNotHang(t *testing.T) {
	var producer *kgo.Client
	s, ctx, producer := searcher(t, kmsg.DescribeProducers, func() {
		if err := producer.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
			t.Error(err)
		}
	})
	beginOld(t, producer)
	if found, err := s.Hanging(ctx, []string{"t"}, time.Minute); err != nil || len(found) > 0 {
		t.Errorf("found %+v, error %v", found, err)
	}
}

// Consumers wait for the offsets of an open transaction as they do for its records.
func TestTheSearchForHangingTransactionsIncludesOffsets(t *testing.T) {
	s, ctx, producer := searcher(t, -1, nil)
	beginOld(t, producer)
	id, epoch, err := producer.ProducerID(ctx)
	if err != nil {
		t.Fatal(err)
	}
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID, req.Group, req.ProducerID, req.ProducerEpoch = "writer", "g", id, epoch
	topics, err := s.Admin.ListTopics(ctx, "t")
	if err != nil {
		t.Fatal(err)
	}
	req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 1}}}}
	req.Topics[0].TopicID = topics["t"].ID
	if resp, err := req.RequestWith(ctx, producer); err != nil || resp.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Fatal(resp, err)
	}
	if found, err := searchHanging(ctx, s, 0); err != nil || len(found) > 0 {
		t.Errorf("its coordinator knows it, and it hangs: %+v, error %v", found, err)
	}
	for _, want := range []int{2, 0} {
		found, err := s.OpenTransactions(ctx, nil)
		if err != nil || len(found) != want {
			t.Fatalf("found %+v, want %d; error %v", found, want, err)
		}
		for _, x := range found {
			abortByHand(t, x)
		}
	}
}
