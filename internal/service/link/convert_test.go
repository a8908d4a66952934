package link

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// batchAt returns a batch with one record for each letter of a text. A dot stands for a record that
// compaction has removed.
func batchAt(t *testing.T, base int64, epoch int32, deadLetterTopic string) []byte {
	t.Helper()
	builder := record.NewBuilder()
	for i, letter := range []byte(deadLetterTopic) {
		if letter != '.' {
			builder.AddAt(int32(i), 1000, nil, []byte{letter})
		}
	}
	b, err := builder.Build()
	if err != nil {
		t.Fatal(err)
	}
	// The CRC covers neither of these fields.
	binary.BigEndian.PutUint64(b, uint64(base))
	binary.BigEndian.PutUint32(b[12:], uint32(epoch))
	return b
}

func TestWhichBatchesOfAnAnswerAreAppended(t *testing.T) {
	two := func(base int64, epoch int32) []byte { return batchAt(t, base, epoch, "ab") }
	damaged := two(12, 1)
	damaged[len(damaged)-2]++
	oldFormat := two(10, 1)
	oldFormat[16] = 1
	plain := converter{meta: &metadata.Mirror{}, sourceEnd: 100}
	overtaken := converter{meta: &metadata.Mirror{}, sourceEnd: 100, overtaken: true}
	adopted := converter{meta: &metadata.Mirror{Ends: []int64{10}, Skip: 5}, sourceEnd: 100, overtaken: true}
	for _, c := range []struct {
		name    string
		v       converter
		batches [][]byte
		end     int64 // the mirror ends at 10 before
		more    bool
		refusal string
	}{
		{"all", plain, [][]byte{two(10, 1), two(12, 1)}, 14, false, ""},
		{"one epoch at a time", plain, [][]byte{two(10, 1), two(12, 2)}, 12, true, ""},
		{"a part of a batch", plain, [][]byte{two(10, 1), two(12, 1)[:65]}, 12, false, ""},
		{"a gap at the beginning", plain, [][]byte{two(15, 1)}, 17, false, ""},
		{"a gap with a successor", plain, [][]byte{two(10, 1), two(15, 1), two(17, 1)}, 19, false, ""},
		{"a gap without one", plain, [][]byte{two(10, 1), two(15, 1)}, 12, false, ""},
		{"a gap with an overlap", plain, [][]byte{two(15, 1), two(12, 1)}, 10, false, "permanent: out of order"},
		{"an earlier offset", plain, [][]byte{two(10, 1), two(5, 1)}, 12, false, "permanent: out of order"},
		{"beyond the source's end", plain, [][]byte{two(99, 1)}, 10, false, "beyond the source's end"},
		{"a wrong CRC", plain, [][]byte{two(10, 1), damaged}, 12, false, "damaged batch at offset 12"},
		{"an old format", plain, [][]byte{oldFormat}, 10, false, "permanent: before Kafka 0.11"},
		{"compacted", plain, [][]byte{batchAt(t, 10, 1, "a.c")}, 13, false, ""},
		{"overtaken, but whole", overtaken, [][]byte{two(10, 1)}, 12, false, ""},
		{"overtaken and compacted", overtaken, [][]byte{batchAt(t, 10, 1, "a.c")}, 10, false, "permanent: compacted"},
		{"overtaken with a gap", overtaken, [][]byte{two(15, 1)}, 10, false, "permanent: compacted"},
		{"the gap of a forced promotion", adopted, [][]byte{two(15, 1)}, 17, false, ""},
	} {
		into := partition.NewCopy(&partition.Position{Term: 1, End: 10}, 0)
		_, rest, err := c.v.convert(into, slices.Concat(c.batches...))
		checkError(t, c.name, err, c.refusal)
		if into.End() != c.end || (rest != nil) != c.more {
			t.Errorf("%s: ends at %d with %d bytes left, want %d", c.name, into.End(), len(rest), c.end)
		}
	}
}
