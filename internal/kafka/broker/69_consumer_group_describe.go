package broker

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// ConsumerGroupDescribe (key 69), 0–1. KIP-848.
//
// v1  the protocol of each member: 0 for the classic one, 1 for the consumer protocol (KIP-1099)

func init() {
	serve(api{
		key: 69, min: 0, max: 1, handle: handleConsumerGroupDescribe,
		access:    []need{{auth.Describe, auth.Group}, {auth.Describe, auth.Topic}},
		audit:     audit.ReadOnly,
		forwarded: true,
	})
}

func handleConsumerGroupDescribe(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.ConsumerGroupDescribeRequest)
	resp := kmsg.NewPtrConsumerGroupDescribeResponse()
	groups := unique(req.Groups)
	resp.Groups = make([]kmsg.ConsumerGroupDescribeResponseGroup, len(groups))
	return resp, request.Collect(b.env, ctx, rc, resp.Groups, func(i int, out *kmsg.ConsumerGroupDescribeResponseGroup) (size int64) {
		b.describeConsumerGroup(ctx, rc, groups[i], req.IncludeAuthorizedOperations, out)
		b.hideConsumerGroup(rc, req.IncludeAuthorizedOperations, out)
		for j := range out.Members {
			size += consumerBytes(&out.Members[j])
		}
		return size
	})
}

// consumerBytes estimates the memory of a member in an answer.
func consumerBytes(m *kmsg.ConsumerGroupDescribeResponseGroupMember) int64 {
	n := 2*itemBytes + len(m.MemberID) + len(m.ClientID) + lenOf(m.InstanceID) + lenOf(m.RackID) + lenOf(m.SubscribedTopicRegex)
	for _, topic := range m.SubscribedTopics {
		n += 16 + len(topic) // with the string's header
	}
	for _, t := range slices.Concat(m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions) {
		n += itemBytes + len(t.Topic) + 4*len(t.Partitions)
	}
	return int64(n)
}

func (b *Broker) describeConsumerGroup(ctx context.Context, rc *request.Context, id string, operations bool, out *kmsg.ConsumerGroupDescribeResponseGroup) {
	out.Default()
	out.Group, out.Members = id, []kmsg.ConsumerGroupDescribeResponseGroupMember{}
	may := b.guard.Permit(rc.Subject, auth.Describe, auth.Group, id)
	if !may.Given() {
		out.ErrorCode, out.ErrorMessage = b.describeRefusal(rc, kerr.GroupAuthorizationFailed)
		return
	}
	ask := kmsg.NewPtrConsumerGroupDescribeRequest()
	ask.SetVersion(rc.Version)
	ask.Groups, ask.IncludeAuthorizedOperations = []string{id}, operations
	answer, forwarded, err := routeOneGroup(b.router, ctx, rc, may, id, ask, func(r kmsg.Response) []kmsg.ConsumerGroupDescribeResponseGroup {
		return r.(*kmsg.ConsumerGroupDescribeResponse).Groups
	})
	if forwarded {
		*out = *answer
		return
	}

	var d consumer.Description
	if err == nil {
		d, err = request.Wait(b.env, ctx, b.env.RequestTimeout, func(done func(consumer.Description, error)) {
			b.coordinators.groups.DescribeConsumer(id, done)
		})
	}
	if err != nil {
		out.ErrorCode, out.ErrorMessage = b.describeRefusal(rc, err)
		return
	}
	if operations {
		out.AuthorizedOperations = groupOperations
	}
	out.State, out.Epoch, out.AssignmentEpoch, out.AssignorName = d.State, d.Epoch, d.TargetEpoch, d.Assignor
	img := b.env.Cluster.Image()
	for i := range d.Members {
		m := &d.Members[i]
		om := kmsg.NewConsumerGroupDescribeResponseGroupMember()
		om.MemberID, om.InstanceID, om.RackID, om.MemberEpoch, om.ClientID, om.ClientHost = m.ID, m.Instance, m.Rack, m.Epoch, m.ClientID, m.ClientHost
		om.SubscribedTopics, om.SubscribedTopicRegex = append([]string{}, m.Topics...), &m.Regex
		om.Assignment, om.TargetAssignment = namedAssignment(img, m.Assigned), namedAssignment(img, m.Target)
		if om.MemberType = 1; m.Classic != nil {
			om.MemberType = 0
		}
		out.Members = append(out.Members, om)
	}
}

// hideConsumerGroup refuses to describe a group with a topic that the client may not describe.
func (b *Broker) hideConsumerGroup(rc *request.Context, operations bool, g *kmsg.ConsumerGroupDescribeResponseGroup) {
	if rc.Policy == nil || g.ErrorCode != 0 {
		return
	}
	if operations {
		g.AuthorizedOperations = b.guard.OperationBits(rc.Subject, groupOperations, auth.Group, g.Group)
	}
	for i := range g.Members {
		for _, t := range slices.Concat(g.Members[i].Assignment.TopicPartitions, g.Members[i].TargetAssignment.TopicPartitions) {
			if b.guard.May(rc.Subject, auth.Describe, auth.Topic, t.Topic) {
				continue
			}
			id := g.Group
			*g = kmsg.NewConsumerGroupDescribeResponseGroup()
			g.Group, g.Members = id, []kmsg.ConsumerGroupDescribeResponseGroupMember{}
			g.ErrorCode, _ = b.env.Refusal(rc, kerr.TopicAuthorizationFailed)
			g.ErrorMessage = kmsg.StringPtr("The group has described topic(s) that the client is not authorized to describe.")
			return
		}
	}
}

// namedAssignment adds the names of the topics to an assignment, and leaves out topics that have
// been deleted.
func namedAssignment(img *metadata.Image, a consumer.Assignment) kmsg.Assignment {
	out := kmsg.Assignment{TopicPartitions: []kmsg.AssignmentTopicPartition{}}
	a.EachTopic(func(id consumer.TopicID, partitions []int32) {
		if t := img.TopicsByID.At(id); t != nil {
			out.TopicPartitions = append(out.TopicPartitions, kmsg.AssignmentTopicPartition{TopicID: id, Topic: t.Name, Partitions: partitions})
		}
	})
	return out
}
