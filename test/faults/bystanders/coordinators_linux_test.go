package bystanders

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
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

// groupListers are consoles and exporters that list thousands of groups without a pause.
func groupListers(n int) func(*rig) {
	return func(r *rig) {
		const groups = 2000
		client := r.client("setup")
		var creating sync.WaitGroup
		for creator := range leftoverMembers {
			creating.Go(func() {
				for i := range groups / leftoverMembers {
					if err := commit(r.context(), client, fmt.Sprint("service-", creator, "-", i), 1, 1); err != nil {
						r.t.Error(err)
						return
					}
				}
			})
		}
		creating.Wait()

		r.crowd.add(n, func(m *member) error {
			return m.repeat(0, nil, func(client *kgo.Client) error {
				_, err := kmsg.NewPtrListGroupsRequest().RequestWith(m.ctx, client.Broker(1))
				return err
			})
		})
	}
}

// wideTransactions are the subtasks of a job that all commit at each checkpoint, in every partition of a wide topic.
// They send no records, whose cost would saturate the CPUs before the markers fill their memory.
func wideTransactions(n int) func(*rig) {
	return func(r *rig) {
		const interval = 4 * time.Second
		r.createTopic("wide", widePartitions)

		r.crowd.add(n, func(m *member) error {
			return m.repeat(0, []kgo.Opt{kgo.RetryTimeout(setupTimeout)}, func(client *kgo.Client) error {
				end, err := beginWide(m.ctx, client, m.name())
				if err != nil {
					return err
				}

				time.Sleep(time.Until(time.Now().Truncate(interval).Add(interval)))
				resp, err := end.RequestWith(m.ctx, client)
				if err != nil {
					return err
				}
				return kerr.ErrorForCode(resp.ErrorCode)
			})
		})
		r.awaitMetric(transactionsFill, 1)
	}
}

// beginWide begins a transaction in all partitions of the topic "wide", and returns the request that commits it.
func beginWide(ctx context.Context, client *kgo.Client, id string) (*kmsg.EndTxnRequest, error) {
	init := kmsg.NewPtrInitProducerIDRequest()
	init.TransactionalID = &id
	init.TransactionTimeoutMillis = 60_000
	producer, err := init.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	if producer.ErrorCode == kerr.ConcurrentTransactions.Code { // The last commit still has markers to write.
		time.Sleep(roundPause)
		return beginWide(ctx, client, id)
	}
	if err := kerr.ErrorForCode(producer.ErrorCode); err != nil {
		return nil, err
	}

	wide := kmsg.AddPartitionsToTxnRequestTopic{Topic: "wide"}
	for p := range int32(widePartitions) {
		wide.Partitions = append(wide.Partitions, p)
	}
	add := &kmsg.AddPartitionsToTxnRequest{TransactionalID: id, ProducerID: producer.ProducerID, ProducerEpoch: producer.ProducerEpoch}
	add.Topics = append(add.Topics, wide)
	added, err := add.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}

	end := &kmsg.EndTxnRequest{TransactionalID: id, ProducerID: producer.ProducerID, ProducerEpoch: producer.ProducerEpoch, Commit: true}
	return end, kerr.ErrorForCode(added.Topics[0].Partitions[0].ErrorCode)
}
