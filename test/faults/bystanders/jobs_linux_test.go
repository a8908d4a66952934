package bystanders

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/test/support/harness"
)

// worker is a bystander that produces a job, and takes it as the established member of a share group.
func worker(r *rig) round {
	r.createTopic("live", 1)
	r.startAtEarliest("established")
	producer := r.client("bystander", immediate...)
	consumer := r.client("bystander", kgo.ConsumeTopics("live"), kgo.ShareGroup("established"), kgo.FetchMaxWait(100*time.Millisecond))

	return func(ctx context.Context) error {
		if err := producer.ProduceSync(ctx, &kgo.Record{Topic: "live", Value: []byte("job")}).FirstErr(); err != nil {
			return err
		}
		return consumer.PollRecords(ctx, 1).Err()
	}
}

// fewShareSessions lowers the limit, because a node with 256 MiB has more sessions than connections. Kafka requires
// that a whole group fits.
var fewShareSessions = setup{configs: []string{"group.share.max.share.sessions=20", "group.share.max.size=20"}}

// surplusWorkers are twice as many as fewShareSessions allows. Those that are rejected keep trying.
func surplusWorkers(r *rig) {
	r.createTopic("quiet", 4)
	r.crowd.add(40, func(m *member) error {
		opts := []kgo.Opt{
			kgo.ConsumeTopics("quiet"), kgo.ShareGroup(fmt.Sprint("pool-", m.index%4)),
			kgo.FetchMaxWait(500 * time.Millisecond), kgo.WithHooks(fetchWatcher{m}),
		}
		return m.repeat(0, opts, func(client *kgo.Client) error {
			err := client.PollFetches(m.ctx).Err()
			if errors.Is(err, kerr.ShareSessionLimitReached) {
				return nil
			}
			return err
		})
	})
}

// delayedWorker is a worker whose group keeps a schedule too.
func delayedWorker(r *rig) round {
	r.configureGroup("established", "share.delivery.delay.ms", "0")
	return worker(r)
}

// failingWorkers release every other job, whose retry is due an hour later, until the memory for retries is full.
func failingWorkers(r *rig) {
	r.configureGroup("mailers", "share.redelivery.delay.ms", "3600000")
	addMailers(r, time.Now())
	r.awaitMetric(retriesLimited, 1)
}

// scheduledJobs are due in half an hour, and are more than the memory for schedules holds.
func scheduledJobs(r *rig) {
	r.configureGroup("mailers", "share.delivery.delay.ms", "0")
	addMailers(r, time.Now().Add(30*time.Minute))
	r.awaitMetric(schedulesLimited, 1)
}

// addMailers queues jobs with a timestamp, and adds workers that fail every other job.
func addMailers(r *rig, timestamp time.Time) {
	const partitions, jobs = 4, 400_000
	r.createTopic("mail", partitions)
	records := make([]*kgo.Record, jobs)
	for i := range records {
		records[i] = &kgo.Record{Topic: "mail", Timestamp: timestamp}
	}
	producer := r.client("setup", kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerBatchMaxBytes(4*kB))
	harness.Check(r.t, producer.ProduceSync(r.context(), records...).FirstErr())
	r.startAtEarliest("mailers")

	r.crowd.add(partitions, func(m *member) error {
		opts := []kgo.Opt{kgo.ConsumeTopics("mail"), kgo.ShareGroup("mailers"), kgo.FetchMaxWait(100 * time.Millisecond), kgo.WithHooks(fetchWatcher{m})}
		return m.repeat(0, opts, func(client *kgo.Client) error {
			fetches := client.PollFetches(m.ctx)
			for job := range fetches.RecordsAll() {
				if job.Offset%2 == 0 {
					job.Ack(kgo.AckRelease)
				} else {
					job.Ack(kgo.AckAccept)
				}
			}
			return fetches.Err()
		})
	})
}
