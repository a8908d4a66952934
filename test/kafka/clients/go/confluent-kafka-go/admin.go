//go:build !old

package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"

	"github.com/chronik-go/chronik/test/kafka/clients/go/matrix"
)

const clientName = "confluent-kafka-go"

func (d *driver) describeTopic(ctx context.Context, topic string) ([]kafka.TopicPartitionInfo, error) {
	r, err := d.adm.DescribeTopics(ctx, kafka.NewTopicCollectionOfTopicNames([]string{topic}))
	if err != nil {
		return nil, err
	}
	return r.TopicDescriptions[0].Partitions, failure(r.TopicDescriptions[0].Error)
}

func (d *driver) Nodes(ctx context.Context) (int, error) {
	r, err := d.adm.DescribeCluster(ctx)
	return len(r.Nodes), err
}

func (d *driver) SetTopicConfig(ctx context.Context, topic, name, value string) error {
	r, err := d.adm.IncrementalAlterConfigs(ctx, []kafka.ConfigResource{{Type: kafka.ResourceTopic, Name: topic,
		Config: []kafka.ConfigEntry{{Name: name, Value: value, IncrementalOperation: kafka.AlterConfigOpTypeSet}}}})
	for _, one := range r {
		err = errors.Join(err, failure(one.Error))
	}
	return err
}

func (d *driver) Groups(ctx context.Context) ([]string, error) {
	r, err := d.adm.ListConsumerGroups(ctx)
	var out []string
	for _, g := range r.Valid {
		out = append(out, g.GroupID)
	}
	return out, errors.Join(append(r.Errors, err)...)
}

// fresh makes an admin client for requests to a group's coordinator: librdkafka goes on asking one
// that has moved, for a NOT_COORDINATOR in an answer about a group does not empty its cache.
func (d *driver) fresh() (*kafka.AdminClient, error) {
	cfg := d.config(nil)
	return kafka.NewAdminClient(&cfg)
}

func (d *driver) DescribeGroup(ctx context.Context, group string) (string, int, error) {
	a, err := d.fresh()
	if err != nil {
		return "", 0, err
	}
	defer a.Close()
	r, err := a.DescribeConsumerGroups(ctx, []string{group})
	if err != nil {
		return "", 0, err
	}
	g := r.ConsumerGroupDescriptions[0]
	return g.State.String(), len(g.Members), failure(g.Error)
}

func (d *driver) DeleteGroup(ctx context.Context, group string) error {
	a, err := d.fresh()
	if err != nil {
		return err
	}
	defer a.Close()
	r, err := a.DeleteConsumerGroups(ctx, []string{group})
	for _, g := range r.ConsumerGroupResults {
		err = errors.Join(err, failure(g.Error))
	}
	return err
}

func (d *driver) Committed(ctx context.Context, group, topic string) (map[int32]int64, error) {
	parts, err := d.partitions(ctx, topic)
	if err != nil {
		return nil, err
	}
	a, err := d.fresh()
	if err != nil {
		return nil, err
	}
	defer a.Close()
	r, err := a.ListConsumerGroupOffsets(ctx, []kafka.ConsumerGroupTopicPartitions{{Group: group, Partitions: parts}})
	if err != nil {
		return nil, err
	}
	out := map[int32]int64{}
	for _, p := range r.ConsumerGroupsTopicPartitions[0].Partitions {
		out[p.Partition] = int64(p.Offset)
		err = errors.Join(err, p.Error)
	}
	return out, err
}

func (d *driver) Offsets(ctx context.Context, topic string, at int64) (map[int32]int64, error) {
	parts, err := d.partitions(ctx, topic)
	if err != nil {
		return nil, err
	}
	spec := kafka.NewOffsetSpecForTimestamp(at)
	switch at {
	case matrix.Earliest:
		spec = kafka.EarliestOffsetSpec
	case matrix.Latest:
		spec = kafka.LatestOffsetSpec
	}
	ask := map[kafka.TopicPartition]kafka.OffsetSpec{}
	for _, p := range parts {
		ask[p] = spec
	}
	r, err := d.adm.ListOffsets(ctx, ask)
	out := map[int32]int64{}
	for p, o := range r.ResultInfos {
		out[p.Partition] = int64(o.Offset)
		err = errors.Join(err, failure(o.Error))
		if o.Offset == kafka.OffsetInvalid { // without an error: its leader could not be asked (librdkafka's rd_kafka_ListOffsets_response_merge)
			err = errors.Join(err, fmt.Errorf("partition %d: no answer of its leader", p.Partition))
		}
	}
	return out, err
}

func (d *driver) DeleteRecords(ctx context.Context, topic string, partition int32, before int64) error {
	r, err := d.adm.DeleteRecords(ctx, []kafka.TopicPartition{{Topic: &topic, Partition: partition, Offset: kafka.Offset(before)}})
	for _, one := range r.DeleteRecordsResults {
		err = errors.Join(err, one.TopicPartition.Error)
	}
	return err
}
