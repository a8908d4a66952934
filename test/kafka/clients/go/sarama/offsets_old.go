//go:build old

package main

import "context"

const (
	clientName = "sarama-1.43"
	// Most programs of that time use the producer as it comes, which is not idempotent.
	idempotent = false
)

// Offsets asks partition by partition: this version's ClusterAdmin has no ListOffsets.
func (d *driver) Offsets(_ context.Context, topic string, at int64) (map[int32]int64, error) {
	if err := d.client.RefreshMetadata(topic); err != nil {
		return nil, err
	}
	all, err := d.client.Partitions(topic)
	out := map[int32]int64{}
	for _, p := range all {
		if out[p], err = d.client.GetOffset(topic, p, at); err != nil {
			if b, e := d.client.Leader(topic, p); e == nil {
				_ = b.Close() // This version goes on using a broken connection otherwise.
			}
			return nil, err
		}
	}
	return out, err
}
