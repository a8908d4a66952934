package production

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/auth/audit"
)

// These users have clients with one job each.
const (
	slow     = "slow"
	batching = "batching"
	nightly  = "nightly"
)

const scratchTopic = "scratch"

var batchedTopics = []string{ordersTopic, eventsTopic, sinkTopic}

// startWorkloads starts the clients that run beside the applications from the beginning.
func (p *profile) startWorkloads() {
	p.must("topic create %s -p 6 -r 3 -c retention.ms=30d", sinkTopic)
	for _, user := range []string{slow, batching, flink, nightly} {
		p.must("user create %s --from password", user)
	}

	p.must("acl allow %s read --topic %s --group %[1]s-*", slow, ordersTopic)
	p.ledger.expectReader(slow, ordersTopic)
	p.clients.start("the slow consumer", newGoApplication(p, slow).consumeSlowly)

	for _, topic := range batchedTopics {
		p.must("acl allow %s read --topic %s", batching, topic)
	}
	p.must("acl allow %s read --group %[1]s-*", batching)
	p.ledger.expectReader(batching, batchedTopics...)
	p.clients.start("the batching consumer", newGoApplication(p, batching).consumeInBatches)

	p.must("acl allow %s write --topic %s --transactional-id %[1]s-*", flink, sinkTopic)
	p.must("acl allow %s read --topic %s", franzGo, sinkTopic)
	p.ledger.expectWriter(flink, sinkTopic)
	p.expectAudit(flink, audit.TransactionFenced)
	p.clients.start("the Flink-like sink", newGoApplication(p, flink).sinkLikeFlink)

	p.must("acl allow %s create,write,delete --topic %s", nightly, scratchTopic)
	p.expectAudit(nightly, audit.TopicsCreated, "topics="+scratchTopic)
	p.expectAudit(nightly, audit.TopicsDeleted, "topics="+scratchTopic)
}

// consumeSlowly is slow for each record, and regularly stops polling. So it keeps falling behind and catching up.
func (a *goApplication) consumeSlowly(ctx context.Context) error {
	const (
		timePerRecord   = 20 * time.Millisecond
		recordsPerStall = 600
		stall           = 15 * time.Second
	)

	handled := 0
	handle := func(r *kgo.Record) {
		a.reportRecord(consumed, r)
		pause(ctx, timePerRecord)

		handled++
		if handled%recordsPerStall == 0 {
			pause(ctx, stall)
		}
	}
	return a.receive(ctx, "consumer", handle, kgo.ConsumerGroup(slow+"-readers"), kgo.ConsumeTopics(ordersTopic))
}

// consumeInBatches sets fetch.min.bytes. The leaders of the busy partitions reach it, and the others let the wait expire.
func (a *goApplication) consumeInBatches(ctx context.Context) error {
	return a.receive(ctx, "consumer", a.reporter(consumed),
		kgo.ConsumerGroup(batching+"-readers"), kgo.ConsumeTopics(batchedTopics...), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMinBytes(4*eventBytes), kgo.FetchMaxWait(5*time.Second))
}

// runNightlyJobs creates, fills and deletes the scratch topic until ctx ends.
func (a *goApplication) runNightlyJobs(ctx context.Context) error {
	for ctx.Err() == nil {
		if err := a.runNightlyJob(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (a *goApplication) runNightlyJob(ctx context.Context) error {
	a.nightlyJob <- struct{}{}
	defer func() { <-a.nightlyJob }()

	// A node may not know of the new topic yet.
	client, err := a.newClient(ctx, "job", kgo.UnknownTopicRetries(-1))
	if err != nil {
		return err
	}
	defer client.Close()

	// A request whose answer was lost may have created or deleted the topic.
	err = untilAnswered(ctx, func() error {
		_, err := kadm.NewClient(client).CreateTopic(ctx, 6, 3, nil, scratchTopic)
		return ignore(err, kerr.TopicAlreadyExists)
	})
	if err != nil {
		return fmt.Errorf("creating its topic: %w", err)
	}

	night := max(a.length/60, 10*time.Second)
	if err := fillScratchTopic(ctx, client, night); err != nil {
		return fmt.Errorf("filling its topic: %w", err)
	}
	pause(ctx, night/2)

	err = untilAnswered(ctx, func() error {
		_, err := kadm.NewClient(client).DeleteTopic(ctx, scratchTopic)
		return ignore(err, kerr.UnknownTopicOrPartition)
	})
	if err != nil {
		return fmt.Errorf("deleting its topic: %w", err)
	}
	pause(ctx, night/2)
	return nil
}

// fillScratchTopic writes up to 1 MB/s with a single key. In a full run, that takes three nodes far beyond their share
// of the bytes.
func fillScratchTopic(ctx context.Context, client *kgo.Client, length time.Duration) error {
	for end := time.Now().Add(length); time.Now().Before(end) && pause(ctx, 250*time.Millisecond); {
		r := &kgo.Record{Topic: scratchTopic, Key: []byte("hot"), Value: randomBytes(250_000)}
		if err := produceAndWait(ctx, client, r); err != nil {
			return err
		}
	}
	return nil
}

// untilAnswered repeats a request until it succeeds, a node rejects it for good, or ctx ends.
func untilAnswered(ctx context.Context, request func() error) error {
	for {
		err := request()
		answer, isAnswer := errors.AsType[*kerr.Error](err)
		isFinal := isAnswer && !answer.Retriable && answer != kerr.ConcurrentTransactions
		if err == nil || isFinal || !pause(ctx, 200*time.Millisecond) {
			return err
		}
	}
}

func ignore(err, harmless error) error {
	if errors.Is(err, harmless) {
		return nil
	}
	return err
}
