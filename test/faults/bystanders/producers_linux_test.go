package bystanders

import (
	"bytes"
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/test/support/harness"
)

// The crowds' producers are tuned for throughput: they linger, and fill requests of Kafka's default max.request.size.
var tunedProducer = []kgo.Opt{kgo.DefaultProduceTopic("bulk"), kgo.ProducerLinger(100 * time.Millisecond), kgo.ProduceRequestTimeout(30 * time.Second)}

// produceBatch writes 950 kB in ten records.
func produceBatch(ctx context.Context, client *kgo.Client, value []byte) error {
	var records []*kgo.Record
	for range 10 {
		records = append(records, &kgo.Record{Key: []byte(client.OptValue(kgo.ClientID).(string)), Value: value})
	}
	return client.ProduceSync(ctx, records...).FirstErr()
}

var bulkValue = randomValue(95 * kB)

// producing returns the work of a member that writes full requests over a link with a rate.
func producing(rate int, value []byte, opts ...kgo.Opt) func(*member) error {
	return func(m *member) error {
		return m.repeat(rate, slices.Concat(tunedProducer, opts), func(client *kgo.Client) error { return produceBatch(m.ctx, client, value) })
	}
}

// slowProducers are in a remote office, or on a mobile network.
func slowProducers(n, rate int) func(*rig) {
	return func(r *rig) {
		r.createTopic("bulk", 8)
		r.crowd.add(n, producing(rate, bulkValue))
	}
}

// stalledProducers have links that are so congested that a request takes half a minute.
func stalledProducers(n int) func(*rig) { return slowProducers(n, 32*kB) }

// bulkProducers write as fast as the node accepts.
func bulkProducers(n int) func(*rig) {
	return func(r *rig) {
		r.createTopic("bulk", 8)
		r.crowd.add(n, producing(0, bulkValue))
	}
}

// producersOfStalledPartition go on writing to partitions whose only follower has frozen.
func producersOfStalledPartition(n int) func(*rig) {
	return func(r *rig) {
		r.createTopic("bulk", 8, 1, 3)
		r.crowd.add(n, func(m *member) error {
			return m.repeat(0, tunedProducer, func(client *kgo.Client) error {
				client.TryProduce(m.ctx, &kgo.Record{Value: largestValue}, nil)
				time.Sleep(time.Second)
				return nil
			})
		})

		r.awaitCrowd()
		harness.Check(r.t, r.cluster.Node(3).Signal(syscall.SIGSTOP))
	}
}

var largestValue = randomValue(950 * kB)

// compressingProducers use zstd, whose windows are the largest buffers of decompression.
func compressingProducers(n int) func(*rig) {
	return func(r *rig) {
		r.createTopic("bulk", 8)
		text := bytes.Repeat(randomValue(950), 100)
		r.crowd.add(n, producing(0, text, kgo.ProducerBatchCompression(kgo.ZstdCompression())))
	}
}

// throttledProducers send far more than their quota.
func throttledProducers(n int) func(*rig) {
	return func(r *rig) {
		r.createTopic("bulk", 8)
		quota := kadm.AlterClientQuotaEntry{
			Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: new("throttled")}},
			Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 5 * MB}},
		}
		_, err := r.admin.AlterClientQuotas(r.context(), []kadm.AlterClientQuotaEntry{quota})
		harness.Check(r.t, err)
		r.crowd.add(n, producing(0, bulkValue, kgo.ClientID("throttled")))
	}
}

// immediate is for a producer that does not linger, and gives a record up when its context ends.
var immediate = []kgo.Opt{kgo.ProducerLinger(0), kgo.AllowIdempotentProduceCancellation()}

// liveTraffic is a bystander that produces a record of a size, and consumes it.
func liveTraffic(size int, opts ...kgo.Opt) func(*rig) round {
	return func(r *rig) round {
		r.createTopic("live", 1)
		producer := r.client("bystander", slices.Concat(immediate, opts)...)
		consumer := r.client("bystander", kgo.ConsumeTopics("live"), kgo.FetchMaxWait(500*time.Millisecond))
		value := randomValue(size)

		return func(ctx context.Context) error {
			if err := producer.ProduceSync(ctx, &kgo.Record{Topic: "live", Value: value}).FirstErr(); err != nil {
				return err
			}
			return consumer.PollRecords(ctx, 1).Err()
		}
	}
}

var compressedTraffic = liveTraffic(100*kB, kgo.ProducerBatchCompression(kgo.ZstdCompression()))

// newProducers is a bystander that starts a producer for each record, as a cron job does.
func newProducers(r *rig) round {
	r.createTopic("live", 1)
	return func(ctx context.Context) error {
		producer, err := r.newClient(ctx, "bystander", link{}, immediate...)
		if err != nil {
			return err
		}
		defer producer.Close()

		return producer.ProduceSync(ctx, &kgo.Record{Topic: "live", Value: []byte("done")}).FirstErr()
	}
}
