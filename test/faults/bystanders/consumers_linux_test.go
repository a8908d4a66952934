package bystanders

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/test/support/harness"
)

// consuming returns the work of a member that polls over a link with a rate.
func consuming(rate int, opts ...kgo.Opt) func(*member) error {
	return func(m *member) error {
		// A response may take a slow link longer than the client's default timeout.
		patient := append([]kgo.Opt{kgo.RequestTimeoutOverhead(2 * time.Minute)}, opts...)
		return m.repeat(rate, patient, func(client *kgo.Client) error { return client.PollFetches(m.ctx).Err() })
	}
}

// slowConsumers replay a topic with Kafka's default fetch sizes.
func slowConsumers(n, rate int) func(*rig) {
	return func(r *rig) {
		r.createBacklog("backlog", 10*kB)
		r.crowd.add(n, consuming(rate, kgo.ConsumeTopics("backlog")))
	}
}

// slowTieredConsumers replay a topic from object storage.
func slowTieredConsumers(n, rate int) func(*rig) {
	return func(r *rig) {
		r.createArchive("backlog")
		r.crowd.add(n, consuming(rate, kgo.ConsumeTopics("backlog")))
	}
}

// archiveReader is a bystander that looks up old records in object storage, each time in another partition.
func archiveReader(r *rig) round {
	r.createArchive("archive")

	var partition int32
	return func(ctx context.Context) error {
		partition = (partition + 1) % backlogPartitions
		oldest := map[string]map[int32]kgo.Offset{"archive": {partition: kgo.NewOffset().AtStart()}}
		return pollOnce(ctx, r, kgo.ConsumePartitions(oldest))
	}
}

// slowShareConsumers work through a queue of large jobs.
func slowShareConsumers(n, rate int) func(*rig) {
	return func(r *rig) {
		r.createBacklog("backlog", 10*kB)
		for _, group := range []string{"a", "b", "c", "d", "e"} {
			r.startAtEarliest(group)
			r.crowd.add(n/5, consuming(rate, kgo.ConsumeTopics("backlog"), kgo.ShareGroup(group)))
		}
	}
}

// fetchWatcher counts each Fetch or ShareFetch request that a member sends as progress.
type fetchWatcher struct{ *member }

func (w fetchWatcher) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, err error) {
	fetches := key == int16(kmsg.Fetch) || key == int16(kmsg.ShareFetch)
	if fetches && err == nil {
		w.advance()
	}
}

// batching returns the work of a member that is tuned for throughput, and so waits long for enough records.
func batching(opts ...kgo.Opt) func(*member) error {
	return func(m *member) error {
		tuned := []kgo.Opt{kgo.FetchMinBytes(100 * kB), kgo.FetchMaxWait(10 * time.Second), kgo.WithHooks(fetchWatcher{m})}
		return consuming(0, append(tuned, opts...)...)(m)
	}
}

// waitingConsumers read a quiet topic.
func waitingConsumers(n int) func(*rig) {
	return func(r *rig) {
		r.createTopic("quiet", 12)
		r.crowd.add(n, batching(kgo.ConsumeTopics("quiet")))
		r.crowd.add(1, func(m *member) error {
			return m.repeat(0, nil, func(client *kgo.Client) error {
				time.Sleep(100 * time.Millisecond)
				return client.ProduceSync(m.ctx, &kgo.Record{Topic: "quiet", Value: []byte("tick")}).FirstErr()
			})
		})
	}
}

// widePartitions is enough for a request about all of them to count as large.
const widePartitions = 600

// wideConsumers each read all partitions of a quiet topic without a fetch session, as librdkafka and Sarama do.
func wideConsumers(n int) func(*rig) {
	return func(r *rig) { r.crowd.add(n, batching(kgo.ConsumeTopics("wide"), kgo.DisableFetchSessions())) }
}

// wideOffsetLookup is a bystander that asks for the ends of many partitions, as a lag exporter does.
func wideOffsetLookup(r *rig) round {
	r.createTopic("wide", widePartitions)
	return func(ctx context.Context) error {
		ends, err := r.admin.ListEndOffsets(ctx, "wide")
		if err != nil {
			return err
		}
		return ends.Error()
	}
}

// abandonedFetchSessions are left by consumers that have crashed. Progress begins when the node has no session left.
func abandonedFetchSessions(r *rig) {
	topics, err := r.admin.ListTopics(r.context(), "live")
	harness.Check(r.t, err)
	live := kmsg.FetchRequestTopic{Topic: "live", TopicID: topics["live"].ID}
	live.Partitions = append(live.Partitions, kmsg.NewFetchRequestTopicPartition())

	r.crowd.add(1, func(m *member) error {
		return m.untilFull(func(client *kgo.Client, _ int) (full bool, err error) {
			req := kmsg.NewPtrFetchRequest()
			req.SessionEpoch = 0
			req.Topics = append(req.Topics, live)
			resp, err := req.RequestWith(m.ctx, client.Broker(1))
			if err != nil {
				return false, err
			}
			return resp.SessionID == 0, kerr.ErrorForCode(resp.ErrorCode)
		})
	})
}

// newConsumers is a bystander that starts a consumer for each round.
func newConsumers(r *rig) round {
	harness.Within(r.t, setupTimeout, newProducers(r))
	return func(ctx context.Context) error { return pollOnce(ctx, r, kgo.ConsumeTopics("live")) }
}

// pollOnce starts a consumer, and waits for its first records.
func pollOnce(ctx context.Context, r *rig, from kgo.Opt) error {
	consumer, err := r.newClient(ctx, "bystander", link{}, from, kgo.FetchMaxWait(10*time.Millisecond))
	if err != nil {
		return err
	}
	defer consumer.Close()

	return consumer.PollFetches(ctx).Err()
}
