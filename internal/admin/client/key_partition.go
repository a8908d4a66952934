package client

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/base/partitioner"
)

// The search for a key ends after keySearchTime or keySearchBytes.
const (
	keySearchTime  = 2 * time.Second
	keySearchBytes = 64 << 20
)

// PartitionOfKey returns the partition for a key in a topic whose producers may hash keys in any way. That is where the
// key's newest value is. If the topic's newest records lack the key, it is the choice of the partitioner that explains
// most of them. For an empty topic, or a user who may not read it, that is Murmur2.
func (s *Cluster) PartitionOfKey(ctx context.Context, t Topic, key []byte) (int32, error) {
	if t.Partitions == 1 {
		return 0, nil
	}

	partitioners := partitioner.All()
	explained := make([]atomic.Int64, len(partitioners))
	match := func(r *kgo.Record) bool {
		if r.Key == nil || r.Value == nil { // A tombstone may have missed its key.
			return false
		}
		for _, p := range partitioners {
			if p.Partition(r.Key, t.Partitions) == int(r.Partition) {
				explained[p].Add(1)
			}
		}
		return bytes.Equal(r.Key, key)
	}

	q := Newest{Topic: t.Name, Match: match, Most: 1, Within: keySearchTime, Bytes: keySearchBytes, Clip: 1}
	found, err := s.Newest(ctx, q)
	if err != nil && !Denied(err) {
		return 0, err
	}
	if err == nil && len(found.Records) > 0 {
		return found.Records[0].Partition, nil
	}

	best := partitioner.Murmur2
	for _, p := range partitioners {
		if explained[p].Load() > explained[best].Load() {
			best = p
		}
	}
	return int32(best.Partition(key, t.Partitions)), nil
}

// springOrigin begins the names of the headers in which Spring for Apache Kafka says where a dead letter came from.
const springOrigin = "kafka_dlt-original-"

// originPrefixes has the same for share groups, Kafka Connect, Kafka Streams and Spring.
var originPrefixes = []string{deadLetterPrefix, "__connect.errors.", "__streams.errors.", springOrigin}

// SourcePartition returns the partition of a topic from which a dead letter came, if its headers name one.
func SourcePartition(deadLetter *kgo.Record, source Topic) (_ int32, ok bool) {
	last := func(name string) []byte {
		for _, h := range slices.Backward(deadLetter.Headers) {
			if h.Key == name {
				return h.Value
			}
		}
		return nil
	}

	for _, prefix := range originPrefixes {
		if string(last(prefix+"topic")) != source.Name {
			continue
		}

		written := last(prefix + "partition")
		if prefix == springOrigin && len(written) == 4 {
			written = strconv.AppendUint(nil, uint64(binary.BigEndian.Uint32(written)), 10)
		}
		n, err := strconv.ParseUint(string(written), 10, 31)
		if err == nil && int(n) < source.Partitions {
			return int32(n), true
		}
	}
	return 0, false
}
