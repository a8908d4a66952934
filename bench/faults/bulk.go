//go:build linux

package main

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// bulkTopic has the records that are copied beside a probe's.
	bulkTopic       = "bulk"
	bulkRecordBytes = 100_000
	megabyte        = 1_000_000
)

// fill writes the given number of bytes to the bulk topic at full speed.
func fill(ctx context.Context, broker string, size int) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.MaxBufferedBytes(32*megabyte),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	defer client.Close()
	value := noise(bulkRecordBytes)
	records := make([]*kgo.Record, size/bulkRecordBytes)
	for i := range records {
		records[i] = &kgo.Record{Topic: bulkTopic, Value: value}
	}
	return client.ProduceSync(ctx, records...).FirstErr()
}

// awaitCopy waits until a node has the given number of bytes of the bulk topic. It returns the rate after the
// first tenth, which leaves out the time to connect.
func (c *cluster) awaitCopy(ctx context.Context, node, size int) (string, error) {
	first, err := c.awaitBytes(ctx, node, size/10)
	if err != nil {
		return "", err
	}
	began := time.Now()
	last, err := c.awaitBytes(ctx, node, size)
	return rate(last-first, time.Since(began)), err
}

func (c *cluster) awaitBytes(ctx context.Context, node, want int) (has int, err error) {
	err = poller.Retry(ctx, func() error {
		dirs, err := c.admin.DescribeBrokerLogDirs(ctx, int32(node), nil)
		if err != nil {
			return err
		}
		has = 0
		dirs.EachPartition(func(p kadm.DescribedLogDirPartition) {
			if p.Topic == bulkTopic {
				has += int(p.Size)
			}
		})
		if has < want {
			return fmt.Errorf("node %d has %d of %d bytes", node, has, want)
		}
		return nil
	})
	return has, err
}

func rate(size int, took time.Duration) string {
	return fmt.Sprintf("%.0f MB/s", float64(size)/megabyte/took.Seconds())
}
