package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// probedPartitions is how many partitions are written to during a backup. That is enough for every
// node to lead some.
const probedPartitions = 6

// backupDelay measures single writes while -partitions plain partitions with a record each are
// backed up: first with all nodes, and then with a dead one.
func (t *tiers) backupDelay(ctx context.Context) error {
	t.topicConfigs = nil
	topics, err := t.manyTopics(ctx)
	if err != nil {
		return err
	}
	t.created = nil // The cluster ends with the workload.
	if err := t.probeBackup(ctx, "all-nodes", topics); err != nil || t.replication < 3 {
		return err
	}
	t.cluster.Nodes[len(t.cluster.Nodes)-1].Kill()
	return t.probeBackup(ctx, "one-node-dead", topics)
}

// probeBackup writes a record to each partition, makes a backup, and reports how long writes took meanwhile.
func (t *tiers) probeBackup(ctx context.Context, name string, topics []string) error {
	if _, err := t.firstRecords(ctx, topics); err != nil {
		return err
	}
	cl, err := t.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	defer cl.Close()
	write := func() error {
		var records []*kgo.Record
		for i := range min(probedPartitions, t.partitions) {
			records = append(records, &kgo.Record{Topic: topics[0], Partition: int32(i)})
		}
		return cl.ProduceSync(ctx, records...).FirstErr()
	}
	if err := write(); err != nil { // The client connects.
		return err
	}
	time.Sleep(10 * time.Second) // The nodes flush the new records.

	probing, stop := context.WithCancel(ctx)
	var probe sync.WaitGroup
	var writeErr error
	delays := &distribution{}
	probe.Go(func() {
		for ; probing.Err() == nil && writeErr == nil; time.Sleep(10 * time.Millisecond) {
			sent := time.Now()
			writeErr = write()
			delays.add(time.Since(sent))
		}
	})
	began := time.Now()
	err = t.backUp(ctx, name)
	stop()
	probe.Wait()
	t.printf("writes during the backup %s: %v", name, delays)
	return t.took(began, errors.Join(err, writeErr), fmt.Sprintf("backup %s of %d partitions: done", name, t.partitions))
}

// backUp makes a backup, and waits until it is complete.
func (t *tiers) backUp(ctx context.Context, name string) error {
	if err := t.about.Execute(ctx, adminapi.BucketCommand{Create: name}); err != nil {
		return err
	}
	return t.awaitBucket(ctx, "the backup", func(st *client.Bucket) bool {
		last, _ := objformat.LastDone(st.Backups)
		return last.Name == name
	})
}
