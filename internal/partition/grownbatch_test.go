package partition

import (
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/transport"
)

// wideBatch returns a zstd batch of 3 MiB. Its records have the keys 0 to n-1, and the same value.
// Only a window larger than that of package record finds the repetitions.
func wideBatch(t *testing.T, n byte) []byte {
	t.Helper()
	value := make([]byte, 3<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	builder := record.NewBuilder()
	for key := range n {
		builder.Add(1_700_000_000_000, []byte{key}, value)
	}
	plain, err := builder.Build()
	if err != nil {
		t.Fatal(err)
	}
	w, err := zstd.NewWriter(nil, zstd.WithWindowSize(8<<20), zstd.WithEncoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	b := w.EncodeAll(plain[record.BatchOverhead:], plain[:record.BatchOverhead:record.BatchOverhead])
	b[22] |= byte(record.Zstd) // the attributes
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-record.LogOverhead))
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// Compaction compresses the remaining records of a batch again, and may do so far worse than the
// producer. The batch must still fit into a message between nodes.
func TestACompactedBatchStillFitsIntoAMessage(t *testing.T) {
	long.OneThread(t)
	c := newCluster(t, 2, func(c *cluster) {
		c.cfg.MaxMessageBytes = 4 << 20
		c.cfg.Compaction = Compaction{Enabled: true, Only: true}
	})
	c.elect(0, false)
	l, f := c.nodes[0], c.nodes[1]
	r := &result{}
	l.p.Produce(wideBatch(t, 23), r.done)
	c.write("\x00", []byte("new"))
	if r.n != 1 || r.res.Err != nil {
		t.Fatalf("%+v", r)
	}
	for range 60 {
		c.write("k", make([]byte, 100))
	}
	c.advance(10 * time.Second)
	l.clean()
	c.drop = func(env transport.Envelope) int {
		if len(env.Body) > transport.MaxBodyBytes {
			t.Fatalf("the follower can't catch up: a message of %d bytes", len(env.Body))
		}
		return 1
	}
	snap, staged := c.stage(1, 0)
	c.fetched(staged)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
}
