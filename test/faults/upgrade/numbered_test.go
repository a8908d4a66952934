package upgrade

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// numberedPartitions and numberedPerStep size a numbered topic, which gets the same number of records in
// each step and partition. Their values name their places.
const numberedPartitions, numberedPerStep = 3, 20

func numberedValue(part int32, offset int64) string {
	return fmt.Sprintf("record %d of partition %d", offset, part)
}

// numberedEnd returns the end offset of each partition after a step.
func numberedEnd(step int) int64 { return int64(step * numberedPerStep) }

// newClient returns a client, which the caller closes.
func (c *cluster) newClient(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.Brokers()...), kgo.MetadataMinAge(50*time.Millisecond))...)
	if err != nil {
		c.t.Fatal(err)
	}
	return cl
}

// write writes the records from one offset up to another to each partition of a topic.
func (c *cluster) write(topic string, partitions int32, from, to int64, value func(part int32, offset int64) string) {
	c.t.Helper()
	var records []*kgo.Record
	for part := range partitions {
		for offset := from; offset < to; offset++ {
			records = append(records, &kgo.Record{Partition: part, Value: []byte(value(part, offset)), Timestamp: c.clock.Now()})
		}
	}
	c.writeRecords(topic, records)
}

// writeRecords writes records to the partitions that they name.
func (c *cluster) writeRecords(topic string, records []*kgo.Record) {
	c.t.Helper()
	cl := c.newClient(kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer cl.Close()
	c.within("writing to "+topic, func(ctx context.Context) error { return cl.ProduceSync(ctx, records...).FirstErr() })
}

// writeNumbered writes the records of a step.
func (c *cluster) writeNumbered(topic string, step int) {
	c.t.Helper()
	c.write(topic, numberedPartitions, numberedEnd(step-1), numberedEnd(step), numberedValue)
}

// checkNumbered waits until a topic ends where a step has left it, and reads all of its records.
func (c *cluster) checkNumbered(topic string, step int) {
	c.t.Helper()
	var starts, ends map[int32]int64
	c.eventually(fmt.Sprintf("%s: %s has the records of step %d", c.versions(), topic, step), func(ctx context.Context) (err error) {
		if starts, ends, err = c.offsets(ctx, topic); err != nil {
			return err
		}
		for part := range int32(numberedPartitions) {
			if starts[part] != 0 || ends[part] != numberedEnd(step) {
				return fmt.Errorf("partition %d has offsets %d to %d, want 0 to %d", part, starts[part], ends[part], numberedEnd(step))
			}
		}
		return nil
	})
	got, err := c.read(topic, starts, ends)
	if err != nil {
		c.t.Fatalf("%s: %v", c.versions(), err)
	}
	for part := range int32(numberedPartitions) {
		for offset := range numberedEnd(step) {
			if r := got[part][offset]; r == nil || string(r.Value) != numberedValue(part, offset) {
				c.t.Fatalf("%s: %s lacks %s, and has %+v", c.versions(), topic, numberedValue(part, offset), r)
			}
		}
	}
}
