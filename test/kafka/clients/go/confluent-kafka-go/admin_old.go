//go:build old

package main

import (
	"context"
	"errors"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"

	"github.com/chronik-go/chronik/test/kafka/clients/go/matrix"
)

const clientName = "librdkafka-1.9"

// callMillis bounds the calls of this version that take no context.
const callMillis = 10_000

const noGroups = matrix.Unsupported("cannot list, describe or delete groups")

// describeTopic asks for all topics: to ask for one creates it.
func (d *driver) describeTopic(_ context.Context, topic string) ([]kafka.PartitionMetadata, error) {
	m, err := d.adm.GetMetadata(nil, true, callMillis)
	if err != nil {
		return nil, err
	}
	t, ok := m.Topics[topic]
	if !ok {
		return nil, kafka.NewError(kafka.ErrUnknownTopicOrPart, topic+" is not there", false)
	}
	return t.Partitions, failure(t.Error)
}

func (d *driver) Nodes(context.Context) (int, error) {
	m, err := d.adm.GetMetadata(nil, false, callMillis)
	if err != nil {
		return 0, err
	}
	return len(m.Brokers), nil
}

// SetTopicConfig replaces everything that is set on the topic: this version knows AlterConfigs
// alone.
func (d *driver) SetTopicConfig(ctx context.Context, topic, name, value string) error {
	r, err := d.adm.AlterConfigs(ctx, []kafka.ConfigResource{{Type: kafka.ResourceTopic, Name: topic, Config: []kafka.ConfigEntry{{Name: name, Value: value}}}})
	for _, one := range r {
		err = errors.Join(err, failure(one.Error))
	}
	return err
}

func (d *driver) Groups(context.Context) ([]string, error) { return nil, noGroups }

func (d *driver) DescribeGroup(context.Context, string) (string, int, error) { return "", 0, noGroups }

func (d *driver) DeleteGroup(context.Context, string) error { return noGroups }

func (d *driver) Committed(ctx context.Context, group, topic string) (map[int32]int64, error) {
	c, err := d.consumer(group, topic, "")
	if err != nil {
		return nil, err
	}
	defer c.Close()
	parts, err := d.partitions(ctx, topic)
	if err != nil {
		return nil, err
	}
	return offsetsOf(c.Consumer.Committed(parts, callMillis))
}

func (d *driver) Offsets(ctx context.Context, topic string, at int64) (map[int32]int64, error) {
	c, err := d.consumer(d.env.Prefix+".offsets", topic, "")
	if err != nil {
		return nil, err
	}
	defer c.Close()
	parts, err := d.partitions(ctx, topic)
	if err != nil {
		return nil, err
	}
	if at >= 0 {
		for i := range parts {
			parts[i].Offset = kafka.Offset(at)
		}
		return offsetsOf(c.OffsetsForTimes(parts, callMillis))
	}
	out := map[int32]int64{}
	for _, p := range parts {
		first, end, err := c.QueryWatermarkOffsets(topic, p.Partition, callMillis)
		if err != nil {
			return nil, err
		}
		if out[p.Partition] = end; at == matrix.Earliest {
			out[p.Partition] = first
		}
	}
	return out, nil
}

func offsetsOf(parts []kafka.TopicPartition, err error) (map[int32]int64, error) {
	out := map[int32]int64{}
	for _, p := range parts {
		out[p.Partition] = int64(p.Offset)
		err = errors.Join(err, p.Error)
	}
	return out, err
}

func (d *driver) DeleteRecords(context.Context, string, int32, int64) error {
	return matrix.Unsupported("no DeleteRecords")
}
