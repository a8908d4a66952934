package partitioner

import (
	"hash/crc32"
	"hash/fnv"
	"math/rand/v2"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestKeysLandWhereFranzGoPutsThem(t *testing.T) {
	fnv1a := func(key []byte) uint32 {
		h := fnv.New32a()
		h.Write(key)
		return h.Sum32()
	}
	// Despite its name, SaramaHasher is franz-go's counterpart of librdkafka's arithmetic.
	hashers := map[Partitioner]kgo.PartitionerHasher{Murmur2: nil, CRC32: kgo.SaramaHasher(crc32.ChecksumIEEE), FNV1a: kgo.SaramaCompatHasher(fnv1a)}
	random := rand.NewChaCha8([32]byte{})
	for _, p := range All() {
		reference := kgo.StickyKeyPartitioner(hashers[p]).ForTopic("t")
		for partitions := 1; partitions < 1000; partitions++ {
			key := make([]byte, partitions%23)
			_, _ = random.Read(key)
			if got, want := p.Partition(key, partitions), reference.Partition(&kgo.Record{Key: key}, partitions); got != want {
				t.Fatalf("%v puts %x into partition %d of %d, want %d", p, key, got, partitions, want)
			}
		}
	}
}

func TestParse(t *testing.T) {
	names := map[string]Partitioner{"": Murmur2, "murmur2_random": Murmur2, "consistent_random": CRC32, "Consistent": CRC32, "fnv1a_random": FNV1a}
	for _, p := range All() {
		names[p.String()] = p
	}
	for name, want := range names {
		if got, err := Parse(name); got != want || err != nil {
			t.Errorf("Parse(%q) = %v, %v, want %v", name, got, err, want)
		}
	}
	if _, err := Parse("random"); err == nil {
		t.Error("a partitioner that ignores keys was accepted")
	}
}
