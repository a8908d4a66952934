package main

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// tiers runs a workload on servers with a bucket.
type tiers struct {
	*bench
	url   string
	admin *kadm.Client
	about *client.Cluster
}

// onBucket returns a workload that first replaces the cluster by an empty one with a store. Unless
// the workload reads records, the store forgets them. Topics are tiered, and the nodes keep no
// record that is uploaded.
func onBucket(reads bool, run func(*tiers, context.Context) error) func(*bench, context.Context) error {
	return func(b *bench, ctx context.Context) error {
		if b.cluster == nil {
			return errors.New("needs to start the nodes itself")
		}
		server := httptest.NewServer(&store{forgets: !reads, objects: map[string]object{}})
		defer server.Close()
		keys := filepath.Join(filepath.Dir(b.cluster.Nodes[0].Dir), "bucket-keys")
		if err := os.WriteFile(keys, []byte("AWS_ACCESS_KEY_ID=bench\nAWS_SECRET_ACCESS_KEY=bench\n"), 0o600); err != nil {
			return err
		}
		cl, err := b.connect()
		if err != nil {
			return err
		}
		defer cl.Close()
		t := &tiers{
			bench: b, url: "s3://bench?endpoint=" + server.URL + "&credentials=" + url.QueryEscape(keys),
			admin: kadm.NewClient(cl), about: &client.Cluster{Client: cl},
		}
		if _, err := t.startEmpty(ctx); err != nil {
			return err
		}
		defer func(before map[string]*string) { b.topicConfigs = before }(b.topicConfigs)
		b.topicConfigs = map[string]*string{"remote.storage.enable": new("true"), "local.retention.bytes": new("0")}
		if err := addUser(ctx, b.cluster); err != nil {
			return err
		}
		return run(t, ctx)
	}
}

// startEmpty starts all servers again without their data, and returns when it began to start them.
func (t *tiers) startEmpty(ctx context.Context, flags ...string) (time.Time, error) {
	t.cluster.Stop()
	for _, n := range t.cluster.Nodes {
		n.Use("", append([]string{"--remote-url", t.url, "--kafka-config", "remote.upload.interval.ms=5000"}, flags...)...)
		if err := os.RemoveAll(n.Dir); err != nil {
			return time.Time{}, err
		}
	}
	return time.Now(), t.cluster.Start(ctx)
}

// until waits for a condition. Its errors count only after ten minutes.
func until(ctx context.Context, what string, done func() (bool, error)) error {
	return poll.Every(100*time.Millisecond).For(10*time.Minute).Retry(ctx, func() error {
		if ok, err := done(); !ok || err != nil {
			return errors.Join(fmt.Errorf("%s does not end", what), err)
		}
		return nil
	})
}

func (t *tiers) awaitBucket(ctx context.Context, what string, done func(*client.Bucket) bool) error {
	return until(ctx, what, func() (bool, error) {
		st, err := t.about.DescribeBucket(ctx)
		return err == nil && done(st), err
	})
}

// produceWithUploads is produce. It also says how far the uploads have come.
func (t *tiers) produceWithUploads(ctx context.Context) error {
	if err := t.produce(ctx); err != nil {
		return err
	}
	st, err := t.about.DescribeBucket(ctx)
	if err == nil {
		t.printf("at the end: %s", st.Summary())
	}
	return err
}

// produceDuringBackups is produce to a plain topic, while one backup follows the other.
func (t *tiers) produceDuringBackups(ctx context.Context) error {
	t.topicConfigs = nil
	got, err := t.admin.AlterBrokerConfigs(ctx, []kadm.AlterConfig{{Name: "backup.interval.ms", Value: new("1000")}})
	if err != nil {
		return err
	}
	return errors.Join(got[0].Err, t.produceWithUploads(ctx))
}

// offloaded creates a topic with -preload MB that only the bucket has.
func (t *tiers) offloaded(ctx context.Context) (topic string, records int64, err error) {
	if topic, err = t.topic(ctx, t.partitions); err == nil {
		records, err = t.fill(ctx, topic, int64(max(t.preload, 1))*1e6)
	}
	if err != nil {
		return "", 0, err
	}
	return topic, records, until(ctx, "the upload", func() (bool, error) {
		starts, err := t.admin.ListLocalLogStartOffsets(ctx, topic)
		left := records
		starts.Each(func(o kadm.ListedOffset) { left -= o.Offset })
		return left == 0, err
	})
}

// consumeOld reads records that only the bucket has.
func (t *tiers) consumeOld(ctx context.Context) error {
	topic, n, err := t.offloaded(ctx)
	if err != nil {
		return err
	}
	var read atomic.Int64
	cpu, elapsed, _, err := t.usage(func() error { return t.readAll(ctx, topic, n, &read) })
	if bytes := read.Load() * int64(t.size); err == nil {
		speed := throughput(bytes, elapsed)
		t.report(fmt.Sprintf("consume from a store with a latency of %v (%s): %.0f MB/s", storeLatency, t.params(), speed.value), speed, cpuPerMB(cpu, bytes))
	}
	return err
}

// newReplica gives a tiered partition with one replica a second one.
func (t *tiers) newReplica(ctx context.Context) error {
	t.partitions, t.replication = 1, 1
	topic, _, err := t.offloaded(ctx)
	if err != nil {
		return err
	}
	topics, err := t.admin.ListTopics(ctx, topic)
	if err != nil {
		return err
	}
	old := topics[topic].Partitions[0].Leader
	added, began := old%int32(len(t.cluster.Nodes))+1, time.Now()
	got, err := t.admin.AlterPartitionAssignments(ctx, kadm.AlterPartitionAssignmentsReq{topic: {0: {old, added}}})
	if err = errors.Join(err, got.Error()); err == nil {
		err = until(ctx, "the move", func() (bool, error) {
			n, err := t.replicasOn(ctx, topic, added)
			return n == 1, err
		})
	}
	return t.took(began, err, fmt.Sprintf("a new replica of %d MB in the bucket: in sync", t.preload))
}

// restore brings -partitions tiered partitions with a record each back on empty servers.
func (t *tiers) restore(ctx context.Context) error {
	topics, err := t.manyTopics(ctx)
	if err == nil {
		_, err = t.firstRecords(ctx, topics)
	}
	began := time.Now()
	if err == nil {
		err = t.backUp(ctx, "bench")
	}
	if err := t.took(began, err, fmt.Sprintf("backup of %d partitions: done", t.partitions)); err != nil {
		return err
	}
	t.created = nil // The cluster ends with the workload.
	if began, err = t.startEmpty(ctx, "--restore=bench", "--take-over"); err == nil {
		err = t.awaitBucket(ctx, "the restore", func(st *client.Bucket) bool { return st.Restoring == 0 && st.InBucket >= int64(t.partitions*t.size) })
	}
	return t.took(began, err, fmt.Sprintf("restore of %d partitions, RF %d: all serve", t.partitions, t.replication))
}

// took reports the time of some work unless it has failed, and returns its error.
func (t *tiers) took(began time.Time, err error, what string) error {
	if d := time.Since(began); err == nil {
		t.report(fmt.Sprintf("%s after %v", what, d.Round(time.Millisecond)), figure{value: d.Seconds(), unit: "s", main: true, less: true})
	}
	return err
}

// replicasOn returns how many replicas of a topic a server holds, without those that are on their
// way.
func (b *bench) replicasOn(ctx context.Context, topic string, node int32) (n int, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	cl, err := b.connect()
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	topics, err := kadm.NewClient(cl).ListTopics(ctx, topic)
	if err != nil {
		return 0, err
	}
	for _, p := range topics[topic].Partitions {
		for _, id := range p.ISR {
			if id == node {
				n++
			}
		}
	}
	return n, nil
}
