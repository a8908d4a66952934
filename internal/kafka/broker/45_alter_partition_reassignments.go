package broker

import (
	"context"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// AlterPartitionReassignments (key 45), 0–1. KIP-455.
//
// v0  flexible; null replicas cancel a reassignment
// v1  the client can forbid changes of the number of replicas (KIP-860)
//
// The answer comes when the reassignments are decided and every live node knows them. They then go
// on without the client, also after restarts. ListPartitionReassignments lists those that have not
// ended.

func init() {
	serve(api{
		key: 45, min: 0, max: 1, handle: handleAlterPartitionReassignments,
		access: []need{{auth.Alter, auth.Cluster}},
		audit:  audit.Logs(audit.ReplicasReassigned),
	})
}

func handleAlterPartitionReassignments(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.AlterPartitionAssignmentsRequest)
	resp := req.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
	if err := b.authorizer.mayCluster(rc, auth.Alter); err != nil {
		resp.ErrorCode, resp.ErrorMessage = b.env.Refusal(rc, err)
		for _, t := range req.Topics {
			out := kmsg.AlterPartitionAssignmentsResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				out.Partitions = append(out.Partitions, kmsg.AlterPartitionAssignmentsResponseTopicPartition{
					Partition: p.Partition, ErrorCode: resp.ErrorCode, ErrorMessage: resp.ErrorMessage,
				})
			}
			resp.Topics = append(resp.Topics, out)
		}
		return resp, nil
	}
	ctx, cancel := b.adminContext(ctx, req.TimeoutMillis)
	defer cancel()
	resp.AllowReplicationFactorChange = rc.Version < 1 || req.AllowReplicationFactorChange
	var ask []controller.Reassignment
	var at [][2]int // the indexes in resp.Topics of each partition in ask
	resp.Topics = make([]kmsg.AlterPartitionAssignmentsResponseTopic, len(req.Topics))
	for i, t := range req.Topics {
		out := &resp.Topics[i]
		out.Topic = t.Topic
		out.Partitions = make([]kmsg.AlterPartitionAssignmentsResponseTopicPartition, len(t.Partitions))
		for j, p := range t.Partitions {
			out.Partitions[j].Partition = p.Partition
			if err := checkReassignment(t.Topic, p.Replicas); err != nil {
				out.Partitions[j].ErrorCode, out.Partitions[j].ErrorMessage = b.env.Refusal(rc, err)
				continue
			}
			ask = append(ask, controller.Reassignment{Topic: t.Topic, Partition: p.Partition, Nodes: p.Replicas, Cancel: p.Replicas == nil})
			at = append(at, [2]int{i, j})
		}
	}
	if len(req.Topics) == 0 {
		resp.ErrorMessage = kmsg.StringPtr("") // empty instead of null, as in Kafka
	}
	if len(ask) == 0 {
		return resp, nil
	}

	log := b.changesOf(rc)
	defer log.end()
	log.announceList("topics", unique(namesOf(ask, func(r controller.Reassignment) string { return r.Topic })))

	before := b.env.Cluster.Image()
	results := b.env.Controller.Reassign(ctx, ask, !resp.AllowReplicationFactorChange)
	var index uint64
	for i, slot := range at {
		err := request.ErrShortResult
		if i < len(results) {
			err, index = results[i].Err, max(index, results[i].Index)
		}
		log.result(err, audit.ReplicasReassigned, reassignmentFields(before, ask[i])...)
		out := &resp.Topics[slot[0]].Partitions[slot[1]]
		out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, err)
	}
	b.propagation.awaitImages(ctx, index)
	return resp, nil
}

// reassignmentFields describes a reassignment for the audit log. img is from before it.
func reassignmentFields(img *metadata.Image, r controller.Reassignment) []any {
	fields := []any{"topic", r.Topic, "partitions", strconv.Itoa(int(r.Partition))}
	if t := img.Topics.At(r.Topic); t != nil {
		if p, unknown := request.FindPartition(t, r.Partition); unknown == nil {
			fields = append(fields, "old", fmt.Sprint(p.Nodes()))
		}
	}

	if r.Cancel {
		return append(fields, "canceled", true)
	}
	return append(fields, "new", fmt.Sprint(r.Nodes))
}

// checkReassignment checks a partition's reassignment as far as that is possible without the cluster's metadata.
func checkReassignment(topic string, replicas []int32) error {
	if len(topic) > controller.MaxTopicName { // The request to the controller would repeat that name for each partition.
		return request.Coded(kerr.UnknownTopicOrPartition, "The topic name is too long.")
	}
	if replicas == nil {
		return nil
	}
	if len(replicas) == 0 {
		return request.Coded(kerr.InvalidReplicaAssignment, "The manual partition assignment includes an empty replica list.")
	}
	for _, id := range replicas {
		if id < 0 {
			return request.Coded(kerr.InvalidReplicaAssignment, fmt.Sprintf("The manual partition assignment includes an invalid broker id %d.", id))
		}
	}
	return nil
}
