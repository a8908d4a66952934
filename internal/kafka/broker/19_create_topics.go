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
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// CreateTopics (key 19), 2–7. KIP-4.
//
// v2  throttle time; counts of -1 mean the cluster's defaults, as in Kafka 4
// v4  counts of -1 (KIP-464)
// v5  flexible; the answer has the counts and the configs of the topic (KIP-525)
// v7  topic ids (KIP-516)
//
// Every node accepts the request, and forwards it to the leader of the metadata group. The answer comes when every
// partition has a leader and every live node knows the topics, so that the client finds them on any node. If that takes
// most of the client's timeout, the answer comes without waiting longer; the topics exist in that case too.

func init() {
	serve(api{
		key: 19, min: 2, max: 7, handle: handleCreateTopics,
		access: []need{{auth.Create, auth.Topic}},
		audit:  audit.Logs(audit.TopicsCreated),
	})
}

func handleCreateTopics(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.CreateTopicsRequest)
	resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
	ctx, cancel := b.adminContext(ctx, req.TimeoutMillis)
	defer cancel()

	img := b.env.Cluster.Image()
	layers := b.nodeConfigs.configLayers(img)
	exceeded := mayMutate(rc, 6)
	seen := make(map[string]int, len(req.Topics))
	for i := range req.Topics {
		seen[req.Topics[i].Topic]++
	}
	var ask []controller.NewTopic
	var at []int // the index in resp.Topics of each topic in ask
	for i := range req.Topics {
		t := &req.Topics[i]
		n := seen[t.Topic]
		if n == 0 {
			continue // a duplicate name, which already has its entry in the response
		}
		seen[t.Topic] = 0
		out := kmsg.NewCreateTopicsResponseTopic()
		out.Topic = t.Topic
		nt, err := newTopic(t)
		switch {
		case n > 1:
			err = request.Coded(kerr.InvalidRequest, "Duplicate topic name.")
		case t.Topic != metadata.MetadataTopic && !b.authorizer.mayCreate(rc, t.Topic):
			err = errTopicAccess
		case err == nil:
			err = exceeded
		}
		if err != nil {
			b.failCreate(rc, &out, err)
		} else {
			ask, at = append(ask, nt), append(at, len(resp.Topics))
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

	results := b.env.Controller.CreateTopics(ctx, ask, req.ValidateOnly)
	var index uint64
	var created []string
	warned := caveats{}
	for i, slot := range at {
		out := &resp.Topics[slot]
		res, err := request.ResultAt(results, i)
		log.failure(err, "topics", out.Topic)
		if err != nil {
			b.failCreate(rc, out, err)
			continue
		}
		if caveat := config.ReplicationCaveat(out.Topic, int(res.ReplicationFactor)); caveat != "" && !req.ValidateOnly {
			b.env.WarnRateLimited("a topic was created with a replication factor of 2", "name", out.Topic, "why", caveat)
		}
		describeCreated(out, res, layers.DescribeTopic(img.Policies.WithDefaults(out.Topic, ask[i].Configs), nil))
		if !b.guard.Sees(rc.Subject, auth.DescribeConfigs, auth.Topic, out.Topic) {
			out.NumPartitions, out.ReplicationFactor, out.Configs = -1, -1, []kmsg.CreateTopicsResponseTopicConfig{}
			out.ConfigErrorCode = kerr.TopicAuthorizationFailed.Code
		}
		if !req.ValidateOnly {
			rc.Quota.Spend(quota.MutationRate, float64(res.Partitions))
			warned.of(b.env.Logger, out.Topic, nil, ask[i].Configs)
		}
		index = max(index, res.Index)
		created = append(created, out.Topic)
	}
	if !req.ValidateOnly {
		b.changedTopics(rc, audit.TopicsCreated, created)
	}
	if !req.ValidateOnly && req.TimeoutMillis > 0 {
		b.propagation.awaitTopics(ctx, index, created)
	}
	return resp, nil
}

// describeCreated fills in the answer for a topic that was created.
func describeCreated(out *kmsg.CreateTopicsResponseTopic, res controller.TopicResult, entries []config.Entry) {
	out.TopicID = res.ID
	out.NumPartitions, out.ReplicationFactor = res.Partitions, res.ReplicationFactor
	out.Configs = make([]kmsg.CreateTopicsResponseTopicConfig, 0, len(entries))
	if checkValueSizes(out.Topic, entries, false) != nil {
		out.ConfigErrorCode = kerr.InvalidConfig.Code
		return
	}

	for _, e := range entries {
		c := kmsg.NewCreateTopicsResponseTopicConfig()
		c.Name, c.Value, c.Source = e.Def.Name, entryValue(e), int8(e.Source)
		out.Configs = append(out.Configs, c)
	}
}

// failCreate fills in the answer for a topic that was not created.
func (b *Broker) failCreate(rc *request.Context, out *kmsg.CreateTopicsResponseTopic, err error) {
	out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, err)
	out.NumPartitions, out.ReplicationFactor, out.Configs = -1, -1, []kmsg.CreateTopicsResponseTopicConfig{}
}

// newTopic checks the form of the request for a topic. The controller checks everything else: the
// name, the configs, and whether the cluster can take the partitions.
func newTopic(t *kmsg.CreateTopicsRequestTopic) (controller.NewTopic, error) {
	nt := controller.NewTopic{Name: t.Topic, Partitions: t.NumPartitions, ReplicationFactor: t.ReplicationFactor}
	if t.Topic == metadata.MetadataTopic {
		return nt, request.Coded(kerr.InvalidRequest, fmt.Sprintf("Creation of internal topic %s is prohibited.", t.Topic))
	}
	if len(t.ReplicaAssignment) > 0 {
		if t.NumPartitions != -1 || t.ReplicationFactor != -1 {
			return nt, request.Coded(kerr.InvalidRequest, "A manual partition assignment was given, so the number of partitions and the replication factor must be -1.")
		}
		var err error
		if nt.Assignments, err = createAssignments(t.ReplicaAssignment); err != nil {
			return nt, err
		}
	} else {
		if t.NumPartitions == 0 || t.NumPartitions < -1 {
			return nt, request.Coded(kerr.InvalidPartitions, "Number of partitions was set to an invalid non-positive value.")
		}
		if t.ReplicationFactor == 0 || t.ReplicationFactor < -1 {
			return nt, request.Coded(kerr.InvalidReplicationFactor, "Replication factor must be larger than 0, or -1 to use the default value.")
		}
	}
	nt.Configs = make(map[string]string, len(t.Configs))
	metadata.KeepCompacted(t.Topic, nt.Configs)
	for _, c := range t.Configs {
		if c.Value == nil {
			return nt, request.Coded(kerr.InvalidConfig, "Null value not supported for topic configs: "+c.Name)
		}
		nt.Configs[c.Name] = *c.Value
	}
	return nt, nil
}

// createAssignments sorts a manual assignment by partition. Partitions are numbered from 0 without
// gaps, and may come in any order.
func createAssignments(in []kmsg.CreateTopicsRequestTopicReplicaAssignment) ([][]int32, error) {
	out := make([][]int32, len(in))
	for _, a := range in {
		if a.Partition < 0 || int(a.Partition) >= len(in) {
			return nil, request.Coded(kerr.InvalidReplicaAssignment, "Partitions should be a consecutive 0-based integer sequence.")
		}
		if out[a.Partition] != nil {
			return nil, request.Coded(kerr.InvalidReplicaAssignment, fmt.Sprintf("Found multiple assignments for partition %d.", a.Partition))
		}
		if len(a.Replicas) == 0 {
			return nil, request.Coded(kerr.InvalidReplicaAssignment,
				fmt.Sprintf("The manual partition assignment includes an empty replica list for partition %d.", a.Partition))
		}
		out[a.Partition] = a.Replicas
	}
	return out, nil
}
