package upgrade

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

// chainTopic is a topic whose partitions are written in turn, each record only after the one before
// it was acknowledged. So a consistent backup has a prefix of the chain, while a backup that saves
// each partition at its own time has gaps.
const chainTopic, chainPartitions = "chain", 3

// chainPosition returns the partition and the offset of the chain's i-th record.
func chainPosition(i int64) (part int32, offset int64) {
	return int32(i % chainPartitions), i / chainPartitions
}

// duringBackup extends the chain for as long as create runs, which makes the named backup. Without
// an application it only calls create.
func (a *application) duringBackup(c *cluster, backup string, create func()) {
	c.t.Helper()
	if a == nil {
		create()
		return
	}
	cl := c.newClient(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
	defer cl.Close()
	_, length := c.chainEnds(chainTopic)
	extend := func(ctx context.Context) error {
		part, offset := chainPosition(length)
		length++
		record := &kgo.Record{Topic: chainTopic, Partition: part, Value: []byte(numberedValue(part, offset)), Timestamp: c.clock.Now()}
		return cl.ProduceSync(ctx, record).FirstErr()
	}
	for range chainPartitions {
		c.within("extending the chain", extend)
	}
	a.Chains[backup] = length

	ctx, cancel := context.WithTimeout(c.t.Context(), 2*bound)
	defer cancel()
	var writer sync.WaitGroup
	defer writer.Wait()
	creating, created := context.WithCancel(ctx)
	defer created()
	writer.Go(func() {
		for creating.Err() == nil {
			if err := extend(ctx); err != nil {
				c.t.Errorf("extending the chain during backup %s: %v", backup, err)
				return
			}
		}
	})
	create()
}

// checkBackup restores the chain from a backup, and checks it.
func (a *application) checkBackup(c *cluster, backup string) {
	if a == nil {
		return
	}
	c.t.Helper()
	restored := fmt.Sprintf("%s-of-%s", chainTopic, backup)
	c.chronik("", "topic", "restore", chainTopic, "--from", backup, "--as", restored, "--wait")
	c.checkChain(restored, a.Chains[backup])
	c.chronik("", "topic", "delete", "--execute", restored)
}

// chainEnds returns the end offsets of the chain or a copy of it, and their sum.
func (c *cluster) chainEnds(topic string) (ends map[int32]int64, length int64) {
	c.t.Helper()
	c.eventually("the offsets of "+topic, func(ctx context.Context) (err error) {
		_, ends, err = c.offsets(ctx, topic)
		if err == nil && len(ends) != chainPartitions {
			return errors.New("partitions are missing")
		}
		return err
	})
	for _, end := range ends {
		length += end
	}
	return ends, length
}

// checkChain checks that a restored topic is a prefix of the chain, with a minimum length.
func (c *cluster) checkChain(topic string, minLength int64) {
	c.t.Helper()
	ends, length := c.chainEnds(topic)
	if length < minLength {
		c.t.Fatalf("%s: %s has %d records, and %d were acknowledged before the backup", c.versions(), topic, length, minLength)
	}
	got, err := c.read(topic, nil, ends)
	if err != nil {
		c.t.Fatal(err)
	}
	for i := range length {
		part, offset := chainPosition(i)
		if r := got[part][offset]; r == nil || string(r.Value) != numberedValue(part, offset) {
			c.t.Fatalf("%s: the backup is not consistent: %s ends at %v, and lacks %s", c.versions(), topic, ends, numberedValue(part, offset))
		}
	}
}
