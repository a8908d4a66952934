package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// Skip moves a group's offset in one partition past a record.
type Skip struct {
	Group     string
	Topic     Topic
	Partition int32
	// From is the committed offset, or -1 if there is none. To is the offset after the record.
	From, To int64
}

// ErrOffsetMoved says that the committed offset is no longer the one from which a Skip begins.
var ErrOffsetMoved = errors.New("the group has committed another offset meanwhile, so nothing was skipped")

// Consumable calls visit with the records that a read_committed consumer gets from the offsets [from, end) of a partition,
// some at a time, until visit returns false. Deleted offsets are left out. It fails at an open transaction.
func (s *Cluster) Consumable(ctx context.Context, topic string, partition int32, from, end int64, visit func([]*kgo.Record) bool) error {
	v, unread, err := s.SurveyTopic(ctx, topic, []int32{partition})
	if err = cmp.Or(err, unread.Err()); err != nil {
		return err
	}

	t := v.Topics[topic]
	reader := &tail{partition: partition, leader: t.Partitions[partition].Leader, committed: true}
	for from = max(from, v.Starts[topic][partition].Offset); from < end; {
		records, next, err := s.fetch(ctx, topic, t.ID, reader, from)
		if err != nil {
			return err
		}
		if next <= from {
			return fmt.Errorf("%s can't be read beyond offset %d now: chronik txn list shows whether a transaction is open",
				PartitionName(topic, partition), from)
		}

		records = slices.DeleteFunc(records, func(r *kgo.Record) bool { return r.Offset >= end })
		if len(records) > 0 && !visit(records) {
			return nil
		}
		from = next
	}
	return nil
}

// AwaitSkip waits until no open transaction has an offset for the partition. It returns ErrOffsetMoved unless the committed
// offset then is k.From.
func (s *Cluster) AwaitSkip(ctx context.Context, k Skip) error {
	committed, err := s.stableOffset(ctx, k)
	if err == nil && committed != k.From {
		return ErrOffsetMoved
	}
	return err
}

func (s *Cluster) stableOffset(ctx context.Context, k Skip) (committed int64, _ error) {
	id, err := k.Topic.id()
	if err != nil {
		return 0, err
	}

	of := kmsg.NewOffsetFetchRequestGroup()
	of.Group = k.Group
	of.Topics = []kmsg.OffsetFetchRequestGroupTopic{{Topic: k.Topic.Name, TopicID: id, Partitions: []int32{k.Partition}}}

	err = whileGroupIsBusy(ctx, func() error {
		req := kmsg.NewPtrOffsetFetchRequest()
		req.Groups = []kmsg.OffsetFetchRequestGroup{of}
		req.RequireStable = true
		resp, err := req.RequestWith(ctx, s.Client)
		if err != nil {
			return err
		}

		for _, g := range resp.Groups {
			if g.ErrorCode == 0 && len(g.Topics) == 1 && len(g.Topics[0].Partitions) == 1 {
				committed = g.Topics[0].Partitions[0].Offset
				return kerr.ErrorForCode(g.Topics[0].Partitions[0].ErrorCode)
			}
			err = kerr.ErrorForCode(g.ErrorCode)
		}
		return cmp.Or(err, errMissingPartition)
	})
	return committed, err
}

var errMissingPartition = errors.New("the partition is missing from the coordinator's response")

// Skip moves the offset as soon as the group allows it, and returns the members that the coordinator has removed for that.
// A server without adminapi.SkipTag takes the request for a plain commit, which needs a group without members.
func (s *Cluster) Skip(ctx context.Context, k Skip) (removed []string, _ error) {
	id, err := k.Topic.id()
	if err != nil {
		return nil, err
	}

	to := kmsg.NewOffsetCommitRequestTopicPartition()
	to.Partition = k.Partition
	to.Offset = k.To

	err = whileGroupIsBusy(ctx, func() error {
		committed, err := s.stableOffset(ctx, k)
		switch {
		case err != nil:
			return err
		case committed >= k.To: // An attempt whose response was lost has succeeded, or the group has got past the record.
			return nil
		case committed != k.From:
			return ErrOffsetMoved
		}

		req := kmsg.NewPtrOffsetCommitRequest()
		req.Group = k.Group
		req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: k.Topic.Name, TopicID: id, Partitions: []kmsg.OffsetCommitRequestTopicPartition{to}}}
		adminapi.Put(&req.UnknownTags, adminapi.SkipTag, adminapi.Skip{From: k.From})
		resp, err := req.RequestWith(ctx, s.Client)
		if err != nil {
			return err
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return errMissingPartition
		}

		result, _ := adminapi.Get[adminapi.SkipResult](&resp.UnknownTags, adminapi.SkipTag)
		removed = append(removed, result.Removed...)
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	})
	if errors.Is(err, kerr.UnknownMemberID) || errors.Is(err, kerr.NonEmptyGroup) {
		err = fmt.Errorf("%w\n%s", err, stopMembers)
	}
	return removed, err
}

// whileGroupIsBusy repeats an attempt until it has a final outcome. It gives up shortly before ctx ends, so that the error
// names the obstacle.
func whileGroupIsBusy(ctx context.Context, attempt func() error) error {
	const (
		pause  = 100 * time.Millisecond
		margin = time.Second
	)

	for {
		err := attempt()
		offsetMoved := errors.Is(err, kerr.OffsetOutOfRange) // The next attempt finds out where to.
		if !kerr.IsRetriable(err) && !errors.Is(err, kerr.RebalanceInProgress) && !offsetMoved {
			return err
		}

		deadline, bounded := ctx.Deadline()
		if ctx.Err() != nil || bounded && time.Until(deadline) < margin {
			if errors.Is(err, kerr.UnstableOffsetCommit) {
				return fmt.Errorf("an open transaction is committing this offset. Try again once it has ended, or abort it: "+
					"chronik txn list shows it: %w", err)
			}
			return err
		}
		time.Sleep(pause)
	}
}

// DeadLetterOf returns the copy of a skipped record for a dead-letter topic, with the headers that a share group's dead
// letters have. It gets the present time, because retention might delete it at once with the record's own.
func (s *Cluster) DeadLetterOf(r *kgo.Record, group string, to Topic) *kgo.Record {
	header := func(name string, value any) kgo.RecordHeader {
		return kgo.RecordHeader{Key: deadLetterPrefix + name, Value: fmt.Append(nil, value)}
	}
	origin := []kgo.RecordHeader{
		header("topic", r.Topic), header("partition", r.Partition), header("offset", r.Offset), header("group", group),
		header("message", "Offset skipped by an administrator."),
	}

	return &kgo.Record{
		Topic: to.Name, Partition: r.Partition % int32(to.Partitions), Timestamp: s.now(),
		Key: r.Key, Value: r.Value, Headers: slices.Concat(r.Headers, origin),
	}
}
