package upgrade

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// kind describes a topic as people create them, and what is written to it.
type kind struct {
	name       string
	partitions int32
	configs    string // name=value, separated by blanks
	byCommand  bool   // created with the old chronik command instead of Kafka's API
	codec      kgo.CompressionCodec
	records    int // in each partition
	size       int // the least size of a value, in bytes
	trim       int64
}

func (k kind) compacted() bool    { return strings.Contains(k.configs, "cleanup.policy=compact") }
func (k kind) serversTimes() bool { return strings.Contains(k.configs, "LogAppendTime") }

func kinds() []kind {
	return []kind{
		{name: "plain", partitions: 3, records: 60, size: 100, codec: kgo.NoCompression()},
		{name: "gzip", partitions: 1, records: 60, size: 300, codec: kgo.GzipCompression(), byCommand: true},
		{name: "snappy", partitions: 1, records: 60, size: 300, codec: kgo.SnappyCompression()},
		{name: "lz4", partitions: 1, records: 60, size: 300, codec: kgo.Lz4Compression()},
		{name: "zstd", partitions: 1, records: 60, size: 300, codec: kgo.ZstdCompression(), byCommand: true},
		{name: "stored-uncompressed", partitions: 1, configs: "compression.type=uncompressed", records: 40, size: 300, codec: kgo.ZstdCompression()},
		{name: "stored-gzip", partitions: 1, configs: "compression.type=gzip compression.gzip.level=9",
			records: 40, size: 300, codec: kgo.Lz4Compression(), byCommand: true},
		{name: "stored-snappy", partitions: 1, configs: "compression.type=snappy", records: 40, size: 300, codec: kgo.NoCompression()},
		{name: "stored-lz4", partitions: 1, configs: "compression.type=lz4", records: 40, size: 300, codec: kgo.GzipCompression()},
		{name: "stored-zstd", partitions: 1, configs: "compression.type=zstd", records: 40, size: 300, codec: kgo.SnappyCompression(), byCommand: true},
		{name: "append-time", partitions: 2, configs: "message.timestamp.type=LogAppendTime", records: 40, size: 100, codec: kgo.Lz4Compression()},
		{name: "wide", partitions: 60, records: 2, size: 10, codec: kgo.NoCompression(), byCommand: true},
		{name: "small-segments", partitions: 2,
			configs: "internal.segment.bytes=8192 segment.index.bytes=1024 index.interval.bytes=512",
			records: 200, size: 400, codec: kgo.NoCompression()},
		{name: "old-records", partitions: 1, configs: "internal.segment.bytes=8192 retention.ms=-1", records: 100, size: 400, codec: kgo.NoCompression()},
		{name: "trimmed", partitions: 2, configs: "internal.segment.bytes=8192", records: 100, size: 400, codec: kgo.NoCompression(), trim: 33, byCommand: true},
		{name: "compacted", partitions: 2,
			configs: "cleanup.policy=compact internal.segment.bytes=8192 min.cleanable.dirty.ratio=0.01",
			records: 300, size: 100, codec: kgo.ZstdCompression()},
		{name: "compacted-later", partitions: 1,
			configs: "cleanup.policy=compact,delete internal.segment.bytes=8192 min.compaction.lag.ms=86400000",
			records: 300, size: 100, codec: kgo.NoCompression(), byCommand: true},
	}
}

// written is a record as it was sent.
type written struct {
	key, value []byte
	headers    []kgo.RecordHeader
	at         time.Time
}

// keys is the number of keys in a compacted partition.
const keys = 17

// record returns the i-th record of a partition.
func (k kind) record(part int32, i int, now time.Time) written {
	w := written{key: fmt.Appendf(nil, "key-%d", i), at: now.Add(time.Duration(i-k.records) * time.Minute).Truncate(time.Millisecond)}
	w.value = fmt.Appendf(nil, "%s/%d/%d/%s", k.name, part, i, strings.Repeat(string(rune('a'+i%26)), k.size+i%7))
	switch {
	case k.compacted():
		w.key = fmt.Appendf(nil, "key-%d", i%keys)
		if i == k.records-1 {
			w.key = []byte("the last") // compaction never removes it, so that a reader finds the end
		} else if i%23 == 5 {
			w.value = nil
		}
	case i%5 == 1:
		w.key = nil
	case i%5 == 2:
		w.key = []byte{}
	case i%5 == 3:
		w.value = nil
	}
	for h := range i % 4 {
		w.headers = append(w.headers, kgo.RecordHeader{Key: fmt.Sprintf("header-%d", h), Value: slices.Repeat([]byte{byte(i), 0xff}, h)})
	}
	return w
}

// store has the records that were written to the previous release, by topic, partition and offset.
type store struct {
	c     *cluster
	kinds []kind
	sent  map[string][][]written
	at    time.Time // of the writing
}

// storeAt returns the records that fill writes at a time.
func storeAt(c *cluster, at time.Time) *store {
	s := &store{c: c, kinds: kinds(), sent: map[string][][]written{}, at: at}
	for _, k := range s.kinds {
		sent := make([][]written, k.partitions)
		for part := range k.partitions {
			for i := range k.records {
				sent[part] = append(sent[part], k.record(part, i, at))
			}
		}
		s.sent[k.name] = sent
	}
	return s
}

// in returns the same records, as another cluster must have them.
func (s *store) in(c *cluster) *store { return storeAt(c, s.at) }

// fill creates a topic of each kind and writes to all of them.
func fill(c *cluster) *store {
	c.t.Helper()
	s := storeAt(c, time.Now())
	for _, k := range s.kinds {
		s.create(k)
	}
	var all sync.WaitGroup
	failed := make(chan error, len(s.kinds))
	for _, k := range s.kinds {
		all.Go(func() { failed <- s.write(k) })
	}
	all.Wait()
	for range s.kinds {
		if err := <-failed; err != nil {
			c.t.Fatal(err)
		}
	}
	for _, k := range s.kinds {
		if k.trim > 0 {
			c.must(older, "", "topic", "trim", k.name, "--before", fmt.Sprint(k.trim))
		}
	}
	return s
}

func (s *store) create(k kind) {
	c := s.c
	c.t.Helper()
	configs := strings.Fields(k.configs)
	if k.byCommand {
		args := []string{"topic", "create", k.name, "-p", fmt.Sprint(k.partitions), "-r", fmt.Sprint(c.replicas())}
		for _, set := range configs {
			args = append(args, "-c", set)
		}
		c.must(older, "", args...)
		return
	}
	c.create(k.name, k.partitions, configs...)
}

// create creates a topic with three replicas of each partition, or one on each node.
func (c *cluster) create(name string, partitions int32, configs ...string) {
	c.t.Helper()
	set := map[string]*string{}
	for _, pair := range configs {
		name, value, _ := strings.Cut(pair, "=")
		set[name] = &value
	}
	c.eventually("creating "+name, func(ctx context.Context) error {
		// it exists if an earlier answer was lost
		if _, err := c.admin.CreateTopic(ctx, partitions, c.replicas(), set, name); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
			return err
		}
		return nil
	})
}

// write writes the records of a topic, a few in each batch.
func (s *store) write(k kind) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(s.c.Brokers()...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(k.codec),
		kgo.ProducerBatchMaxBytes(4096), kgo.MetadataMinAge(50*time.Millisecond))
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(s.c.t.Context(), bound)
	defer cancel()
	var records []*kgo.Record
	for part := range k.partitions {
		for _, w := range s.sent[k.name][part] {
			records = append(records, &kgo.Record{Topic: k.name, Partition: part, Key: w.key, Value: w.value, Headers: w.headers, Timestamp: w.at})
		}
	}
	for _, res := range cl.ProduceSync(ctx, records...) {
		if res.Err != nil {
			return fmt.Errorf("writing to %s: %w", k.name, res.Err)
		}
	}
	return nil
}

// check reads every topic from its start to its end and compares each record with what was sent.
func (s *store) check() {
	s.c.t.Helper()
	for _, k := range s.kinds {
		var starts, ends map[int32]int64
		s.c.eventually("offsets of "+k.name, func(ctx context.Context) (err error) {
			starts, ends, err = s.c.offsets(ctx, k.name)
			return err
		})
		got, err := s.c.read(k.name, starts, ends)
		if err != nil {
			s.c.t.Fatalf("%s: %v", s.c.versions(), err)
		}
		for part, sent := range s.sent[k.name] {
			part := int32(part)
			if starts[part] != k.trim || ends[part] != int64(len(sent)) {
				s.c.t.Fatalf("%s: %s-%d has offsets %d to %d, want %d to %d", s.c.versions(), k.name, part, starts[part], ends[part], k.trim, len(sent))
			}
			if err := k.compare(sent, got[part]); err != nil {
				s.c.t.Fatalf("%s: %s-%d: %v", s.c.versions(), k.name, part, err)
			}
		}
	}
}

// compare compares the records that were read with those that were sent. In a compacted topic, a
// record may be missing if a later one has its key, or if it is a tombstone.
func (k kind) compare(sent []written, got map[int64]*kgo.Record) error {
	last := map[string]int{}
	for i, w := range sent {
		last[string(w.key)] = i
	}
	for i, w := range sent {
		r := got[int64(i)]
		if r == nil {
			if int64(i) < k.trim || k.compacted() && (last[string(w.key)] > i || w.value == nil) {
				continue
			}
			return fmt.Errorf("the record at %d is lost: %.80q", i, w.value)
		}
		if !same(r.Key, w.key) || !same(r.Value, w.value) {
			return fmt.Errorf("the record at %d is %.80q: %.80q, it was sent as %.80q: %.80q", i, r.Key, r.Value, w.key, w.value)
		}
		if !slices.EqualFunc(r.Headers, w.headers, func(a, b kgo.RecordHeader) bool { return a.Key == b.Key && bytes.Equal(a.Value, b.Value) }) {
			return fmt.Errorf("the record at %d has headers %v, sent were %v", i, r.Headers, w.headers)
		}
		if server := r.Attrs.TimestampType() == 1; server != k.serversTimes() || !server && !r.Timestamp.Equal(w.at) {
			return fmt.Errorf("the record at %d has the time %v (the server's: %v), sent was %v", i, r.Timestamp, server, w.at)
		}
	}
	return nil
}

// same compares two values, and distinguishes null from empty.
func same(a, b []byte) bool { return (a == nil) == (b == nil) && bytes.Equal(a, b) }

// read consumes the partitions of a topic from starts up to ends.
func (c *cluster) read(topic string, starts, ends map[int32]int64) (map[int32]map[int64]*kgo.Record, error) {
	from, left := map[int32]kgo.Offset{}, map[int32]int64{}
	got := map[int32]map[int64]*kgo.Record{}
	for part, end := range ends {
		got[part] = map[int64]*kgo.Record{}
		if starts[part] < end {
			from[part], left[part] = kgo.NewOffset().At(starts[part]), end
		}
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers()...), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: from}),
		kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.MetadataMinAge(50*time.Millisecond), kgo.DialTimeout(2*time.Second), kgo.FetchMaxWait(500*time.Millisecond))
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), bound)
	defer cancel()
	var last error
	for len(left) > 0 {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil, fmt.Errorf("reading %s: partitions %v are not read to their ends (last error: %v): %w", topic, slices.Sorted(maps.Keys(left)), last, ctx.Err())
		}
		fetches.EachError(func(_ string, part int32, err error) { last = fmt.Errorf("%s-%d: %w", topic, part, err) })
		fetches.EachRecord(func(r *kgo.Record) {
			got[r.Partition][r.Offset] = r
			if r.Offset >= left[r.Partition]-1 {
				delete(left, r.Partition)
			}
		})
	}
	return got, nil
}

// checkTimes looks up records by time. As in Kafka, the answer is the first record with that time
// or a later one.
func (s *store) checkTimes() {
	s.c.t.Helper()
	for _, k := range s.kinds {
		if k.compacted() || k.serversTimes() {
			continue
		}
		for _, i := range []int{0, k.records / 2, k.records - 1} {
			at := s.sent[k.name][0][i].at.UnixMilli()
			s.c.eventually("a lookup by time", func(ctx context.Context) error {
				listed, err := s.c.admin.ListOffsetsAfterMilli(ctx, at, k.name)
				if err == nil {
					err = listed.Error()
				}
				if err != nil {
					return err
				}
				listed.Each(func(o kadm.ListedOffset) {
					sent := s.sent[k.name][o.Partition]
					want := max(k.trim, int64(slices.IndexFunc(sent, func(w written) bool { return w.at.UnixMilli() >= at })))
					if o.Offset != want {
						s.c.t.Errorf("%s: the first record of %s-%d at or after %d is at %d, want %d", s.c.versions(), k.name, o.Partition, at, o.Offset, want)
					}
				})
				return nil
			})
		}
	}
}
