package broker

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// ElectLeaders (key 43), 0–2. KIP-183, KIP-460.
//
// v1  preferred (0) and unclean (1) elections, an error for the whole request
// v2  flexible
//
// A preferred election moves the leadership to the first of a partition's replicas. This node asks the
// current leader to transfer leadership, and the answer comes when the new leader serves. An unclean
// election discards replicas permanently, which Kafka's tools do not expect. So it is refused unless the
// request has adminapi.UncleanTag.

func init() {
	serve(api{
		key: 43, min: 0, max: 2, handle: handleElectLeaders,
		access:    []need{{auth.Alter, auth.Cluster}},
		audit:     audit.Exempt("a preferred election loses nothing, and only adminapi.UncleanTag runs an unclean one"),
		forwarded: true,
	})
}

// Elections is the part of Config that ElectLeaders uses.
type Elections struct {
	// TransferLeadership starts a leadership transfer of a Raft group that this node leads. nil disables
	// ElectLeaders.
	TransferLeadership func(raftGroup uint64, node int32)
	// ElectUnclean plans or runs unclean leader elections (recovery.Service.Elect). If it is nil, adminapi.UncleanTag
	// is ignored.
	ElectUnclean func(ctx context.Context, named map[string][]int32, order adminapi.UncleanOrder) ([]adminapi.UncleanElection, error)
}

const electPreferred, electUnclean = 0, 1

// refuseElection answers a client that may not elect leaders. Version 0 has errors of partitions
// only.
func (b *Broker) refuseElection(rc *request.Context, req *kmsg.ElectLeadersRequest, resp *kmsg.ElectLeadersResponse, err error) kmsg.Response {
	code, message := b.env.Refusal(rc, err)
	resp.ErrorCode, resp.Topics = code, []kmsg.ElectLeadersResponseTopic{}
	for _, t := range req.Topics {
		out := kmsg.ElectLeadersResponseTopic{Topic: t.Topic}
		for _, index := range t.Partitions {
			out.Partitions = append(out.Partitions, kmsg.ElectLeadersResponseTopicPartition{Partition: index, ErrorCode: code, ErrorMessage: message})
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

func handleElectLeaders(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.ElectLeadersRequest)
	resp := req.ResponseKind().(*kmsg.ElectLeadersResponse)
	may, err := b.authorizer.permitCluster(rc, auth.Alter)
	if err != nil {
		return b.refuseElection(rc, req, resp, err), nil
	}
	ctx, cancel := b.adminContext(ctx, req.TimeoutMillis)
	defer cancel()
	topics, all := req.Topics, req.Topics == nil
	if all {
		if !b.elector.clusterWide.Acquire(ctx, 1, request.MemoryTimeout, nil) {
			b.env.CountStarved(rc.Key)
			return nil, fmt.Errorf("%s: %w", request.Name(rc.Key, rc.Version, rc.ClientID), request.ErrBusy)
		}
		defer b.elector.clusterWide.Release(1)
	}
	if order, ok := uncleanRequest(req); ok && b.elector.actions.ElectUnclean != nil {
		return b.elector.recoverPartitions(ctx, b.changesOf(rc), req, order)
	}
	img := b.env.Cluster.Image()
	if all {
		topics = b.elector.everyPartition(img)
	}
	unknown := req.ElectionType != electPreferred && req.ElectionType != electUnclean
	if unknown {
		resp.ErrorCode = kerr.InvalidRequest.Code
		topics = req.Topics // the partitions that are named have the error too
	}
	results := make([][]error, len(topics))
	var work []func()
	for i := range topics {
		results[i] = make([]error, len(topics[i].Partitions))
		for j, index := range topics[i].Partitions {
			if unknown {
				results[i][j] = request.Coded(kerr.InvalidRequest, fmt.Sprintf("Unknown election type %d.", req.ElectionType))
				continue
			}
			work = append(work, func() { results[i][j] = b.elector.elect(ctx, rc, may, img, topics[i].Topic, index, req.ElectionType) })
		}
	}
	request.InParallel(b.env.Clock, work, request.ParallelLookups)
	resp.Topics = []kmsg.ElectLeadersResponseTopic{}
	for i, t := range topics {
		out := kmsg.NewElectLeadersResponseTopic()
		out.Topic = t.Topic
		for j, index := range t.Partitions {
			err := results[i][j]
			if all && request.ErrorOf(err) == kerr.ElectionNotNeeded {
				continue // in a request for all partitions, as in Kafka
			}
			p := kmsg.NewElectLeadersResponseTopicPartition()
			p.Partition = index
			p.ErrorCode, p.ErrorMessage = b.env.Refusal(rc, err)
			out.Partitions = append(out.Partitions, p)
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp, nil
}
