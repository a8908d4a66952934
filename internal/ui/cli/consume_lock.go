package cli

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

// heldJob is a job that a worker has acquired. In a share group with per-key ordering, the job's acquisition lock
// survives the share session and a planned leader change, but the client then drops the job's acknowledgements. They
// are then sent without a session.
type heldJob struct {
	*kgo.Record
	r           *reader
	sessionLost bool
}

// keepLock renews the job's acquisition lock until ctx ends. If a renewal fails, keepLock returns the error shortly
// before the lock expires, because the job is then delivered to another worker.
func (j *heldJob) keepLock(ctx context.Context) error {
	until := j.AcquisitionDeadline()
	lock := time.Until(until)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(lock / 3):
		}
		asked := time.Now()
		held, cancel := context.WithDeadline(ctx, until.Add(-lock/6))
		if err := j.answer(held, kgo.AckRenew); err != nil {
			<-held.Done()
			cancel()
			return fmt.Errorf("its lock can't be renewed: %w", err)
		}
		cancel()
		until = asked.Add(lock)
	}
}

// finish sends the job's final acknowledgement, even after Ctrl-C.
func (j *heldJob) finish(ctx context.Context, status kgo.AckStatus) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), j.r.c.timeout)
	defer cancel()
	err := j.answer(ctx, status)
	if j.sessionLost { // The client would otherwise accept the job with its next poll.
		j.Ack(status)
		_ = j.r.flushAcks(ctx)
	}
	return err
}

// answer acknowledges the job through the share session or, once that has failed, without a session.
func (j *heldJob) answer(ctx context.Context, status kgo.AckStatus) error {
	if !j.sessionLost {
		j.Ack(status)
		if err := j.r.flushAcks(ctx); err == nil || ctx.Err() != nil {
			return err
		}
		j.sessionLost = true
	}
	for {
		err := j.answerWithoutSession(ctx, status)
		refusal, _ := errors.AsType[*kerr.Error](err)
		unsupported := refusal == kerr.ShareSessionNotFound || refusal == kerr.InvalidShareSessionEpoch
		if err == nil || unsupported || refusal != nil && !refusal.Retriable {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(200 * time.Millisecond):
		}
	}
}

func (j *heldJob) answerWithoutSession(ctx context.Context, status kgo.AckStatus) error {
	cl, group := j.r.s.Client, j.r.c.share.group
	member, err := j.r.memberID(ctx)
	if err != nil {
		return err
	}
	meta, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &j.Topic}}}).RequestWith(ctx, cl)
	if err != nil || len(meta.Brokers) == 0 || len(meta.Topics) == 0 {
		return cmp.Or(err, error(kerr.BrokerNotAvailable))
	}
	ack := kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{FirstOffset: j.Offset, LastOffset: j.Offset, AcknowledgeTypes: []int8{int8(status)}}
	partition := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: j.Partition}
	partition.AcknowledgementBatches = append(partition.AcknowledgementBatches, ack)
	req := kmsg.ShareAcknowledgeRequest{
		GroupID: &group, MemberID: &member, ShareSessionEpoch: adminapi.NoShareSession, IsRenewAck: status == kgo.AckRenew,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: meta.Topics[0].TopicID, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{partition}}},
	}
	resp, err := req.RequestWith(ctx, cl.Broker(int(meta.Brokers[0].NodeID))) // Any node passes it to the leader.
	if err != nil {
		return err
	}
	code := resp.ErrorCode
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			code = cmp.Or(code, p.ErrorCode)
		}
	}
	return kerr.ErrorForCode(code)
}

// memberID returns the worker's member id. The client library does not expose that id, so the worker describes its
// group and looks for its own client id.
func (r *reader) memberID(ctx context.Context) (string, error) {
	sh := &r.c.share
	if sh.member != "" {
		return sh.member, nil
	}
	resp, err := (&kmsg.ShareGroupDescribeRequest{GroupIDs: []string{sh.group}}).RequestWith(ctx, r.s.Client)
	if err != nil {
		return "", err
	}
	for _, g := range resp.Groups {
		if i := slices.IndexFunc(g.Members, func(m kmsg.ShareGroupDescribeResponseGroupMember) bool { return m.ClientID == sh.client }); i >= 0 {
			sh.member = g.Members[i].MemberID
			return sh.member, nil
		}
	}
	return "", errors.New("the group does not list this worker")
}
