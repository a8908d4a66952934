package monitoring

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/test/support/harness"
)

// fault is something that goes wrong, and the alerts that it must raise.
type fault struct {
	name  string
	fires []string
	// also are alerts that it may raise.
	also []string
	// lasts has the alerts that go on for as long as their rule looks back.
	lasts []string
	// make makes the fault and returns how to end it, which may be nil.
	make func(ctx context.Context, r *run) (end func() error, err error)
}

// faults are made one after the other, each after the end of the one before.
var faults = []fault{
	{name: "groups read nothing while others write, and dead letters have no topic", fires: []string{"ChronikGroupFallsBehind",
		"ChronikQueueGrows", "ChronikDeadLettersWait"}, make: func(whole context.Context, r *run) (func() error, error) {
		if err := r.reject(whole); err != nil {
			return nil, err
		}
		ctx, cancel := context.WithCancel(whole)
		done := make(chan error, 1)
		go func() {
			var err error
			for err == nil && ctx.Err() == nil {
				err = r.produce(ctx, r.client, "orders", 500)
				pause(ctx, 200*time.Millisecond)
			}
			if ctx.Err() != nil {
				err = nil
			}
			done <- err
		}()
		return func() error {
			cancel()
			_, err := r.admin.CreateTopic(whole, 1, 3, map[string]*string{"errors.deadletterqueue.group.enable": new("true")}, "dlq.missing")
			return errors.Join(err, <-done, r.commit("orders"), r.startQueue(whole, r.admin.ListEndOffsets))
		}, nil
	}},
	{name: "a worker holds all locks of a queue with old jobs", fires: []string{"ChronikQueueAtLimit", "ChronikQueueLosesJobs"},
		make: func(ctx context.Context, r *run) (func() error, error) {
			return r.hoard(ctx)
		}},
	{name: "a transaction is not ended", fires: []string{"ChronikTransactionHangs"}, make: func(ctx context.Context, r *run) (func() error, error) {
		c, err := kgo.NewClient(kgo.SeedBrokers(r.Brokers()...), kgo.TransactionalID("hangs"))
		if err != nil {
			return nil, err
		}
		if err := c.BeginTransaction(); err != nil {
			return nil, err
		}
		return func() error {
			defer c.Close()
			return c.EndTransaction(ctx, kgo.TryAbort)
		}, r.produce(ctx, c, "orders", 1)
	}},
	{name: "a cluster without racks must survive the loss of one", fires: []string{"ChronikRackLossWouldStopClients"},
		make: func(ctx context.Context, r *run) (func() error, error) {
			require := func(value string) error {
				edit := kadm.AlterConfig{Name: config.RackToleranceRequired, Value: &value}
				_, err := r.admin.AlterBrokerConfigs(ctx, []kadm.AlterConfig{edit})
				return err
			}
			return func() error { return require("false") }, require("true")
		}},
	{name: "the catalog denies a table", fires: []string{"ChronikTableFails"}, make: denyTables},
	{name: "the table writer dies", fires: []string{"ChronikTableWriterDown"}, make: func(_ context.Context, r *run) (func() error, error) {
		r.writer.Kill()
		return r.writer.Start, nil
	}},
	{name: "a node restarts while the token issuer is down", fires: []string{"ChronikSigningKeysStale"}, also: singleRestarts,
		make: func(ctx context.Context, r *run) (func() error, error) { return r.restartWithoutIssuer(ctx, nil) }},
	{name: "it has no stored keys either", fires: []string{"ChronikSigningKeysMissing"}, also: singleRestarts,
		make: func(ctx context.Context, r *run) (func() error, error) {
			stored, err := filepath.Glob(filepath.Join(r.single.Dir, "jwks-*.json"))
			if err != nil {
				return nil, err
			}
			return r.restartWithoutIssuer(ctx, stored)
		}},
	{name: "a certificate is nearly over", fires: []string{"ChronikCertificateExpires"}, make: func(_ context.Context, r *run) (func() error, error) {
		return func() error { return r.certify(365 * 24 * time.Hour) }, r.certify(3 * 24 * time.Hour)
	}},
	{name: "one client opens too many connections", fires: []string{"ChronikConnectionsRefused"}, lasts: []string{"ChronikConnectionsRefused"},
		make: func(_ context.Context, r *run) (func() error, error) {
			var open []net.Conn
			for range 2 * connectionsOfOne {
				c, err := net.Dial("tcp", r.single.Kafka)
				if err != nil {
					return nil, err
				}
				open = append(open, c)
			}
			return func() error {
				for _, c := range open {
					c.Close()
				}
				return nil
			}, nil
		}},
	{name: "the disk is full", fires: []string{"ChronikWritesRefused", "ChronikDiskFillsUp"}, make: func(_ context.Context, r *run) (func() error, error) {
		var st syscall.Statfs_t
		if err := syscall.Statfs(r.disk, &st); err != nil {
			return nil, err
		}
		hog := filepath.Join(r.disk, "hog")
		f, err := os.Create(hog)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		return func() error { return os.Remove(hog) }, syscall.Fallocate(int(f.Fd()), 0, 0, int64(st.Bavail)*int64(st.Bsize)-50<<20)
	}},
	{name: "a byte on the disk changes, and there is no other replica", fires: []string{"ChronikDiskDamagesData", "ChronikRecordsDamaged"},
		lasts: []string{"ChronikDiskDamagesData", "ChronikRecordsDamaged"}, make: func(ctx context.Context, r *run) (func() error, error) {
			if err := writeBuffered(ctx, r.single.Kafka, "alone"); err != nil {
				return nil, err
			}
			if err := flipByte(filepath.Join(r.disk, "data", "topics", "alone"), "a record of alone"); err != nil {
				return nil, err
			}
			small := kgo.FetchMaxPartitionBytes(1 << 10) // A small fetch is verified, even from the page cache.
			c, err := kgo.NewClient(kgo.SeedBrokers(r.single.Kafka), kgo.ConsumeTopics("alone"), small)
			if err != nil {
				return nil, err
			}
			defer c.Close()
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			c.PollFetches(ctx) // it gets nothing that can be read
			return nil, nil
		}},
	{name: "a single node's clock jumps", fires: []string{"ChronikClockJumped"},
		make: func(_ context.Context, r *run) (func() error, error) { return jumpClock(r.single) }},
	{name: "one clock of three jumps", fires: []string{"ChronikClockSkew"},
		also: []string{"ChronikLeadersChange"}, lasts: []string{"ChronikLeadersChange"},
		make: func(_ context.Context, r *run) (func() error, error) { return jumpClock(r.Nodes[1]) }},
	{name: "nodes stand still again and again", fires: []string{"ChronikNodeStoodStill", "ChronikLeadersChange"},
		lasts: []string{"ChronikNodeStoodStill", "ChronikLeadersChange"},
		also:  []string{"ChronikPartitionsUnderReplicated", "ChronikPartitionsLeaderless", "ChronikNoMetadataLeader", "ChronikNodeDown"},
		make: func(ctx context.Context, r *run) (func() error, error) {
			for range 2 {
				for _, n := range r.Nodes {
					if err := n.Signal(syscall.SIGSTOP); err != nil {
						return nil, err
					}
					pause(ctx, 2500*time.Millisecond) // the fault is that so much time passes
					if err := n.Signal(syscall.SIGCONT); err != nil {
						return nil, err
					}
					if err := n.AwaitReady(ctx); err != nil {
						return nil, err
					}
				}
			}
			return nil, nil
		}},
	{name: "a node runs for a tenth of the time", fires: []string{"ChronikNodeSick"},
		also: []string{"ChronikNodeStoodStill", "ChronikLeadersChange", "ChronikPartitionsUnderReplicated", "ChronikNodeDown"},
		make: func(ctx context.Context, r *run) (func() error, error) { return r.starve(ctx), nil }},
	{name: "a node dies", fires: []string{"ChronikNodeDown", "ChronikPartitionsUnderReplicated", "ChronikPartitionsLeaderless"},
		make: func(ctx context.Context, r *run) (func() error, error) {
			return r.kill(ctx, r.Nodes[2])
		}},
	{name: "a majority of the nodes dies", fires: []string{"ChronikNodeDown", "ChronikNodeCutOff", "ChronikNoMetadataLeader", "ChronikPartitionsLeaderless"},
		also: []string{"ChronikPartitionsUnderReplicated"}, make: func(ctx context.Context, r *run) (func() error, error) {
			return r.kill(ctx, r.Nodes[1], r.Nodes[2])
		}},
}

// starve stops the first node again and again, until end is called.
func (r *run) starve(ctx context.Context) (end func() error) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() {
		var err error
		for err == nil && ctx.Err() == nil {
			err = r.Nodes[0].Signal(syscall.SIGSTOP)
			pause(ctx, 360*time.Millisecond)
			err = errors.Join(err, r.Nodes[0].Signal(syscall.SIGCONT))
			pause(ctx, 40*time.Millisecond)
		}
		done <- err
	}()
	return func() error {
		cancel()
		return <-done
	}
}

// reject has the share group reject records, whose dead letters go to a topic that does not exist.
func (r *run) reject(ctx context.Context) error {
	set := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: shareGroup,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "errors.deadletterqueue.topic.name", Value: new("dlq.missing")}}}}}
	if _, err := set.RequestWith(ctx, r.client); err != nil {
		return err
	}
	c, err := kgo.NewClient(kgo.SeedBrokers(r.Brokers()...), kgo.ShareGroup(shareGroup), kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(100*time.Millisecond))
	if err != nil {
		return err
	}
	defer c.Close()
	err = c.PollFetches(ctx).Err()
	c.MarkAcks(kgo.AckReject)
	return errors.Join(err, c.FlushAcks(ctx))
}

// hoard lets a worker lock all records that its group may hold, and never answer. The topic has
// more, but too few for ChronikQueueGrows.
func (r *run) hoard(ctx context.Context) (end func() error, err error) {
	const name = "hoarded"
	if _, err := r.admin.CreateTopic(ctx, 1, 3, map[string]*string{"segment.ms": new("86400000")}, name); err != nil {
		return nil, err
	}
	set := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")},
			{Name: "share.partition.max.record.locks", Value: new("100")},
			{Name: "share.record.lock.duration.ms", Value: new("60000")},
			{Name: "share.keep.unfinished", Value: new(name + ":7d")},
		},
	}}}
	if _, err := set.RequestWith(ctx, r.client); err != nil {
		return nil, err
	}
	// segment.ms gives this job a segment of its own.
	if err := r.client.ProduceSync(ctx, &kgo.Record{Topic: name, Timestamp: time.Now().AddDate(0, 0, -6)}).FirstErr(); err != nil {
		return nil, err
	}
	if err := r.produce(ctx, r.client, name, 200); err != nil {
		return nil, err
	}
	c, err := kgo.NewClient(kgo.SeedBrokers(r.Brokers()...), kgo.ShareGroup(name), kgo.ConsumeTopics(name),
		kgo.ShareMaxRecords(100), kgo.ShareMaxRecordsStrict())
	if err != nil {
		return nil, err
	}
	return func() error {
		c.Close()
		_, err := r.admin.DeleteTopic(ctx, name)
		return err
	}, c.PollFetches(ctx).Err()
}

// kill ends nodes with SIGKILL. They are started again at the end of the fault.
func (r *run) kill(ctx context.Context, nodes ...*harness.Node) (end func() error, err error) {
	for _, n := range nodes {
		n.Kill()
	}
	return func() error {
		for _, n := range nodes {
			if err := n.Start(); err != nil {
				return err
			}
		}
		for _, n := range nodes {
			if err := n.AwaitReady(ctx); err != nil {
				return err
			}
		}
		return nil
	}, nil
}

// writeBuffered takes the buffered records of a topic's first partition to its segment, by adding a large one.
func writeBuffered(ctx context.Context, broker, topic string) error {
	c, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	defer c.Close()
	return c.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: make([]byte, 64<<10)}).FirstErr()
}

// flipByte changes a byte of a text in a segment below dir, as a bad disk would.
func flipByte(dir, text string) error {
	found := false
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || found || filepath.Ext(path) != ".log" {
			return err
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		at := strings.Index(string(b), text)
		if at < 0 {
			return nil
		}
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		found = true
		_, err = f.WriteAt([]byte{b[at] ^ 1}, int64(at))
		return errors.Join(err, f.Close())
	})
	if err == nil && !found {
		err = fmt.Errorf("no segment below %s has the text %q", dir, text)
	}
	return err
}

// pause waits for faults that take time.
func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
