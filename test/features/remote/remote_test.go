package remote

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/test/support/harness"
	"github.com/chronik-go/chronik/test/support/oracle"
)

// The bounds on the latency of requests, and on the crossings of a byte.
const (
	mostMedian    = 550 * time.Millisecond
	mostP99       = 900 * time.Millisecond
	mostCrossings = 0.1
)

// checkSustained fails unless a load has kept its 10 MB/s, apart from its start and its last acknowledgement.
func checkSustained(t *testing.T, f traffic) {
	t.Log(f)
	length := loadTime().Seconds()
	if f.megabytes < 10*length/(length+3) || !(f.crossings < mostCrossings) || f.uploads > 13 {
		t.Error("the load was not sustained, or has cost too much")
	}
}

func TestTunedProducersSustainTheLoad(t *testing.T) {
	c := startCluster(t)

	t.Run("Java", func(t *testing.T) {
		topic := c.createTopic(t, partitions)
		c.runJava(t, topic, 1) // This fetches the jars.

		since := c.watch(t)
		t.Log(c.runJava(t, topic, int(loadTime().Seconds())*recordsPerSecond,
			"linger.ms=100", "batch.size=1000000", "max.request.size=8000000", "buffer.memory=134217728"))
		checkSustained(t, since())
	})

	for name, properties := range map[string][]string{
		"librdkafka":             {"linger.ms=100"},
		"librdkafka, idempotent": {"linger.ms=500", "enable.idempotence=true"},
	} {
		t.Run(name, func(t *testing.T) {
			topic := c.createTopic(t, partitions)
			since := c.watch(t)
			c.runKcat(t, topic, loadTime(), properties...)
			checkSustained(t, since())
		})
	}

	t.Run("small requests with acks=0", func(t *testing.T) {
		const perSecond = 2000
		f := c.newFranz(t, c.createTopic(t, 1), kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.NoAck()), kgo.ProducerLinger(0),
			kgo.ProducerBatchMaxBytes(recordBytes+500), kgo.MaxBufferedRecords(100))
		since := c.watch(t)
		pace(loadTime(), perSecond, f.send)

		got := since()
		t.Log(got)
		if got.megabytes < 0.95*perSecond*recordBytes/1e6 {
			t.Error("the node has not taken the requests")
		}
	})
}

// The figures of this test stand in the manual, and have no bounds.
func TestDefaultProducers(t *testing.T) {
	c := startCluster(t)
	const length = 15 * time.Second

	t.Run("Java", func(t *testing.T) {
		since := c.watch(t)
		t.Log(c.runJava(t, c.createTopic(t, partitions), 40_000))
		t.Log(since())
	})

	// Others fill the objects, so the node holds every batch.
	t.Run("Java beside a tuned producer", func(t *testing.T) {
		tuned := c.newFranz(t, c.createTopic(t, partitions), tunedFranz...)
		var load sync.WaitGroup
		defer load.Wait()
		load.Go(func() { tuned.run(45 * time.Second) })

		t.Log(c.runJava(t, c.createTopic(t, partitions), 20_000))
		t.Log("on one partition:", c.runJava(t, c.createTopic(t, 1), 2000))
		if held := c.heldBack(t); held == "" {
			t.Error("the status names no producer that is held back")
		}
	})

	for name, properties := range map[string][]string{"librdkafka": nil, "librdkafka, idempotent": {"enable.idempotence=true"}} {
		t.Run(name, func(t *testing.T) {
			topic := c.createTopic(t, partitions)
			since := c.watch(t)
			c.runKcat(t, topic, length, properties...)
			t.Log(since())
		})
	}

	t.Run("franz-go", func(t *testing.T) {
		f := c.newFranz(t, c.createTopic(t, partitions))
		since := c.watch(t)
		f.run(length)
		t.Log(since())
	})
}

func TestRecordsCrossZonesThroughTheBucket(t *testing.T) {
	c := startCluster(t)
	check := func(t *testing.T, f *franz, got traffic) {
		checkSustained(t, got)
		median, p99 := f.take()
		t.Logf("requests take %v at the median, and %v at p99", median, p99)
		if median >= mostMedian || p99 >= mostP99 {
			t.Error("that is too long")
		}
	}

	for _, setting := range []string{"compression.type=producer", "compression.type=lz4", "message.timestamp.type=LogAppendTime"} {
		t.Run(setting, func(t *testing.T) {
			f := c.newFranz(t, c.createTopic(t, partitions, setting), tunedFranz...)
			since := c.watch(t)
			f.run(loadTime())
			check(t, f, since())
		})
	}

	t.Run("transactions", func(t *testing.T) {
		const perTransaction = 5 * recordsPerSecond
		f := c.newFranz(t, c.createTopic(t, partitions), append([]kgo.Opt{kgo.TransactionalID("orders")}, tunedFranz...)...)
		commit := func(ctx context.Context) error {
			if err := f.Flush(ctx); err != nil {
				return err
			}
			return f.EndTransaction(ctx, kgo.TryCommit)
		}

		harness.Check(t, f.BeginTransaction())
		since := c.watch(t)
		pace(loadTime(), recordsPerSecond, func(number int) {
			if number%perTransaction == perTransaction/2 {
				harness.Within(t, bound, commit)
				harness.Check(t, f.BeginTransaction())
			}
			f.send(number)
		})
		harness.Within(t, bound, commit)
		check(t, f, since())
	})

	t.Run("without remote replication", func(t *testing.T) {
		f := c.newFranz(t, c.createTopic(t, partitions, config.RemoteReplication+"=false"), tunedFranz...)
		since := c.watch(t)
		f.run(loadTime() / 4)
		median, p99 := f.take()
		t.Logf("%v; requests take %v at the median, and %v at p99", since(), median, p99)
	})
}

func TestBulkLoadsDoNotDelayOtherTopics(t *testing.T) {
	c := startCluster(t)
	length := loadTime() / 3

	p99s := map[bool]time.Duration{}
	for _, enabled := range []bool{false, true} {
		t.Run(fmt.Sprint("remote replication is ", enabled), func(t *testing.T) {
			bulk := c.createTopic(t, partitions, fmt.Sprint(config.RemoteReplication, "=", enabled))
			ordinary := c.newFranz(t, c.createTopic(t, 3, config.RemoteReplication+"=false"), kgo.ProducerLinger(0))
			since := c.watch(t)

			var loads sync.WaitGroup
			for range 3 {
				f := c.newFranz(t, bulk, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(100),
					kgo.ProducerLinger(100*time.Millisecond), kgo.MaxBufferedRecords(80_000))
				loads.Go(func() {
					pace(length, 1_000_000, f.send)
					harness.Within(t, bound, f.Flush)
				})
			}
			pace(length, 100, ordinary.send)
			loads.Wait()
			harness.Within(t, bound, ordinary.Flush)

			median, p99 := ordinary.take()
			p99s[enabled] = p99
			t.Logf("beside %v, the other topic's requests take %v at the median, and %v at p99", since(), median, p99)
		})
	}

	// The loads saturate a small machine, where two such runs differ by a fifth.
	if p99s[true] >= p99s[false]*3/2+50*time.Millisecond {
		t.Error("remote replication delays the other topic")
	}
}

func TestAFailingBucketCostsOnlyMoney(t *testing.T) {
	c := startCluster(t)
	topic := c.createTopic(t, partitions)
	f := c.newFranz(t, topic, tunedFranz...)
	epochs := c.leaderEpochs(t, topic)

	// measure lets the cluster adapt for a time, and then observes it for five seconds.
	measure := func(what string, adapt time.Duration) (time.Duration, traffic) {
		f.run(adapt)
		f.take()
		since := c.watch(t)
		f.run(5 * time.Second)

		median, p99 := f.take()
		got := since()
		t.Logf("%s: %v; requests take %v at the median, and %v at p99", what, got, median, p99)
		return median, got
	}

	for _, b := range c.buckets {
		b.setDelays(time.Hour, time.Hour)
	}
	if median, _ := measure("five seconds after the bucket began to hang", 5*time.Second); median > 50*time.Millisecond {
		t.Error("requests still wait for the bucket")
	}
	if failing := c.metric(t, "chronik_remote_replication_failing"); failing != 3 {
		t.Errorf("%v nodes report the failure", failing)
	}

	for _, b := range c.buckets {
		b.setDelays(uploadDelay, downloadDelay)
	}
	if _, got := measure("15 seconds after its recovery", 15*time.Second); !(got.crossings < mostCrossings) {
		t.Error("the saving has not returned")
	}

	c.buckets[0].setDelays(uploadDelay, 3*time.Second)
	if median, got := measure("while one node's downloads take three seconds", 5*time.Second); median >= mostMedian || !(got.crossings < 0.8) {
		t.Error("one slow zone affects the others")
	}

	if c.leaderEpochs(t, topic) != epochs || c.metric(t, "chronik_node_sick{") > 0 {
		t.Error("a leader has changed, or a node is degraded")
	}
}

// Every node leads some partitions and follows others, so each kill hits both leaders and followers that have confirmed.
func TestKilledNodesLoseNoAcknowledgedRecord(t *testing.T) {
	c := startCluster(t)
	topic := c.createTopic(t, partitions)
	ledger := oracle.NewLedger()
	ledger.Repeat = 10
	writer, err := ledger.StartWriter(oracle.Load{Brokers: c.Brokers(), Topic: topic, Partitions: partitions, Rate: 200})
	harness.Check(t, err)
	progress := func() {
		harness.Within(t, bound, func(ctx context.Context) error { return ledger.Await(ctx, 5000) })
	}

	const throughBucket = `chronik_remote_replication_bytes_total{path="bucket"}`
	for round := range 6 {
		progress()
		if c.metric(t, throughBucket) == 0 {
			t.Fatal("no record has gone through the bucket")
		}

		victim := c.Nodes[round%3]
		victim.Kill()
		progress()
		harness.Within(t, bound, victim.StartAndAwait)
	}

	harness.Within(t, bound, ledger.AwaitEach)
	harness.Within(t, bound, writer.Stop)
	t.Logf("%+v", ledger.Totals())
	harness.Within(t, bound, func(ctx context.Context) error {
		_, err := ledger.Verify(ctx, c.Brokers(), map[string]int32{topic: partitions})
		return err
	})

	replicas := map[oracle.TP][]string{}
	for part := range int32(partitions) {
		for _, n := range c.Nodes {
			tp := oracle.TP{Topic: topic, Partition: part}
			replicas[tp] = append(replicas[tp], n.Dir)
		}
	}
	harness.Within(t, bound, func(ctx context.Context) error { return oracle.SameSegments(ctx, replicas) })
}
