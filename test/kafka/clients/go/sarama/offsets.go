//go:build !old

package main

import (
	"context"
	"errors"

	"github.com/IBM/sarama"
)

const (
	clientName = "sarama"
	idempotent = true
)

func (d *driver) partitions(topic string, at int64) (map[string]map[int32]int64, error) {
	if err := d.client.RefreshMetadata(topic); err != nil {
		return nil, err
	}
	all, err := d.client.Partitions(topic)
	out := map[int32]int64{}
	for _, p := range all {
		out[p] = at
	}
	return map[string]map[int32]int64{topic: out}, err
}

func (d *driver) Offsets(_ context.Context, topic string, at int64) (map[int32]int64, error) {
	ask, err := d.partitions(topic, at)
	if err != nil {
		return nil, err
	}
	r, err := d.adm.ListOffsets(ask, &sarama.ListOffsetsOptions{})
	if err != nil {
		return nil, err
	}
	out := map[int32]int64{}
	for p, o := range r[topic] {
		if o.Err != nil && !errors.Is(o.Err, sarama.ErrNoError) {
			return nil, o.Err
		}
		out[p] = o.Offset
	}
	return out, nil
}
