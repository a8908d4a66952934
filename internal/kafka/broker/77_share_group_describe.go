package broker

import (
	"context"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/coord/group/share"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// ShareGroupDescribe (key 77), 1. KIP-932.
//
// A group whose members have a topic that the client may not describe is refused as a whole.
func init() {
	serve(api{
		key: 77, min: 1, max: 1, handle: handleShareGroupDescribe,
		access:    []need{{auth.Describe, auth.Group}, {auth.Describe, auth.Topic}},
		audit:     audit.ReadOnly,
		forwarded: true,
	})
}

func handleShareGroupDescribe(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.ShareGroupDescribeRequest)
	ids := unique(req.GroupIDs)
	resp := &kmsg.ShareGroupDescribeResponse{Groups: make([]kmsg.ShareGroupDescribeResponseGroup, len(ids))}
	return resp, request.Collect(b.env, ctx, rc, resp.Groups, func(i int, out *kmsg.ShareGroupDescribeResponseGroup) int64 {
		size, err := 0, b.describeShareGroup(ctx, rc, ids[i], out)
		for _, m := range out.Members {
			size += 2*itemBytes + len(m.MemberID) + len(m.ClientID) + lenOf(m.RackID)
			for _, name := range m.SubscribedTopicNames {
				size += 16 + len(name)
			}
			for _, t := range m.Assignment.TopicPartitions {
				if size += itemBytes + len(t.Topic) + 4*len(t.Partitions); err == nil && !b.guard.May(rc.Subject, auth.Describe, auth.Topic, t.Topic) {
					err = kerr.TopicAuthorizationFailed
				}
			}
		}
		if err != nil {
			*out = kmsg.ShareGroupDescribeResponseGroup{}
			out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, err)
		}
		out.GroupID, out.AuthorizedOperations = ids[i], math.MinInt32
		if req.IncludeAuthorizedOperations && out.ErrorCode == 0 {
			out.AuthorizedOperations = b.guard.OperationBits(rc.Subject, groupOperations, auth.Group, ids[i])
		}
		return int64(size)
	})
}

func (b *Broker) describeShareGroup(ctx context.Context, rc *request.Context, id string, out *kmsg.ShareGroupDescribeResponseGroup) error {
	ask := &kmsg.ShareGroupDescribeRequest{Version: rc.Version, GroupIDs: []string{id}}
	d, forwarded, err := shareDescription(b, ctx, rc, id, ask, out, func(r kmsg.Response) []kmsg.ShareGroupDescribeResponseGroup {
		return r.(*kmsg.ShareGroupDescribeResponse).Groups
	})
	if forwarded || err != nil {
		return err
	}
	out.GroupState, out.GroupEpoch, out.AssignmentEpoch, out.Assignor = d.State, d.Epoch, d.TargetEpoch, share.Assignor
	for _, m := range d.Members {
		om := kmsg.ShareGroupDescribeResponseGroupMember{
			MemberID: m.ID, RackID: m.Rack, MemberEpoch: m.Epoch, ClientID: m.ClientID, ClientHost: m.ClientHost, SubscribedTopicNames: m.Topics,
		}
		for _, t := range namedAssignment(b.env.Cluster.Image(), m.Assigned).TopicPartitions {
			om.Assignment.TopicPartitions = append(om.Assignment.TopicPartitions, kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition(t))
		}
		out.Members = append(out.Members, om)
	}
	return nil
}

// shareDescription returns this node's description of a share group. If the request is forwarded instead, it sets out
// to the other node's answer. See routeOneGroup.
func shareDescription[G any](
	b *Broker, ctx context.Context, rc *request.Context, id string, ask kmsg.Request, out *G,
	groups func(kmsg.Response) []G,
) (_ share.Description, forwarded bool, err error) {
	may := b.guard.Permit(rc.Subject, auth.Describe, auth.Group, id)
	if !may.Given() {
		return share.Description{}, false, kerr.GroupAuthorizationFailed
	}

	answer, forwarded, err := routeOneGroup(b.router, ctx, rc, may, id, ask, groups)
	if forwarded {
		*out = *answer
		return share.Description{}, true, nil
	}
	if err != nil {
		return share.Description{}, false, err
	}

	d, err := request.Wait(b.env, ctx, b.env.RequestTimeout, func(done func(share.Description, error)) {
		b.coordinators.groups.DescribeShare(id, done)
	})
	return d, false, err
}
