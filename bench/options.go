package main

import (
	"flag"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// options are the parameters of a workload. Each is a flag.
type options struct {
	duration      time.Duration
	size          int
	partitions    int
	replication   int
	rate          int // records a second
	linger        time.Duration
	batchBytes    int
	codec         string
	text          bool
	producers     int
	waiting       int // records
	consumers     int
	preload       int // MB
	fetchMinBytes int
	groups        int
	perGroup      int // members of a group
	heartbeat     time.Duration
	committers    int
	rounds        int
	connections   int
	writes        int // records of a transaction
	commitEvery   time.Duration
	leadIn        time.Duration
	bulkRate      int // records a second
}

func (o *options) register(fs *flag.FlagSet) {
	fs.DurationVar(&o.duration, "duration", 10*time.Second, "duration of a run")
	fs.DurationVar(&o.leadIn, "lead-in", 5*time.Second, "how long a vol- workload runs on throttled volumes before -duration begins")
	fs.IntVar(&o.bulkRate, "bulk-rate", 0, "records a second of the bulk load in vol-quiet and vol-lag; 0 is full speed")
	fs.IntVar(&o.size, "size", 1024, "bytes of a record's value")
	fs.IntVar(&o.partitions, "partitions", 6, "partitions of the topic")
	fs.IntVar(&o.replication, "replication", 3, "replication factor")
	fs.IntVar(&o.rate, "rate", 2000, "records a second for latency, e2e and catchup")
	fs.DurationVar(&o.linger, "linger", 0, "the producer's linger")
	fs.IntVar(&o.batchBytes, "batch-bytes", 1000000, "the producer's largest batch")
	fs.StringVar(&o.codec, "codec", "none", "the producer's codec: none, gzip, snappy, lz4, zstd")
	fs.BoolVar(&o.text, "text", false, "produce different texts, which compress as texts do, and not one value again and again")
	fs.IntVar(&o.producers, "producers", 1, "producers of produce and transactions; if there are several, each of produce has a partition and a connection for it")
	fs.IntVar(&o.waiting, "waiting", 100_000, "records that wait for their acknowledgement at most, in all producers together")
	fs.IntVar(&o.consumers, "consumers", 1, "consumers of consume and consumer-cost, each of which reads everything")
	fs.IntVar(&o.preload, "preload", 0, "MB of records for consume, behind and catchup; with 0, consume reads the records produced in -duration")
	fs.IntVar(&o.fetchMinBytes, "fetch-min-bytes", 1, "fetch.min.bytes of e2e and consumer-cost")
	fs.IntVar(&o.groups, "groups", 1000, "groups")
	fs.IntVar(&o.perGroup, "members", 10, "members of a group")
	fs.DurationVar(&o.heartbeat, "heartbeat", 3*time.Second, "interval between the heartbeats of a member")
	fs.IntVar(&o.rounds, "rounds", 5, "rebalances to measure, or rounds of compare (3 if not given)")
	fs.IntVar(&o.connections, "connections", 1000, "connections of logins")
	fs.IntVar(&o.writes, "writes", 1, "records of a transaction, each to another partition")
	fs.DurationVar(&o.commitEvery, "commit-every", 0, "interval between the commits of produce; with 0 it has no transactions")
	fs.IntVar(&o.committers, "committers", 50, "groups that commit offsets")
}

// with returns the options that arguments give, changed by those flags that were set on the command
// line.
func with(arguments []string, set map[string]string) (options, error) {
	var o options
	fs := flag.NewFlagSet("row", flag.ContinueOnError)
	o.register(fs)
	if err := fs.Parse(arguments); err != nil {
		return o, err
	}
	for name, value := range set {
		if fs.Lookup(name) == nil {
			continue // a flag of the program, not of a workload
		}
		if err := fs.Set(name, value); err != nil {
			return o, fmt.Errorf("-%s: %w", name, err)
		}
	}
	if o.duration <= 0 {
		return o, fmt.Errorf("-duration is %v: give one such as 10s", o.duration)
	}
	return o, nil
}

func (o *options) codecOption() (kgo.Opt, error) {
	codecs := map[string]kgo.CompressionCodec{"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(),
		"snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()}
	c, ok := codecs[o.codec]
	if !ok {
		return nil, fmt.Errorf("no codec %q", o.codec)
	}
	return kgo.ProducerBatchCompression(c), nil
}

func (o *options) params() string {
	return fmt.Sprintf("%d B, %d partitions, RF %d, linger %v, codec %s", o.size, o.partitions, o.replication, o.linger, o.codec)
}
