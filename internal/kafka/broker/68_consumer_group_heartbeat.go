package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// ConsumerGroupHeartbeat (key 68), 0–1. KIP-848.
//
// v0 a member joins, leaves, reports the partitions that it owns, and learns which it should have
// v1 the client chooses the member id; subscriptions by regular expressions in RE2's syntax, which
// must match complete
//     names
//
// A null field has not changed since the last heartbeat. A member that joins (epoch 0) must send
// all fields.

func init() {
	serve(api{
		key: 68, min: 0, max: 1, handle: handleConsumerGroupHeartbeat, quick: quickConsumerGroupHeartbeat,
		access:    []need{{auth.Read, auth.Group}, {auth.Describe, auth.Topic}},
		audit:     audit.Consuming,
		forwarded: true,
	})
}

func handleConsumerGroupHeartbeat(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.ConsumerGroupHeartbeatRequest)
	mayRead := b.guard.Sees(rc.Subject, auth.Read, auth.Group, req.Group) // routeMember logs the decision.
	for _, topic := range req.SubscribedTopicNames {
		if mayRead && !b.guard.May(rc.Subject, auth.Describe, auth.Topic, topic) {
			resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
			resp.ErrorCode, resp.ErrorMessage = b.groupRefusal(rc, kerr.TopicAuthorizationFailed)
			return resp, nil
		}
	}
	proxied, forwarded, err := b.router.routeMember(ctx, rc, req.Group, b.env.RequestTimeout, req)
	if forwarded {
		return b.env.ReserveBuilt(ctx, rc, proxied, assignedBytes(proxied.(*kmsg.ConsumerGroupHeartbeatResponse)))
	}

	var answer group.ConsumerAnswer
	if err == nil {
		hb := consumer.Heartbeat{
			Version: rc.Version, Group: req.Group, Member: req.MemberID, Epoch: req.MemberEpoch, Instance: req.InstanceID, Rack: req.RackID,
			ClientID: rc.Client(), ClientHost: rc.Host(), RebalanceTimeout: req.RebalanceTimeoutMillis,
			Topics: req.SubscribedTopicNames, Regex: req.SubscribedTopicRegex, Assignor: req.ServerAssignor, HasOwned: req.Topics != nil,
			Sees: b.guard.TopicsSeenBy(rc.Subject),
		}
		var owned []consumer.Partition
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				owned = append(owned, consumer.Partition{Topic: t.TopicID, Index: p})
			}
		}
		hb.Owned = consumer.NewAssignment(owned)
		answer, err = request.WaitUnmetered(b.env, ctx, rc, func(done func(group.ConsumerAnswer, error)) {
			b.coordinators.groups.ConsumerHeartbeat(hb, done)
		})
	}
	resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	resp.ErrorCode, resp.ErrorMessage = b.groupRefusal(rc, err)
	if err != nil {
		return resp, nil
	}
	resp.MemberID, resp.MemberEpoch, resp.HeartbeatIntervalMillis = &answer.Member, answer.Epoch, int32(answer.Interval.Milliseconds())
	if answer.Changed {
		resp.Assignment = &kmsg.ConsumerGroupHeartbeatResponseAssignment{Topics: []kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{}}
		answer.Assignment.EachTopic(func(id consumer.TopicID, partitions []int32) {
			resp.Assignment.Topics = append(resp.Assignment.Topics, kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: id, Partitions: partitions})
		})
	}
	return b.env.ReserveBuilt(ctx, rc, resp, assignedBytes(resp))
}

// assignedBytes estimates the memory of the assignment in an answer.
func assignedBytes(resp *kmsg.ConsumerGroupHeartbeatResponse) (n int) {
	if resp.Assignment != nil {
		for _, t := range resp.Assignment.Topics {
			n += itemBytes + 4*len(t.Partitions)
		}
	}
	return n
}

// quickConsumerGroupHeartbeat implements api.quick. A heartbeat without changes is answered at once, because it usually
// causes no write.
func quickConsumerGroupHeartbeat(rc *request.Context, r kmsg.Request) bool {
	req := r.(*kmsg.ConsumerGroupHeartbeatRequest)
	return answeredHere(rc, r) && req.MemberEpoch > 0 && req.Topics == nil && req.SubscribedTopicNames == nil && req.SubscribedTopicRegex == nil
}

// groupRefusal is Env.Refusal without a message for errors that make the client look up the
// coordinator, as in Kafka.
func (b *Broker) groupRefusal(rc *request.Context, err error) (code int16, message *string) {
	code, message = b.env.Refusal(rc, err)
	switch code {
	case kerr.CoordinatorLoadInProgress.Code, kerr.CoordinatorNotAvailable.Code, kerr.NotCoordinator.Code:
		message = nil
	}
	return code, message
}
