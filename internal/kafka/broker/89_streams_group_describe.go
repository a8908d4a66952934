package broker

import (
	"context"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/coord/group/streams"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// StreamsGroupDescribe (key 89), 0–1. KIP-1071.
//
// v1 the assignor; descriptions of topologies (KIP-1331), of which none is stored
//
// A group whose topology has a topic that the client may not describe is refused as a whole. A
// group's statuses are in its error message, one on each line. Its error code is 0 then, so Kafka's
// clients ignore them.
func init() {
	serve(api{
		key: 89, min: 0, max: 1, handle: handleStreamsGroupDescribe,
		access:    []need{{auth.Describe, auth.Group}, {auth.Describe, auth.Topic}},
		audit:     audit.ReadOnly,
		forwarded: true,
	})
}

type describedStreams = kmsg.StreamsGroupDescribeResponseGroup

func handleStreamsGroupDescribe(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	const notStored = 1
	req := r.(*kmsg.StreamsGroupDescribeRequest)
	ids := unique(req.Groups)
	resp := &kmsg.StreamsGroupDescribeResponse{Groups: make([]describedStreams, len(ids))}
	return resp, request.Collect(b.env, ctx, rc, resp.Groups, func(i int, out *describedStreams) int64 {
		d, err := b.describeStreamsGroup(ctx, rc, ids[i])
		if err == nil && d.Topology != nil {
			err = b.authorizer.mayDescribeAll(rc, describedTopics(d.Topology))
		}
		if err != nil {
			d = &describedStreams{}
			d.ErrorCode, d.ErrorMessage = b.describeRefusal(rc, err)
			if d.ErrorCode == kerr.TopicAuthorizationFailed.Code {
				d.ErrorMessage = kmsg.StringPtr("The group has topics that the client may not describe.")
			}
		}
		d.Group, d.AuthorizedOperations = ids[i], math.MinInt32
		if req.IncludeAuthorizedOperations && d.ErrorCode == 0 {
			d.AuthorizedOperations = b.guard.OperationBits(rc.Subject, groupOperations, auth.Group, ids[i])
		}
		if req.IncludeTopologyDescription && d.ErrorCode == 0 {
			d.TopologyDescriptionStatus = notStored
		}
		*out = *d
		return int64(builtBytes(&kmsg.StreamsGroupDescribeResponse{Groups: []describedStreams{*d}}))
	})
}

func (b *Broker) describeStreamsGroup(ctx context.Context, rc *request.Context, id string) (*describedStreams, error) {
	may := b.guard.Permit(rc.Subject, auth.Describe, auth.Group, id)
	if !may.Given() {
		return nil, kerr.GroupAuthorizationFailed
	}
	ask := &kmsg.StreamsGroupDescribeRequest{Version: rc.Version, Groups: []string{id}}
	answer, forwarded, err := routeOneGroup(b.router, ctx, rc, may, id, ask, func(r kmsg.Response) []describedStreams {
		return r.(*kmsg.StreamsGroupDescribeResponse).Groups
	})
	if forwarded || err != nil {
		return answer, err
	}
	d, err := request.Wait(b.env, ctx, b.env.RequestTimeout, func(done func(streams.Description, error)) {
		b.coordinators.groups.DescribeStreams(id, done)
	})
	var lines []string
	for _, s := range d.Statuses {
		lines = append(lines, s.StatusDetail)
	}
	if lines != nil {
		d.ErrorMessage = request.Message(strings.Join(lines, "\n"))
	}
	return &d.StreamsGroupDescribeResponseGroup, err
}

func describedTopics(t *kmsg.StreamsGroupDescribeResponseGroupTopology) (names []string) {
	for _, s := range t.Subtopologies {
		names = append(append(names, s.SourceTopics...), s.RepartitionSinkTopics...)
		for _, internal := range slices.Concat(s.StateChangelogTopics, s.RepartitionSourceTopics) {
			names = append(names, internal.Topic)
		}
	}
	return names
}
