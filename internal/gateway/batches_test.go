package gateway

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/base/partitioner"
	"github.com/chronik-go/chronik/internal/storage/notation"
)

func TestKeysGoWhereKafkasClientsSendThem(t *testing.T) {
	const partitions = 997
	theirs := kgo.StickyKeyPartitioner(nil).ForTopic("")
	for key := []byte{}; len(key) < 100; key = append(key, byte(37*len(key)+200)) {
		m := &notation.Message{Key: key, Partition: anyPartition}
		assign([]*notation.Message{m}, partitioner.Murmur2, partitions, 0)
		if want := theirs.Partition(&kgo.Record{Key: key}, partitions); int(m.Partition) != want {
			t.Errorf("key %x goes to %d, want %d", key, m.Partition, want)
		}
	}
}
