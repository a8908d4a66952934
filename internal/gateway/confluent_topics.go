package gateway

import (
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file implements the topic metadata endpoints of Confluent's REST API v2.

type partitionJSON struct {
	Partition int32         `json:"partition"`
	Leader    int32         `json:"leader"`
	Replicas  []replicaJSON `json:"replicas"`
}

type replicaJSON struct {
	Broker int32 `json:"broker"`
	Leader bool  `json:"leader"`
	InSync bool  `json:"in_sync"`
}

func serveTopics(x *exchange) error {
	resp, err := ask[*kmsg.MetadataResponse](x.ctx, x, &kmsg.MetadataRequest{Version: 12})
	if err != nil {
		return err
	}
	names := []string{}
	for _, t := range resp.Topics {
		if !t.IsInternal {
			names = append(names, *t.Topic)
		}
	}
	x.answer(http.StatusOK, marshal(names))
	return nil
}

func serveTopic(x *exchange) error {
	partitions, err := describePartitions(x)
	if err != nil {
		return err
	}
	name := x.r.PathValue("topic")
	resp, err := ask[*kmsg.DescribeConfigsResponse](x.ctx, x, &kmsg.DescribeConfigsRequest{
		Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name}},
	})
	if err != nil {
		return err
	}
	described := &resp.Resources[0]
	if err := fromKafka(described.ErrorCode, described.ErrorMessage); err != nil {
		return err
	}
	configs := map[string]*string{}
	for _, c := range described.Configs {
		configs[c.Name] = c.Value
	}
	x.answer(http.StatusOK, marshal(map[string]any{"name": name, "configs": configs, "partitions": partitions}))
	return nil
}

func servePartitions(x *exchange) error {
	partitions, err := describePartitions(x)
	if err == nil {
		x.answer(http.StatusOK, marshal(partitions))
	}
	return err
}

func servePartition(x *exchange) error {
	index, err := partitionInPath(x)
	if err != nil {
		return err
	}
	partitions, err := describePartitions(x)
	if err != nil {
		return err
	}
	if int(index) >= len(partitions) { // The topic was created again meanwhile.
		return noTopic(x.r.PathValue("topic"))
	}
	x.answer(http.StatusOK, marshal(partitions[index]))
	return nil
}

func serveOffsets(x *exchange) error {
	index, err := partitionInPath(x)
	if err != nil {
		return err
	}
	starts, ends, err := x.extents(x.r.PathValue("topic"), []int32{index})
	if err == nil {
		x.answer(http.StatusOK, marshal(map[string]int64{"beginning_offset": starts[0].Offset, "end_offset": ends[0].Offset}))
	}
	return err
}

// partitionInPath returns the partition that the path names, if it exists.
func partitionInPath(x *exchange) (int32, error) {
	index, err := parsePartition(x.r.PathValue("partition"))
	if err == nil {
		_, err = x.topicWith(x.r.PathValue("topic"), false, func(t topic) error { return t.has(index) })
	}
	return index, err
}

func describePartitions(x *exchange) ([]partitionJSON, error) {
	t, err := x.describe(x.r.PathValue("topic"), false)
	if err != nil {
		return nil, err
	}
	out := make([]partitionJSON, len(t.Partitions))
	for i, p := range t.Partitions {
		out[i] = partitionJSON{Partition: p.Partition, Leader: p.Leader}
		for _, id := range p.Replicas {
			out[i].Replicas = append(out[i].Replicas, replicaJSON{Broker: id, Leader: id == p.Leader, InSync: slices.Contains(p.ISR, id)})
		}
	}
	return out, nil
}
