package ops

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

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
func OpenProducers(ctx context.Context, s *Cluster, topic string, partitions []int32) (out []OpenTransaction, err error) {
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
				if err := Answer(p.ErrorCode, p.ErrorMessage); err != nil {
					errs = append(errs, fmt.Errorf("%s-%d: %w", t.Topic, p.Partition, err))
				}
				for _, a := range p.ActiveProducers {
					if a.CurrentTxnStartOffset >= 0 {
						last := time.UnixMilli(a.LastTimestamp)
						out = append(out, OpenTransaction{t.Topic, p.Partition, a.CurrentTxnStartOffset, a.ProducerID, last.UTC().Format(time.RFC3339), int16(a.ProducerEpoch), a.CoordinatorEpoch, last})
					}
				}
			}
		}
	}
	return out, errors.Join(errs...)
}

// Hanging returns the transactions that are open before and after the coordinators are asked, and
// that these do not know. A live transaction may begin or end while they are asked. Its age does
// not tell it apart, because producers choose the times of their records.
func Hanging(ctx context.Context, s *Cluster, topics []string, longer time.Duration) ([]OpenTransaction, error) {
	found, err := OpenTransactions(ctx, s, topics)
	if err != nil {
		return nil, err
	}
	req := kmsg.NewPtrListTransactionsRequest()
	req.DurationFilterMillis = -1
	known, err := s.Transactions(ctx, req)
	if err != nil {
		return nil, err // without one coordinator's answer its transactions would seem to hang
	}
	live := map[int64]bool{}
	for _, t := range known {
		live[t.ProducerID] = live[t.ProducerID] || t.State == "Ongoing" || strings.HasPrefix(t.State, "Prepare")
	}
	rows := []OpenTransaction{}
	for _, p := range found {
		if live[p.ProducerID] || time.Since(p.last) < longer {
			continue
		}
		still, err := OpenProducers(ctx, s, p.Topic, []int32{p.Partition})
		if err != nil {
			return nil, err
		}
		if slices.Contains(still, p) {
			rows = append(rows, p)
		}
	}
	return rows, nil
}

// OpenTransactions returns the transactions that are open in some topics, or in all. These include
// __consumer_offsets, where groups wait for a transaction's offsets.
func OpenTransactions(ctx context.Context, s *Cluster, topics []string) (found []OpenTransaction, err error) {
	all, err := s.Admin.ListTopicsWithInternal(ctx, topics...)
	if err != nil {
		return nil, err
	}
	for _, t := range all.Sorted() {
		if t.Err != nil {
			return nil, fmt.Errorf("topic %s: %w", t.Topic, t.Err)
		}
		open, err := OpenProducers(ctx, s, t.Topic, t.Partitions.Numbers())
		if err != nil {
			return nil, err
		}
		found = append(found, open...)
	}
	return found, nil
}
