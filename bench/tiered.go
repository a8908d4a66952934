package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// onBucket returns a workload that first restarts the servers with a bucket. That is a directory
// beside their data, unless CHRONIK_REMOTE_URL names an unused prefix. With tiered, the nodes keep
// no record that is uploaded.
func onBucket(tiered bool, run func(*bench, context.Context) error) func(*bench, context.Context) error {
	return func(b *bench, ctx context.Context) error {
		if b.cluster == nil {
			return errors.New("it needs a cluster of its own")
		}
		dir := filepath.Join(filepath.Dir(b.cluster.Nodes[0].Dir), "bucket")
		b.cluster.Stop()
		for _, n := range b.cluster.Nodes {
			n.Use("", "--remote-url", cmp.Or(os.Getenv("CHRONIK_REMOTE_URL"), "file:"+dir), "--kafka-config", "remote.upload.interval.ms=5000")
		}
		if err := errors.Join(os.MkdirAll(dir, 0o700), b.cluster.Start(ctx), b.use(b.cluster)); err != nil {
			return err
		}
		if before := b.topicConfigs; tiered {
			defer func() { b.topicConfigs = before }()
			b.topicConfigs = map[string]*string{"remote.storage.enable": new("true"), "local.retention.bytes": new("0")}
		}
		return run(b, ctx)
	}
}

// produceDuringBackups is produce while one backup follows the other.
func (b *bench) produceDuringBackups(ctx context.Context) error {
	cl, err := b.connect()
	if err != nil {
		return err
	}
	defer cl.Close()
	every := func(ms string) error {
		got, err := kadm.NewClient(cl).AlterBrokerConfigs(ctx, []kadm.AlterConfig{{Name: "backup.interval.ms", Value: &ms}})
		if err != nil {
			return err
		}
		return got[0].Err
	}
	return errors.Join(every("1000"), b.produce(ctx), every("0"))
}

// consumeTiered reads records that only the bucket has.
func (b *bench) consumeTiered(ctx context.Context) error {
	topic, err := b.topic(ctx, b.partitions)
	if err != nil {
		return err
	}
	n, err := b.fill(ctx, topic, int64(max(b.preload, 1))*1e6)
	for _, node := range b.cluster.Nodes {
		for left := []string{""}; len(left) > 0 && err == nil; err = ctx.Err() {
			time.Sleep(100 * time.Millisecond)
			left, _ = filepath.Glob(filepath.Join(node.Dir, "topics", topic, "*", "*", "*.log"))
		}
	}
	if err != nil {
		return err
	}
	var read atomic.Int64
	cpu, elapsed, _, err := b.usage(func() error { return b.readAll(ctx, topic, n, &read) })
	if err == nil {
		speed := throughput(read.Load(), elapsed)
		b.report(fmt.Sprintf("consume from the bucket (%s): %.0f MB/s", b.params(), speed.value), speed, cpuPerMB(cpu, read.Load()))
	}
	return err
}
