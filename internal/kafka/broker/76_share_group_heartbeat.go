package broker

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/coord/group/share"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// ShareGroupHeartbeat (key 76), 1. KIP-932.
//
// A member of a share group joins (epoch 0), leaves (-1), and learns its partitions. A null field
// has not changed since the last heartbeat.
func init() {
	serve(api{
		key: 76, min: 1, max: 1, handle: handleShareGroupHeartbeat,
		access:    []need{{auth.Read, auth.Group}, {auth.Describe, auth.Topic}},
		audit:     audit.Consuming,
		forwarded: true,
	})
}

func handleShareGroupHeartbeat(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	resp, err := b.shareHeartbeat(ctx, rc, r.(*kmsg.ShareGroupHeartbeatRequest))
	if err != nil {
		resp = kmsg.NewPtrShareGroupHeartbeatResponse()
		resp.ErrorCode, resp.ErrorMessage = b.groupRefusal(rc, err)
	}
	size := 0
	if resp.Assignment != nil {
		for _, t := range resp.Assignment.TopicPartitions {
			size += itemBytes + 4*len(t.Partitions)
		}
	}
	return b.env.ReserveBuilt(ctx, rc, resp, size)
}

func (b *Broker) shareHeartbeat(
	ctx context.Context, rc *request.Context, req *kmsg.ShareGroupHeartbeatRequest,
) (_ *kmsg.ShareGroupHeartbeatResponse, err error) {
	hidden := func(topic string) bool { return !b.guard.May(rc.Subject, auth.Describe, auth.Topic, topic) }
	var proxied kmsg.Response
	var forwarded bool
	switch {
	case b.guard.Sees(rc.Subject, auth.Read, auth.Group, req.GroupID) && slices.ContainsFunc(req.SubscribedTopicNames, hidden):
		err = kerr.TopicAuthorizationFailed
	case req.MemberEpoch == 0:
		proxied, forwarded, err = b.router.routeShareCreation(ctx, rc, req.GroupID, req)
	default:
		proxied, forwarded, err = b.router.routeMember(ctx, rc, req.GroupID, b.env.RequestTimeout, req)
	}
	if err != nil {
		return nil, err
	}
	if forwarded {
		return proxied.(*kmsg.ShareGroupHeartbeatResponse), nil
	}

	hb := share.Heartbeat{Group: req.GroupID, ID: req.MemberID, Epoch: req.MemberEpoch,
		Member: share.Member{Rack: req.RackID, ClientID: rc.Client(), ClientHost: rc.Host(), Topics: req.SubscribedTopicNames}}
	answer, err := request.Wait(b.env, ctx, b.env.RequestTimeout, func(done func(group.ConsumerAnswer, error)) {
		b.coordinators.groups.ShareHeartbeat(hb, done)
	})
	resp := &kmsg.ShareGroupHeartbeatResponse{MemberID: &answer.Member, MemberEpoch: answer.Epoch, HeartbeatIntervalMillis: int32(answer.Interval.Milliseconds())}
	if answer.Changed {
		a := &kmsg.ShareGroupHeartbeatResponseAssignment{}
		answer.Assignment.EachTopic(func(id consumer.TopicID, partitions []int32) {
			a.TopicPartitions = append(a.TopicPartitions, kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition{TopicID: id, Partitions: partitions})
		})
		resp.Assignment = a
	}
	return resp, err
}
