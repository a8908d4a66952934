package bystanders

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// commit stores a group's offsets for the first partitions of the topic "live".
func commit(ctx context.Context, client *kgo.Client, group string, partitions int, offset int64) error {
	offsets := kadm.Offsets{}
	for p := range int32(partitions) {
		offsets.AddOffset("live", p, offset, -1)
	}
	return kadm.NewClient(client).CommitAllOffsets(ctx, group, offsets)
}

const committedPartitions = 50

// committer is a bystander whose group exists before the load begins.
func committer(r *rig) round {
	r.createTopic("live", committedPartitions)
	client := r.client("bystander")

	var offset int64
	return func(ctx context.Context) error {
		offset++
		return commit(ctx, client, "established", committedPartitions, offset)
	}
}

// committingConsumers commit after each record.
func committingConsumers(n int) func(*rig) {
	return func(r *rig) {
		r.crowd.add(n, func(m *member) error {
			return m.repeat(0, nil, func(client *kgo.Client) error { return commit(m.ctx, client, m.name(), 1, m.steps.Load()) })
		})
	}
}

// leftoverMembers is how many clients leave state behind at the same time.
const leftoverMembers = 40

// oneOffGroups come from scripts that use a new group id for each run. They stop at a rejection, or at more than the
// budget for groups holds.
func oneOffGroups(r *rig) {
	const groups = 8000
	r.crowd.add(leftoverMembers, func(m *member) error {
		return m.untilFull(func(client *kgo.Client, n int) (bool, error) {
			ctx, cancel := context.WithTimeout(m.ctx, 2*time.Second)
			defer cancel()

			err := commit(ctx, client, "script-"+rand.Text(), committedPartitions, 1)
			rejected := errors.Is(err, kerr.CoordinatorNotAvailable) || ctx.Err() != nil // The client retries a rejection.
			if rejected {
				return true, nil
			}
			return n > groups/leftoverMembers, err
		})
	})
}

// oneOffTransactionalIDs end in seven random characters. They are padded to 4 kB, so that fewer are needed to exceed a
// quarter of the node's memory, with its reserve.
func oneOffTransactionalIDs(r *rig) {
	const ids = 30_000
	prefix := "mailer" + strings.Repeat("z", 4*kB) + "-"

	r.crowd.add(leftoverMembers, func(m *member) error {
		return m.untilFull(func(client *kgo.Client, n int) (bool, error) {
			req := kmsg.NewPtrInitProducerIDRequest()
			req.TransactionalID = new(prefix + strings.ToLower(rand.Text()[:7]))
			req.TransactionTimeoutMillis = 60_000
			resp, err := req.RequestWith(m.ctx, client.Broker(1))
			if err != nil {
				return false, err
			}

			rejected := resp.ErrorCode == kerr.CoordinatorNotAvailable.Code
			if rejected {
				return true, nil
			}
			return n > ids/leftoverMembers, kerr.ErrorForCode(resp.ErrorCode)
		})
	})
}

// checkpoints is a bystander that takes a new transactional id for each transaction, as Flink does.
func checkpoints(r *rig) round {
	r.createTopic("live", 1)

	checkpoint := 0
	return func(ctx context.Context) error {
		checkpoint++
		id := fmt.Sprint("orders-sink", strings.Repeat("z", 4*kB), "-0-", checkpoint)
		producer, err := r.newClient(ctx, "bystander", link{}, kgo.TransactionalID(id), kgo.ProducerLinger(0))
		if err != nil {
			return err
		}
		defer producer.Close()

		if err := producer.BeginTransaction(); err != nil {
			return err
		}
		if err := producer.ProduceSync(ctx, &kgo.Record{Topic: "live", Value: []byte("order")}).FirstErr(); err != nil {
			return err
		}
		return producer.EndTransaction(ctx, kgo.TryCommit)
	}
}

// oneOffProducers come from a function that creates an idempotent producer for each call, which writes to all
// partitions of its topic.
func oneOffProducers(r *rig) {
	const partitions, producers = 100, 1200
	r.createTopic("events", partitions)

	r.crowd.add(leftoverMembers/4, func(m *member) error {
		return m.untilFull(func(_ *kgo.Client, n int) (bool, error) {
			ctx, cancel := context.WithTimeout(m.ctx, 5*time.Second)
			defer cancel()
			producer, err := r.newClient(ctx, m.name(), m.link(0), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.AllowIdempotentProduceCancellation())
			if err != nil {
				return false, err
			}
			defer producer.Close()

			var records []*kgo.Record
			for p := range int32(partitions) {
				records = append(records, &kgo.Record{Topic: "events", Partition: p})
			}
			rejected := producer.ProduceSync(ctx, records...).FirstErr() != nil
			return rejected || n > producers/(leftoverMembers/4), nil
		})
	})
}
