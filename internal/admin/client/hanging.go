package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// transactionTopic has the coordinators' state. No transaction writes to it.
const transactionTopic = "__transaction_state"

// OpenTransaction is a transaction that is open in a partition.
type OpenTransaction struct {
	Topic            string `json:"topic"`
	Partition        int32  `json:"partition"`
	Start            int64  `json:"start_offset"`
	ProducerID       int64  `json:"producer_id"`
	LastWrite        string `json:"last_write"`
	Epoch            int16  `json:"-"`
	CoordinatorEpoch int32  `json:"-"`
	last             time.Time
}

// OpenProducers returns the transactions that are open in some partitions of a topic.
func (s *Cluster) OpenProducers(ctx context.Context, topic string, partitions []int32) (out []OpenTransaction, err error) {
	req := kmsg.NewPtrDescribeProducersRequest()
	req.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: topic, Partitions: partitions}}
	var errs []error
	for _, shard := range s.Client.RequestSharded(ctx, req) {
		if shard.Err != nil {
			errs = append(errs, shard.Err)
			continue
		}
		for _, t := range shard.Resp.(*kmsg.DescribeProducersResponse).Topics {
			for _, p := range t.Partitions {
				if err := ResponseError(p.ErrorCode, p.ErrorMessage); err != nil {
					errs = append(errs, fmt.Errorf("%s-%d: %w", t.Topic, p.Partition, err))
				}
				for _, a := range p.ActiveProducers {
					if a.CurrentTxnStartOffset >= 0 {
						last := time.UnixMilli(a.LastTimestamp)
						out = append(out, OpenTransaction{t.Topic, p.Partition, a.CurrentTxnStartOffset, a.ProducerID,
							last.UTC().Format(time.RFC3339), int16(a.ProducerEpoch), a.CoordinatorEpoch, last})
					}
				}
			}
		}
	}
	return out, errors.Join(errs...)
}

// Hanging returns the transactions that are open in a partition but that no coordinator knows. It checks the partitions
// both before and after it asks the coordinators, because a live transaction may begin or end meanwhile. Age alone does
// not identify a hanging transaction, because producers choose the timestamps of their records.
func (s *Cluster) Hanging(ctx context.Context, topics []string, longer time.Duration) ([]OpenTransaction, error) {
	found, err := s.OpenTransactions(ctx, topics)
	if err != nil {
		return nil, err
	}
	if found, err = s.unknownOf(ctx, found, longer); err != nil || len(found) == 0 {
		return found, err
	}
	// No node lists the transactional ids of a partition of transactionTopic that is leaderless or changing its leader.
	// So the coordinators are asked again, between two checks of the leader epochs.
	before, err := s.coordinatorEpochs(ctx)
	if err != nil {
		return nil, err
	}
	if found, err = s.unknownOf(ctx, found, longer); err != nil {
		return nil, err
	}
	after, err := s.coordinatorEpochs(ctx)
	if err != nil {
		return nil, err
	}
	if !maps.Equal(before, after) {
		return nil, fmt.Errorf("a leader of %s has changed during the search: try again", transactionTopic)
	}
	return found, nil
}

// coordinatorEpochs returns the leader epochs of transactionTopic by partition. It returns an error
// if a partition has no leader.
func (s *Cluster) coordinatorEpochs(ctx context.Context) (map[int32]int32, error) {
	ends, err := s.Admin.ListEndOffsets(ctx, transactionTopic)
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		s.Note("you may not describe " + transactionTopic + ": a live transaction is listed too if its coordinator is down")
		return nil, nil
	}
	if err == nil {
		if errors.Is(ends[transactionTopic][-1].Err, kerr.UnknownTopicOrPartition) {
			return nil, nil // There are no coordinators.
		}
		err = ends.Error()
	}
	if err != nil {
		return nil, fmt.Errorf("not all coordinators can be asked: %s: %w", transactionTopic, err)
	}
	epochs := map[int32]int32{}
	for partition, end := range ends[transactionTopic] {
		epochs[partition] = end.LeaderEpoch
	}
	return epochs, nil
}

// unknownOf returns the transactions in found that have been idle for at least the duration longer, that no coordinator
// lists as in progress, and that are still open after the coordinators were asked.
func (s *Cluster) unknownOf(ctx context.Context, found []OpenTransaction, longer time.Duration) ([]OpenTransaction, error) {
	req := kmsg.NewPtrListTransactionsRequest()
	req.StateFilters = OpenStates()
	req.DurationFilterMillis = -1
	known, err := s.Transactions(ctx, req)
	if err != nil {
		return nil, err // without one coordinator's answer its transactions would seem to hang
	}
	live := map[int64]bool{}
	for _, t := range known {
		live[t.ProducerID] = true
	}
	rows := []OpenTransaction{}
	for _, p := range found {
		if live[p.ProducerID] || s.now().Sub(p.last) < longer {
			continue
		}
		still, err := s.OpenProducers(ctx, p.Topic, []int32{p.Partition})
		if err != nil {
			return nil, err
		}
		if slices.Contains(still, p) {
			rows = append(rows, p)
		}
	}
	return rows, nil
}

// OpenTransactions returns the open transactions in the given topics, or in all topics if none is given. All topics
// include __consumer_offsets if the user may read it, because groups wait there for a transaction's offsets.
func (s *Cluster) OpenTransactions(ctx context.Context, topics []string) (found []OpenTransaction, err error) {
	all, err := s.Admin.ListTopicsWithInternal(ctx, topics...)
	if err != nil {
		return nil, err
	}
	for _, t := range all.Sorted() {
		unnamedInternal := t.IsInternal && len(topics) == 0
		if unnamedInternal && t.Topic == transactionTopic {
			continue
		}
		if t.Err != nil {
			return nil, fmt.Errorf("topic %s: %w", t.Topic, t.Err)
		}
		open, err := s.OpenProducers(ctx, t.Topic, t.Partitions.Numbers())
		if unnamedInternal && errors.Is(err, kerr.TopicAuthorizationFailed) {
			s.Note(t.Topic + " is left out, because you may not read it")
			continue
		}
		if err != nil {
			return nil, err
		}
		found = append(found, open...)
	}
	return found, nil
}
