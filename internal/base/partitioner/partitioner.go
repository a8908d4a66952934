// Package partitioner maps record keys to partitions as the common Kafka producers do. Their defaults differ, and a key
// stays in one partition only if all producers of a topic use the same partitioner.
package partitioner

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"math"
	"strings"
)

// Partitioner is a way to hash keys. The zero value is Murmur2.
type Partitioner int

const (
	// Murmur2 is the default of Chronik, Kafka's Java client, franz-go, KafkaJS and kafka-python.
	Murmur2 Partitioner = iota
	// CRC32 is the default of librdkafka, which calls it consistent_random.
	CRC32
	// FNV1a is the default of Sarama.
	FNV1a
)

// Help lists the partitioners for a help text or an error.
const Help = "murmur2 (Java's default), crc32 (librdkafka's default, consistent_random) or fnv1a (Sarama's default)"

// All returns every partitioner.
func All() []Partitioner { return []Partitioner{Murmur2, CRC32, FNV1a} }

// Parse returns the partitioner with a name from Help, or from librdkafka's partitioner config. Case is ignored, and
// the empty name means Murmur2. The name selects only the hash: callers spread records without a key in any case.
func Parse(name string) (Partitioner, error) {
	switch strings.ToLower(name) {
	case "", "murmur2", "murmur2_random":
		return Murmur2, nil
	case "crc32", "consistent", "consistent_random":
		return CRC32, nil
	case "fnv1a", "fnv1a_random":
		return FNV1a, nil
	}
	return 0, fmt.Errorf("the partitioner is %s, not %q", Help, name)
}

// String returns the name in Help.
func (p Partitioner) String() string {
	return [...]string{Murmur2: "murmur2", CRC32: "crc32", FNV1a: "fnv1a"}[p]
}

// Partition returns the partition of a key. The number of partitions must be positive.
func (p Partitioner) Partition(key []byte, partitions int) int {
	return int(p.hash(key) % uint32(partitions))
}

func (p Partitioner) hash(key []byte) uint32 {
	switch p {
	case CRC32:
		return crc32.ChecksumIEEE(key)
	case FNV1a:
		h := fnv.New32a()
		h.Write(key)
		signed := int64(int32(h.Sum32()))
		return uint32(max(signed, -signed))
	}
	return murmur2(key) & math.MaxInt32
}

// murmur2 is Austin Appleby's MurmurHash2 with the seed of Kafka's producers.
func murmur2(key []byte) uint32 {
	const seed, factor = 0x9747b28c, 0x5bd1e995
	hash := seed ^ uint32(len(key))
	for ; len(key) >= 4; key = key[4:] {
		word := binary.LittleEndian.Uint32(key) * factor
		hash = hash*factor ^ (word^word>>24)*factor
	}
	if len(key) > 0 {
		var rest [4]byte
		copy(rest[:], key)
		hash = (hash ^ binary.LittleEndian.Uint32(rest[:])) * factor
	}
	hash = (hash ^ hash>>13) * factor
	return hash ^ hash>>15
}
