package partition

import (
	"errors"
	"fmt"
	"hash/crc32"
	"testing"

	"github.com/chronik-go/chronik/internal/storage/record"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

type batchSpec struct {
	records  int
	producer int64 // 0: none
	epoch    int16
	seq      int32
	ts       int64
	codec    record.Codec
	value    string
}

func makeBatch(t testing.TB, s batchSpec) []byte {
	t.Helper()
	b := record.NewBuilder()
	b.ProducerID, b.ProducerEpoch, b.BaseSequence = -1, -1, -1
	if s.producer > 0 {
		b.ProducerID, b.ProducerEpoch, b.BaseSequence = s.producer, s.epoch, s.seq
	}
	b.Codec = s.codec
	if s.ts == 0 {
		s.ts = 1_700_000_000_000
	}
	for i := range max(s.records, 1) {
		b.Add(s.ts+int64(i), []byte(fmt.Sprintf("k%d", i)), []byte(fmt.Sprintf("v%d-%s", i, s.value)))
	}
	out, err := b.Build()
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// result receives what a Produce answers. It does not wait.
type result struct {
	n   int
	res ProduceResult
}

func (r *result) done(res ProduceResult) { r.n++; r.res = res }

func (c *cluster) send(s batchSpec) *result {
	c.t.Helper()
	r := &result{}
	c.leader.p.Produce(makeBatch(c.t, s), r.done)
	return r
}

func (r *result) want(t *testing.T, offset int64, err error) {
	t.Helper()
	switch {
	case r.n != 1:
		t.Fatalf("done called %d times", r.n)
	case err == nil && (r.res.Err != nil || r.res.BaseOffset != offset):
		t.Fatalf("got offset %d, %v; want %d", r.res.BaseOffset, r.res.Err, offset)
	case err != nil && !errors.Is(r.res.Err, err):
		t.Fatalf("got offset %d, %v; want %v", r.res.BaseOffset, r.res.Err, err)
	}
}
