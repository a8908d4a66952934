package broker

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
)

// A transaction hangs if it is open in a partition and no coordinator would ever end it. It blocks read_committed
// consumers. A transaction can't hang unless the state of its transactional id is lost, for example with the disks of a
// partition of __transaction_state.

// EndHanging aborts the open transaction of a producer in a partition that this node leads, if no coordinator knows of
// a transaction of that producer. It returns false if a coordinator knows of such a transaction, or if the transaction
// has ended meanwhile. It returns an error if not all coordinators could be asked.
func (b *Broker) EndHanging(ctx context.Context, raftGroup uint64, producer partition.ProducerState) (ended bool, err error) {
	req := kmsg.NewPtrListTransactionsRequest()
	req.SetVersion(1)
	req.ProducerIDFilters, req.DurationFilterMillis = []int64{producer.ID}, -1
	req.StateFilters = []string{txn.Ongoing.String(), txn.PrepareCommit.String(), txn.PrepareAbort.String()}
	rc := &request.Context{Key: req.Key(), Version: 1, Mode: request.ListenerConfig{ProxyMode: true}}
	defer b.env.ReleaseAbove(rc, 0)
	known, err := b.listTransactions(ctx, rc, req)
	if err != nil {
		return false, err
	}
	for _, t := range known {
		if t.TransactionState != txn.Empty.String() && t.TransactionState != txn.CompleteCommit.String() && t.TransactionState != txn.CompleteAbort.String() {
			return false, nil
		}
	}
	_, err = request.Wait(b.env, ctx, b.env.RequestTimeout, func(done func(struct{}, error)) {
		e := partition.Ending{ProducerID: producer.ID, Epoch: producer.Epoch, CoordinatorEpoch: max(producer.CoordinatorEpoch, 0)}
		e.Before = producer.TransactionStart + 1 // The producer may have begun its next transaction meanwhile.
		b.markers.endHere(raftGroup, e, func(err error) { done(struct{}{}, err) })
	})
	if errors.Is(err, partition.ErrTransaction) {
		return false, nil
	}
	return err == nil, err
}
