package broker

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// CreatePartitions (key 37), 0–3. KIP-195.
//
// v1  as v0 (brokers throttle after answering)
// v2  flexible
// v3  as v2 (throttling quotas may answer, KIP-599)
//
// As in CreateTopics, the answer comes when the new partitions have leaders and every live node
// knows them.

func init() {
	serve(api{
		key: 37, min: 0, max: 3, handle: handleCreatePartitions,
		access: []need{{auth.Alter, auth.Topic}},
		audit:  audit.Logs(audit.TopicsGrown),
	})
}

func handleCreatePartitions(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.CreatePartitionsRequest)
	resp := req.ResponseKind().(*kmsg.CreatePartitionsResponse)
	ctx, cancel := b.adminContext(ctx, req.TimeoutMillis)
	defer cancel()

	exceeded, before := mayMutate(rc, 3), b.env.Cluster.Image()
	seen := make(map[string]int, len(req.Topics))
	for i := range req.Topics {
		seen[req.Topics[i].Topic]++
	}
	var ask []controller.NewPartitions
	var at []int // the index in resp.Topics of each topic in ask
	for i := range req.Topics {
		t := &req.Topics[i]
		n := seen[t.Topic]
		if n == 0 {
			continue
		}
		seen[t.Topic] = 0
		out := kmsg.NewCreatePartitionsResponseTopic()
		out.Topic = t.Topic
		np, err := b.newPartitions(t)
		switch {
		case n > 1:
			err = request.Coded(kerr.InvalidRequest, "Duplicate topic name.")
		case !b.guard.May(rc.Subject, auth.Alter, auth.Topic, t.Topic):
			err = kerr.TopicAuthorizationFailed
		case err == nil:
			err = exceeded
		}
		if err != nil {
			out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, err)
		} else {
			ask, at = append(ask, np), append(at, len(resp.Topics))
		}
		resp.Topics = append(resp.Topics, out)
	}
	if len(ask) == 0 {
		return resp, nil
	}

	log := b.changesOf(rc)
	log.dryRun = req.ValidateOnly
	defer log.end()
	if !req.ValidateOnly {
		log.announceList("topics", namesOf(at, func(slot int) string { return resp.Topics[slot].Topic }))
	}

	results := b.env.Controller.CreatePartitions(ctx, ask, req.ValidateOnly)
	var index uint64
	var grown []string
	for i, slot := range at {
		out := &resp.Topics[slot]
		res, err := request.ResultAt(results, i)
		log.failure(err, "topics", out.Topic)
		if err != nil {
			out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, err)
			continue
		}
		if known := before.Topics.At(out.Topic); known != nil && !req.ValidateOnly {
			rc.Quota.Spend(quota.MutationRate, float64(ask[i].Count)-float64(len(known.Partitions)))
		}
		index = max(index, res.Index)
		grown = append(grown, out.Topic)
	}
	if !req.ValidateOnly {
		b.changedTopics(rc, audit.TopicsGrown, grown)
	}
	if !req.ValidateOnly && req.TimeoutMillis > 0 {
		b.propagation.awaitTopics(ctx, index, grown)
	}
	return resp, nil
}

// newPartitions checks the request for a topic as far as that is possible on this node. The
// controller checks the rest.
func (b *Broker) newPartitions(t *kmsg.CreatePartitionsRequestTopic) (controller.NewPartitions, error) {
	np := controller.NewPartitions{Name: t.Topic, Count: t.Count}
	for i, a := range t.Assignment {
		if len(a.Replicas) == 0 {
			return np, request.Coded(kerr.InvalidReplicaAssignment,
				fmt.Sprintf("The manual partition assignment includes an empty replica list for new partition %d.", i))
		}
		np.Assignments = append(np.Assignments, a.Replicas)
	}
	// With a null assignment the cluster places the partitions. An empty assignment is an error, because the new
	// partitions would have no replicas. The controller can't tell the two apart, so this is checked here, if the topic
	// is known and would grow.
	if known := b.env.Cluster.Image().Topics.At(t.Topic); known != nil && t.Assignment != nil {
		if added := int(t.Count) - len(known.Partitions); added > 0 && added != len(t.Assignment) {
			return np, request.Coded(kerr.InvalidReplicaAssignment,
				fmt.Sprintf("Attempted to add %d additional partition(s), but only %d assignment(s) were specified.",
					added, len(t.Assignment)))
		}
	}
	return np, nil
}
