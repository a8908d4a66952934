package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Transaction is a transactional id with the state of its transaction.
type Transaction struct {
	ID         string `json:"transactional_id"`
	State      string `json:"state"`
	ProducerID int64  `json:"producer_id"`
	Node       int32  `json:"coordinator"`
}

// OpenStates returns the states of open transactions. A list with these as its filter is cheap, however many idle ids
// there are.
func OpenStates() []string {
	return []string{"Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"}
}

// Transactions asks all brokers for their transactional ids.
func (s *Cluster) Transactions(ctx context.Context, req *kmsg.ListTransactionsRequest) ([]Transaction, error) {
	rows := []Transaction{}
	var errs []error
	for _, shard := range s.Client.RequestSharded(ctx, req) {
		err := shard.Err
		if err == nil {
			err = kerr.ErrorForCode(shard.Resp.(*kmsg.ListTransactionsResponse).ErrorCode)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("broker %d: %w", shard.Meta.NodeID, err))
			continue
		}
		resp := shard.Resp.(*kmsg.ListTransactionsResponse)
		if len(resp.UnknownStateFilters) > 0 {
			return rows, fmt.Errorf("there is no state %s: the states are Empty, Ongoing, PrepareCommit, "+
				"PrepareAbort, CompleteCommit and CompleteAbort", strings.Join(resp.UnknownStateFilters, ", "))
		}
		for _, t := range resp.TransactionStates {
			rows = append(rows, Transaction{t.TransactionalID, t.TransactionState, t.ProducerID, shard.Meta.NodeID})
		}
	}
	sortBy(rows, func(r Transaction) string { return r.ID })
	rows = slices.CompactFunc(rows, func(a, b Transaction) bool { return a.ID == b.ID }) // its coordinator may have changed meanwhile
	return rows, errors.Join(errs...)
}

type TransactionDetail struct {
	ID         string                 `json:"transactional_id"`
	State      string                 `json:"state"`
	ProducerID int64                  `json:"producer_id"`
	Epoch      int16                  `json:"producer_epoch"`
	Timeout    string                 `json:"timeout"`
	Started    *string                `json:"started"` // null: there is no open transaction
	Partitions []TransactionPartition `json:"partitions"`
	timeoutMs  int32
}

type TransactionPartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Missing: the topic has been deleted since the transaction wrote to it.
	Missing bool `json:"missing,omitempty"`
}

func (s *Cluster) DescribeTransaction(ctx context.Context, id string) (TransactionDetail, error) {
	req := kmsg.NewPtrDescribeTransactionsRequest()
	req.TransactionalIDs = []string{id}
	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return TransactionDetail{}, err
	}
	if len(resp.TransactionStates) != 1 {
		return TransactionDetail{}, errors.New("it is missing from the coordinator's response")
	}
	t := &resp.TransactionStates[0]
	if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
		return TransactionDetail{}, err
	}
	d := TransactionDetail{ID: id, State: t.State, ProducerID: t.ProducerID, Epoch: t.ProducerEpoch,
		Timeout: (time.Duration(t.TimeoutMillis) * time.Millisecond).String(), Partitions: []TransactionPartition{}}
	d.timeoutMs = t.TimeoutMillis
	if open := t.State == "Ongoing" || strings.HasPrefix(t.State, "Prepare"); open && t.StartTimestamp >= 0 {
		at := time.UnixMilli(t.StartTimestamp).UTC().Format(time.RFC3339)
		d.Started = &at
	}
	var topics []string
	for _, topic := range t.Topics {
		topics = append(topics, topic.Topic)
	}
	if len(topics) == 0 {
		return d, nil
	}
	there, err := s.Admin.ListTopicsWithInternal(ctx, topics...)
	for _, topic := range t.Topics {
		missing := err == nil && errors.Is(there[topic.Topic].Err, kerr.UnknownTopicOrPartition)
		for _, p := range topic.Partitions {
			d.Partitions = append(d.Partitions, TransactionPartition{topic.Topic, p, missing})
		}
	}
	return d, err
}

// Fence begins a new instance of a producer, which aborts the open transaction of the earlier one.
func (s *Cluster) Fence(ctx context.Context, id string) error {
	d, err := s.DescribeTransaction(ctx, id) // InitProducerID would create an unknown id
	if err != nil {
		return fmt.Errorf("transactional id %s: %w", id, err)
	}
	timeout := min(d.timeoutMs, 60_000) // transaction.max.timeout.ms may be below a minute
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = &id, timeout, -1, -1
	resp, err := req.RequestWith(ctx, s.Client)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("transactional id %s: %w", id, err)
	}
	return nil
}
