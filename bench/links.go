package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/harness"
)

// linked is a cluster with an Apache Kafka of one broker as its source.
type linked struct {
	*bench
	source *bench
	dir    string
	admin  *client.Cluster
}

// steadyWrites has the source write its records to the disk in small pieces. Otherwise Linux writes
// hundreds of MB at once, and the mirror's syncs wait behind them on the disk that both share here.
const steadyWrites = "log.flush.scheduler.interval.ms=200\nlog.flush.interval.ms=100"

// onLink returns a workload that starts the source, and restarts the servers with its file.
func onLink(run func(*linked, context.Context) error) func(*bench, context.Context) error {
	return func(b *bench, ctx context.Context) error {
		if b.cluster == nil || b.login != nil {
			return errors.New("it needs a cluster of its own, without TLS")
		}
		l := &linked{bench: b, source: &bench{options: b.options}, dir: filepath.Join(filepath.Dir(b.cluster.Nodes[0].Dir), "source")}
		defer os.RemoveAll(l.dir)
		from, _, err := harness.NewKafka(ctx, l.dir, 1, false, autotunedSockets+steadyWrites, "KAFKA_HEAP=1g")
		if err != nil {
			return err
		}
		defer from.Stop()
		b.cluster.Stop()
		for _, n := range b.cluster.Nodes {
			n.Use("", "--links-dir", l.dir)
		}
		file := os.WriteFile(filepath.Join(l.dir, "bench.properties"), []byte("bootstrap.servers="+from.Nodes[0].Kafka), 0o600)
		if err := cmp.Or(file, startNodes(ctx, from), b.cluster.Start(ctx), awaitBrokers(ctx, from), l.source.use(from)); err != nil {
			return err
		}
		cl, err := b.connect(kgo.MetadataMinAge(10 * time.Millisecond))
		if err != nil {
			return err
		}
		defer cl.Close()
		l.source.replication, l.admin = 1, &client.Cluster{Client: cl, Admin: kadm.NewClient(cl)}
		if err := run(l, ctx); err != nil {
			return err
		}
		return cmp.Or(l.order(ctx, "pause", ""), b.removeTopics(ctx), l.order(ctx, "delete", ""))
	}
}

func (l *linked) order(ctx context.Context, verb, topic string) error {
	if verb == "create" {
		l.created = append(l.created, topic)
	}
	_, err := l.admin.ExecuteLinkCommand(ctx, adminapi.LinkCommand{
		Verb: verb, Name: "bench", Execute: true, All: true,
		Settings: metadata.LinkSettings{Topics: topic, Groups: ".*"},
	})
	return err
}

var linkPoller = poll.Every(50 * time.Millisecond).For(5 * time.Minute)

// awaitRecords waits until a topic has the given number of records.
func (l *linked) awaitRecords(ctx context.Context, topic string, n int64) error {
	return linkPoller.Wait(ctx, "the records of "+topic, func() bool {
		sum := int64(0)
		ends, _ := l.admin.Admin.ListEndOffsets(ctx, topic)
		ends.Each(func(o kadm.ListedOffset) { sum += o.Offset })
		return len(ends) > 0 && ends.Error() == nil && sum >= n
	})
}

// mirror returns a new topic of the source, once it has a mirror.
func (l *linked) mirror(ctx context.Context) (string, error) {
	topic, err := l.source.topic(ctx, l.partitions)
	if err = cmp.Or(err, l.order(ctx, "create", topic)); err != nil {
		return "", err
	}
	return topic, l.awaitRecords(ctx, topic, 0)
}

const mirrorMakerSettings = `clusters = kafka, chronik
kafka.bootstrap.servers = %s
chronik.bootstrap.servers = %s
kafka->chronik.enabled = true
topics = bench-.*
replication.factor = %d
tasks.max = 4
chronik.producer.enable.idempotence = true
chronik.producer.compression.type = %s
chronik.producer.batch.size = 262144
chronik.producer.linger.ms = 10
chronik.producer.request.timeout.ms = 110000
chronik.producer.send.buffer.bytes = -1
kafka.consumer.receive.buffer.bytes = -1
kafka.consumer.request.timeout.ms = 300000
chronik.session.timeout.ms = 300000
offset-syncs.topic.location = target
emit.heartbeats.enabled = false
emit.checkpoints.enabled = false
sync.topic.acls.enabled = false
`

func (l *linked) mirrorMaker(ctx context.Context) (*harness.Node, error) {
	jars, err := harness.Jars(ctx, "mirror-maker", "4.4.0")
	file, text := filepath.Join(l.dir, "mirror-maker"),
		fmt.Appendf(nil, mirrorMakerSettings, l.source.brokers[0], strings.Join(l.brokers, ","), l.replication, l.codec)
	if err = cmp.Or(err, os.WriteFile(file, text, 0o600)); err != nil {
		return nil, err
	}
	n := harness.NewNode(harness.Config{ID: 1, LogFile: file + ".log", Command: []string{
		"java", "-Xmx1g", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", jars, "org.apache.kafka.connect.mirror.MirrorMaker", file, "--clusters", "chronik",
	}})
	return n, n.Start()
}

// backlog has a link and MirrorMaker copy the same records in turns, after two rounds that warm
// both. The processor time is that of the target's servers, plus MirrorMaker's in its turn. Bytes
// are counted before compression.
func (l *linked) backlog(ctx context.Context) error {
	topic, err := l.mirror(ctx)
	if err != nil {
		return err
	}
	maker, err := l.mirrorMaker(ctx)
	if err != nil {
		return err
	}
	defer maker.Kill()
	l.created = append(l.created, "kafka."+topic)
	turns := []struct {
		name, topic  string
		begin        func() error
		cpu, elapsed time.Duration
	}{
		{name: "link", topic: topic, begin: func() error { return l.order(ctx, "resume", "") }},
		{name: "MirrorMaker", topic: "kafka." + topic, begin: func() error { return maker.Signal(syscall.SIGCONT) }},
	}
	var records, bytes int64
	for round := -2; round < l.rounds; round++ {
		if err := cmp.Or(l.order(ctx, "pause", ""), maker.Signal(syscall.SIGSTOP)); err != nil {
			return err
		}
		time.Sleep(time.Second) // Their last fetches end.
		n, err := l.source.fill(ctx, topic, int64(max(l.preload, 1))*1e6)
		if err != nil {
			return err
		}
		if records += n; round >= 0 {
			bytes += n * int64(l.size)
		}
		for i := range turns {
			t := &turns[i]
			syscall.Sync()
			cpu, elapsed, _, err := (&bench{pids: append(l.processes(), maker.PID())}).usage(func() error {
				return cmp.Or(t.begin(), l.awaitRecords(ctx, t.topic, records))
			})
			if err != nil {
				return fmt.Errorf("%w\n%s", err, maker.Tail())
			} else if round >= 0 {
				t.cpu, t.elapsed = t.cpu+cpu, t.elapsed+elapsed
			}
		}
	}
	var figures []figure
	text := fmt.Sprintf("copying a backlog (%s)", l.params())
	for _, t := range turns {
		speed, cost := throughput(bytes, t.elapsed).named(t.name), cpuPerMB(t.cpu, bytes).named(t.name)
		figures, text = append(figures, speed, cost), fmt.Sprintf("%s; %s %.0f MB/s, %.1f cpu-ms/MB", text, t.name, speed.value, cost.value)
	}
	l.report(text, figures...)
	return nil
}

// lag includes the producer's way to the source, and the consumer's from the mirror. Three
// durations warm the source.
func (l *linked) lag(ctx context.Context) error {
	topic, err := l.mirror(ctx)
	if err != nil {
		return err
	}
	producer, err1 := l.source.client()
	consumer, err2 := l.connect(kgo.ConsumeTopics(topic))
	if err := cmp.Or(err1, err2); err != nil {
		return err
	}
	defer producer.Close()
	var delays, acks distribution
	var unread atomic.Int64
	var reading sync.WaitGroup
	defer reading.Wait()
	defer consumer.Close()
	value, warm := payload(l.size), time.Now().Add(3*l.duration)
	reading.Go(func() {
		for got := (kgo.Fetches{}); !got.IsClientClosed() && ctx.Err() == nil; got = consumer.PollFetches(ctx) {
			got.EachRecord(func(r *kgo.Record) {
				if unread.Add(-1); r.Timestamp.After(warm) {
					delays.add(time.Since(r.Timestamp))
				}
			})
		}
	})
	err = l.source.paced(ctx, producer, topic, 4*l.duration, func() []byte { unread.Add(1); return value }, func(sent time.Time, _ error) {
		if sent.After(warm) {
			acks.add(time.Since(sent))
		}
	})
	if err = cmp.Or(err, linkPoller.Wait(ctx, "the last records", func() bool { return unread.Load() == 0 })); err == nil {
		l.report(fmt.Sprintf("from the source's producer to the mirror's consumer, %d rec/s: %v; to the source's acknowledgement: %v",
			l.rate, &delays, &acks), p50(&delays), p99(&delays))
	}
	return err
}

func (l *linked) promote(ctx context.Context) error {
	topic, err := l.mirror(ctx)
	if err != nil {
		return err
	}
	l.source.size = 10
	n, err := l.source.fill(ctx, topic, 1)
	if err = cmp.Or(err, l.awaitRecords(ctx, topic, n)); err != nil {
		return err
	}
	began := time.Now()
	if err := l.order(ctx, "promote", ""); err != nil {
		return err
	}
	err = linkPoller.Wait(ctx, "the promotion", func() bool {
		links, err := l.admin.DescribeLinks(ctx, "")
		return err == nil && links[0].Mirrors[0].Stage == metadata.Promoted
	})
	if took := time.Since(began).Seconds(); err == nil {
		l.report(fmt.Sprintf("planned promotion of %d partitions: %.1f s", l.partitions, took), figure{value: took, unit: "s", main: true, less: true})
	}
	return err
}
