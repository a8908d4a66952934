package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// startSkipping starts a node whose groups rebalance quickly, and returns a client of it.
func startSkipping(t *testing.T, opts ...kgo.Opt) *kgo.Client {
	startEntrances(t, 1, func(c *config.Node) {
		c.Kafka = map[string]string{
			"group.initial.rebalance.delay.ms": "0", "group.streams.initial.rebalance.delay.ms": "0", "offsets.topic.num.partitions": "1",
			"group.consumer.heartbeat.interval.ms": "100", "group.consumer.min.heartbeat.interval.ms": "100",
		}
	})
	return skipClient(t, opts...)
}

func skipClient(t *testing.T, opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(brokersOf(t)))...)
	noErrors(t, err)
	t.Cleanup(c.Close)
	return c
}

func TestASkipTakesOnlyTheRecordsThatItNames(t *testing.T) {
	c := startSkipping(t)
	must(t, "", "topic", "create", "t", "dlq", "-p", "1")
	poison := &kgo.Record{Topic: "t", Key: []byte("\x1b[2J"), Value: []byte(strings.Repeat("\xff", 50_000)),
		Headers: []kgo.RecordHeader{{Key: "trace", Value: []byte("x")}}, Timestamp: time.UnixMilli(1)}
	noErrors(t, c.ProduceSync(t.Context(), poison).FirstErr())
	must(t, "b\nc\nd\ne\n", "produce", "t")
	must(t, "", "group", "seek", "g", "-t", "t", "--to", "start", "--execute")

	_, shown, errs := chronik(t, "", "group", "skip", "g")
	if len(shown) > 2000 || !strings.Contains(shown, `\u001b[2J`) || !strings.Contains(shown, `\xff… (50,000 bytes)`) ||
		!strings.Contains(errs, "chronik group skip g --topic t --partition 0 --offset 0 --execute") {
		t.Errorf("%s%s", shown, errs)
	}

	const skip = "group skip g -t t -p 0 --execute "
	answers(t, skip, 1, "must be named by its offset")
	answers(t, "group skip g --offset 0 --execute", 1, "needs its topic and its partition")
	answers(t, skip+"--offset 0 --dead-letter-topic none", 1, "topic none")
	must(t, "", "topic", "create", "tiny", "-p", "1", "-c", "max.message.bytes=100")
	answers(t, skip+"--offset 0 --dead-letter-topic tiny", 1, "nothing was skipped")
	answers(t, "group offsets g", 0, "t 0 0")

	answers(t, skip+"--offset 0 --dead-letter-topic dlq", 0, "continues at offset 1")
	answers(t, skip+"--offset 0 --dead-letter-topic dlq", 0, "already past")
	answers(t, skip+"--offset 3", 1, "also skip 2 uncommitted records")
	answers(t, skip+"--offset 3 --from 2", 1, "--offset 3 --from 1 --execute")
	answers(t, "group describe g", 0, "t 0 1 5 4 - >")
	answers(t, skip+"--offset 3 --from 1 --dead-letter-topic dlq", 0, "skipped 3 records")
	answers(t, "group offsets g", 0, "t 0 4")
	if t.Failed() {
		return // The dead letters may never come.
	}

	var letters []*kgo.Record
	for reader := skipClient(t, kgo.ConsumeTopics("dlq")); len(letters) < 4; {
		letters = append(letters, reader.PollFetches(t.Context()).Records()...)
	}
	first := letters[0]
	const headers = "[{trace x} {__dlq.errors.topic t} {__dlq.errors.partition 0} {__dlq.errors.offset 0} {__dlq.errors.group g}"
	if len(letters) != 4 || string(first.Value) != string(poison.Value) || string(letters[3].Value) != "d" ||
		!strings.HasPrefix(fmt.Sprintf("%s", first.Headers), headers) || time.Since(first.Timestamp) > time.Hour {
		t.Errorf("%d dead letters, the first of %v with %s", len(letters), first.Timestamp, first.Headers)
	}
}

func TestASkipRemovesASilentMemberOfEachGroupType(t *testing.T) {
	c := startSkipping(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "a\nb\nc\n", "produce", "t")
	topics, err := kadm.NewClient(c).ListTopics(t.Context(), "t")
	noErrors(t, err)

	for _, kind := range []string{"classic", "consumer", "streams"} {
		must(t, "", "group", "seek", kind, "-t", "t", "--to", "1", "--execute")
		nodetest.JoinGroup(t, brokersOf(t), kind, kind, "t")

		for _, wrong := range []struct{ from, to int64 }{{0, 2}, {2, 3}, {-1, 2}, {1, 1}, {1, 0}} {
			req := kmsg.NewPtrOffsetCommitRequest()
			req.Group = kind
			req.Topics = []kmsg.OffsetCommitRequestTopic{{
				Topic: "t", TopicID: topics["t"].ID, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: wrong.to}},
			}}
			adminapi.Put(&req.UnknownTags, adminapi.SkipTag, adminapi.Skip{From: wrong.from})
			resp, err := req.RequestWith(t.Context(), c)
			noErrors(t, err)
			if err := kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode); !errors.Is(err, kerr.OffsetOutOfRange) {
				t.Errorf("%s: a skip %+v at offset 1: %v", kind, wrong, err)
			}
		}
		answers(t, "group describe "+kind, 0, "1 members")

		answers(t, "group skip "+kind+" -t t -p 0 --offset 1 --execute", 0, "removed")
		answers(t, "group describe --rebalances "+kind, 0, "to skip a record")
		answers(t, "group lag "+kind, 0, "Empty 0 t 1 1")
	}
}

func TestASkipWaitsForATransactionThatCommitsTheOffset(t *testing.T) {
	startSkipping(t)
	must(t, "", "topic", "create", "t", "dlq", "-p", "1")
	must(t, "a\nb\nc\n", "produce", "t")
	must(t, "", "group", "seek", "g", "-t", "t", "--to", "start", "--execute")

	c := skipClient(t, kgo.TransactionalID("app"))
	id, epoch, err := c.ProducerID(t.Context())
	noErrors(t, err)
	topics, err := kadm.NewClient(c).ListTopics(t.Context(), "t")
	noErrors(t, err)
	commit := kmsg.NewPtrTxnOffsetCommitRequest()
	commit.TransactionalID, commit.ProducerID, commit.ProducerEpoch, commit.Group = "app", id, epoch, "g"
	commit.Topics = []kmsg.TxnOffsetCommitRequestTopic{{
		Topic: "t", TopicID: topics["t"].ID, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 3}},
	}}
	add := kmsg.AddOffsetsToTxnRequest{TransactionalID: "app", ProducerID: id, ProducerEpoch: epoch, Group: "g"}
	_, err = add.RequestWith(t.Context(), c)
	noErrors(t, err)
	resp, err := commit.RequestWith(t.Context(), c)
	noErrors(t, err)
	noErrors(t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))

	const skip = "group skip g -t t -p 0 --offset 0 --dead-letter-topic dlq --execute"
	code, _, errs := chronik(t, "", append(strings.Fields(skip), "--timeout", "2s")...)
	if code == 0 || !strings.Contains(errs, "an open transaction is committing this offset") {
		t.Errorf("code %d: %s", code, errs)
	}

	must(t, "", "txn", "abort", "app", "--execute")
	answers(t, skip, 0, "continues at offset 1")
	if letters := must(t, "", "consume", "dlq", "-e"); letters != "a\n" {
		t.Errorf("the dead letters are %q", letters)
	}
}

// retrier is an application whose members retry the value "poison" forever, and keep committing the offset before it.
type retrier struct {
	mu      sync.Mutex
	handled map[string]bool
}

func (r *retrier) consume(ctx context.Context, c *kgo.Client) {
	for ctx.Err() == nil {
		for _, record := range c.PollRecords(ctx, 1).Records() {
			poison := string(record.Value) == "poison"
			if poison {
				c.SetOffsets(map[string]map[int32]kgo.EpochOffset{record.Topic: {record.Partition: {Epoch: -1, Offset: record.Offset}}})
				record.Offset--
			}

			r.mu.Lock()
			r.handled[string(record.Value)] = true
			r.mu.Unlock()
			_ = c.CommitRecords(ctx, record) // A removed member's commit fails.
		}
		c.AllowRebalance()
	}
}

func (r *retrier) await(t *testing.T, values ...string) {
	t.Helper()
	poll.NoError(t, bound, func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, value := range values {
			if !r.handled[value] {
				return fmt.Errorf("%s is missing from %v", value, r.handled)
			}
		}
		return nil
	})
}

func TestASkipFreesALiveMemberAndSparesTheOthers(t *testing.T) {
	startSkipping(t)

	for name, protocol := range map[string]kgo.Opt{
		"eager": kgo.Balancers(kgo.RangeBalancer()), "cooperative": kgo.Balancers(kgo.CooperativeStickyBalancer()),
		"consumer": kgo.ServerSideBalancer(),
	} {
		must(t, "", "topic", "create", name, "-p", "2")
		must(t, "", "group", "seek", name, "-t", name, "--to", "start", "--execute")

		app := &retrier{handled: map[string]bool{}}
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		for i := range 2 {
			c := skipClient(t, protocol, kgo.ConsumerGroup(name), kgo.ConsumeTopics(name), kgo.InstanceID(fmt.Sprint("pod-", i)),
				kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), kgo.HeartbeatInterval(100*time.Millisecond), kgo.FetchMaxWait(50*time.Millisecond))
			running.Go(func() { app.consume(ctx, c) })
		}
		defer running.Wait()
		defer stop()

		poll.NoError(t, bound, func() error {
			if out := must(t, "", "group", "describe", name, "-o", "json"); strings.Count(out, `"assigned": 1`) != 2 {
				return errors.New(out)
			}
			return nil
		})
		must(t, "a\npoison\nb\n", "produce", name, "-p", "0")
		must(t, "x\n", "produce", name, "-p", "1")
		app.await(t, "a", "poison", "x")

		_, _, said := chronik(t, "", "group", "skip", name, "-t", name, "-p", "0", "--offset", "1", "--execute")
		if strings.Count(said, " removed") != 1 || !strings.Contains(said, "continues at offset 2") {
			t.Errorf("%s: %s", name, said)
		}
		must(t, "y\n", "produce", name, "-p", "1")
		app.await(t, "b", "y")
	}
}

func TestASkipNeedsMorePermissionsThanATimeLag(t *testing.T) {
	m := startTeam(t)
	m.administer("produce other -p 0", "group seek payments-billing -t other --to start --execute",
		"acl allow ann describe --group payments-billing", "acl allow ann describe --topic other")

	const skip = "group skip payments-billing -t other -p 0 --offset 0 --dead-letter-topic payments-orders --execute"
	m.try(works("group describe payments-billing", "other 0 0 1 1 - >"))
	if _, output := m.run("ann", "group describe payments-billing -o json"); strings.Contains(output, "payments-orders") {
		t.Errorf("a hidden topic shows: %s", output)
	}

	for _, grant := range []string{"read --topic other", "read --group payments-billing", "write --topic payments-orders"} {
		if code, output := m.run("ann", skip); code == 0 || !strings.Contains(output, "chronik acl allow ann "+grant) {
			t.Errorf("without %s: code %d: %s", grant, code, output)
		}
		m.administer("acl allow ann " + grant)
	}
	m.try(works(skip, "continues at offset 1"))
}

func TestASkipNeedsNeitherACommittedOffsetNorAnOwner(t *testing.T) {
	startSkipping(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "a\nb\nc\n", "produce", "t")

	for _, kind := range []string{"classic", "consumer", "streams"} {
		nodetest.JoinGroup(t, brokersOf(t), kind, kind, "t")
		answers(t, "group skip "+kind+" -t t -p 0 --offset 0 --execute", 0, "continues at offset 1")
		answers(t, "group skip "+kind+" -t t -p 0 --offset 1 --execute", 0, "continues at offset 2")
	}
}
