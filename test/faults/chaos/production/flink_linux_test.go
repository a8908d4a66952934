package production

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// This file uses transactions as Flink's KafkaSink does. Each checkpoint has a transactional id of its own. One producer
// writes its records, and another commits them with the producer id and epoch that the checkpoint has saved.

const (
	flink = "flink" // the user

	checkpointInterval     = 2 * time.Second
	checkpointsPerRestart  = 10
	recordsPerCheckpoint   = 3
	checkpointTimeout      = 10 * time.Minute // of its transaction
	checkpointsLostInCrash = 2
)

// checkpoint has an open transaction whose records are all written.
type checkpoint struct {
	number     int
	producerID int64
	epoch      int16
	records    []*kgo.Record
}

func checkpointID(number int) string { return fmt.Sprintf("%s-0-%d", flink, number) }

// sinkLikeFlink completes one checkpoint after the other, and crashes regularly.
func (a *goApplication) sinkLikeFlink(ctx context.Context) error {
	for number := 1; pause(ctx, checkpointInterval); number++ {
		completed, err := a.precommit(ctx, number)
		if err != nil {
			return err
		}

		crashes := number%checkpointsPerRestart == 0
		if crashes {
			err = a.crashAndRestart(ctx, completed)
		} else {
			err = a.commitResumed(ctx, completed)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// newSinkClient returns a client with the requests of the Java client in Flink's connector, which predates KIP-890.
func (a *goApplication) newSinkClient(ctx context.Context, opts ...kgo.Opt) (*kgo.Client, error) {
	return a.newClient(ctx, "sink", append(opts, kgo.MaxVersions(kversion.V3_4_0()))...)
}

// precommit writes a checkpoint's records with a new producer, which it closes without ending the transaction.
func (a *goApplication) precommit(ctx context.Context, number int) (checkpoint, error) {
	c := checkpoint{number: number}
	client, err := a.newSinkClient(ctx, kgo.TransactionalID(checkpointID(number)), kgo.TransactionTimeout(checkpointTimeout))
	if err != nil {
		return c, err
	}
	defer client.Close()

	if err := untilAnswered(ctx, client.BeginTransaction); err != nil {
		return c, fmt.Errorf("beginning checkpoint %d: %w", number, err)
	}
	for n := range recordsPerCheckpoint {
		c.records = append(c.records, a.newRecord(sinkTopic, number+n))
	}
	if err := produceAndWait(ctx, client, c.records...); err != nil {
		return c, fmt.Errorf("writing checkpoint %d: %w", number, err)
	}

	c.producerID, c.epoch, err = client.ProducerID(ctx)
	return c, err
}

// commitResumed commits from a new client that sends no InitProducerId, because that would abort the transaction.
func (a *goApplication) commitResumed(ctx context.Context, c checkpoint) error {
	client, err := a.newSinkClient(ctx)
	if err != nil {
		return err
	}
	defer client.Close()

	req := kmsg.NewPtrEndTxnRequest()
	req.TransactionalID = checkpointID(c.number)
	req.ProducerID = c.producerID
	req.ProducerEpoch = c.epoch
	req.Commit = true
	err = untilAnswered(ctx, func() error {
		resp, err := req.RequestWith(ctx, client)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
	if err != nil {
		return fmt.Errorf("committing checkpoint %d: %w", c.number, err)
	}

	for _, r := range c.records {
		a.reportRecord(committed, r)
	}
	return nil
}

// crashAndRestart leaves the transactions of later checkpoints open, and recovers from the completed one.
func (a *goApplication) crashAndRestart(ctx context.Context, completed checkpoint) error {
	var lost []*kgo.Record
	for i := range checkpointsLostInCrash {
		c, err := a.precommit(ctx, completed.number+1+i)
		if err != nil {
			return err
		}
		lost = append(lost, c.records...)
	}

	// A restarted job can't know whether it has committed its last checkpoint, so it commits in any case. Every second
	// time, that is a repetition.
	if completed.number%(2*checkpointsPerRestart) == 0 {
		if err := a.commitResumed(ctx, completed); err != nil {
			return err
		}
	}
	if err := a.commitResumed(ctx, completed); err != nil {
		return err
	}

	used, err := a.abortFrom(ctx, completed.number+1)
	if err != nil {
		return err
	}
	if used < checkpointsLostInCrash {
		return fmt.Errorf("probing after checkpoint %d finds %d used ids, want %d", completed.number, used, checkpointsLostInCrash)
	}

	for _, r := range lost {
		a.reportRecord(aborted, r)
	}
	return nil
}

// abortFrom initializes the ids from a checkpoint on, which aborts their transactions. It stops at the first that gets
// the epoch 0, because that one was never used, and returns the number of the others.
func (a *goApplication) abortFrom(ctx context.Context, first int) (used int, err error) {
	client, err := a.newSinkClient(ctx)
	if err != nil {
		return 0, err
	}
	defer client.Close()

	for ; ; used++ {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionalID = new(checkpointID(first + used))
		req.TransactionTimeoutMillis = int32(checkpointTimeout.Milliseconds())

		var epoch int16
		err := untilAnswered(ctx, func() error {
			resp, err := req.RequestWith(ctx, client)
			if err != nil {
				return err
			}
			epoch = resp.ProducerEpoch
			return kerr.ErrorForCode(resp.ErrorCode)
		})
		if err != nil {
			return used, fmt.Errorf("probing %s: %w", *req.TransactionalID, err)
		}
		if epoch == 0 {
			return used, nil
		}
	}
}
