package broker

import (
	"context"
	"fmt"
	"maps"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/broker/proxy"
	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/txn"
)

// A transaction hangs if it is open in a partition and no coordinator would ever end it. Readers of
// committed records wait for it. That can't happen unless the state of its transactional id is
// lost, for example because an operator has deleted __transaction_state.

// EndHanging aborts the open transaction of a producer in a partition that this node leads, if no
// coordinator knows of a transaction of that producer. It returns false if one does, and an error
// if not all coordinators could be asked.
func (b *Broker) EndHanging(ctx context.Context, raftGroup uint64, producer partition.ProducerState) (ended bool, err error) {
	before, err := b.transactionLeaders(ctx)
	if err != nil {
		return false, err
	}
	req := kmsg.NewPtrListTransactionsRequest()
	req.SetVersion(1)
	req.ProducerIDFilters, req.DurationFilterMillis = []int64{producer.ID}, -1
	rc := &RequestContext{Key: req.Key(), Version: 1, Mode: ListenerConfig{OneAddress: true}}
	answer, err := handleListTransactions(b, ctx, rc, req)
	if err != nil {
		return false, err
	}
	resp := answer.(*kmsg.ListTransactionsResponse)
	after, err := b.transactionLeaders(ctx)
	switch {
	case err != nil:
		return false, err
	case resp.ErrorCode != 0 || !maps.Equal(before, after):
		return false, fmt.Errorf("%w: not all of them have answered", txn.ErrNotAvailable)
	}
	for _, t := range resp.TransactionStates {
		if t.TransactionState != txn.Empty.String() && t.TransactionState != txn.CompleteCommit.String() && t.TransactionState != txn.CompleteAbort.String() {
			return false, nil
		}
	}
	_, err = wait(b, ctx, b.cfg.RequestTimeout, func(done func(struct{}, error)) {
		e := partition.Ending{ProducerID: producer.ID, Epoch: producer.Epoch, CoordinatorEpoch: max(producer.CoordinatorEpoch, 0)}
		b.endHere(raftGroup, e, func(err error) { done(struct{}{}, err) })
	})
	return err == nil, err
}

// transactionLeaders returns the leaders of all partitions of __transaction_state, or an error if
// one has none. Quorums confirm the metadata and each leader. This node's own knowledge may be old,
// and a former coordinator lists no transactions and reports no error.
func (b *Broker) transactionLeaders(ctx context.Context) (map[uint64]proxy.Leader, error) {
	ctx, cancel := clock.WithTimeout(ctx, b.cfg.Clock, b.cfg.RequestTimeout)
	defer cancel()
	img, err := b.cfg.Controller.Read(ctx)
	if err != nil {
		return nil, err
	}
	leaders := map[uint64]proxy.Leader{}
	t := img.Topics.At(txn.Topic)
	if t == nil {
		return leaders, nil
	}
	rc := &RequestContext{Key: int16(kmsg.ListOffsets), Version: 4, Mode: ListenerConfig{OneAddress: true}}
	topic := &kmsg.ListOffsetsRequestTopic{Topic: t.Name}
	for _, p := range t.Partitions {
		node, epoch := b.cfg.Cluster.Leader(p.Group)
		ask := &kmsg.ListOffsetsRequestTopicPartition{Partition: p.Index, CurrentLeaderEpoch: epoch, Timestamp: partition.TimestampLatest}
		var end kmsg.ListOffsetsResponseTopicPartition
		if node < 0 || b.listOffset(ctx, rc, ownPermit, img, topic, ask, 0, &end) != nil {
			return nil, fmt.Errorf("%w: %s-%d has no confirmed leader", txn.ErrNotAvailable, txn.Topic, p.Index)
		}
		leaders[p.Group] = proxy.Leader{Node: node, Epoch: epoch}
	}
	return leaders, nil
}
