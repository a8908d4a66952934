package partition

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/chronik-go/chronik/internal/storage/batchgen"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// content is what makeBatch puts into a batch.
func (s batchSpec) content() batchgen.Content {
	c := batchgen.Plain()
	if s.producer > 0 {
		c.ID, c.Epoch, c.Sequence = s.producer, s.epoch, s.seq
	}
	if s.ts == 0 {
		s.ts = 1_700_000_000_000
	}
	for i := range max(s.records, 1) {
		c.Records = append(c.Records, batchgen.Record{Key: fmt.Appendf(nil, "k%d", i), Value: fmt.Appendf(nil, "v%d-%s", i, s.value), Time: s.ts + int64(i)})
	}
	return c
}

// A stored header agrees with the records, whatever the client had written into it, because
// lookups, retention and compaction rely on it.
func TestStoredHeadersAreTrue(t *testing.T) {
	for _, compressed := range []bool{false, true} {
		c := newCluster(t, 2, func(c *cluster) { c.cfg.Recompress, c.cfg.Compression = compressed, record.LZ4 })
		c.elect(0, false)
		want := batchSpec{records: 3}.content().Records
		for i, s := range batchgen.Shapes() {
			var r result
			c.leader.p.Produce(s.Batch(batchSpec{records: 3}.content()), r.done)
			c.flow()
			if r.n != 1 || s.Valid && r.res.Err != nil {
				t.Fatalf("%s: %d answers, %v", s.Name, r.n, r.res.Err)
			}
			if r.res.Err != nil {
				if p := c.leader.p; len(c.leader.queue) != 0 || p.backlog.Bytes() != 0 {
					t.Fatalf("%s: refused, and something was enqueued", s.Name)
				}
				continue
			}
			res, err := c.leader.p.Fetch(FetchRequest{Offset: r.res.BaseOffset, MaxBytes: 1 << 20, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1})
			if err != nil {
				t.Fatal(err)
			}
			h, err := record.Validate(res.Records)
			if err != nil {
				t.Fatalf("%s: %v", s.Name, err)
			}
			n, latest := 0, record.NoTimestamp
			err = record.Records(res.Records, 1<<20, func(rec record.Record) error {
				if int(rec.OffsetDelta) != n || s.Valid && (!bytes.Equal(rec.Value, want[n].Value) || rec.Timestamp != want[n].Time) {
					t.Errorf("%s: record %d is %+v", s.Name, n, rec)
				}
				n++
				latest = max(latest, rec.Timestamp)
				return nil
			})
			if _, horizon := h.DeleteHorizon(); err != nil || n != int(h.Count) || h.MaxTimestamp != latest || horizon || h.TimestampType() != record.CreateTime {
				t.Errorf("%s (%d): %d records until %d, %v; the header says %+v", s.Name, i, n, latest, err, h)
			}
		}
	}
}

// A batch is refused for a timestamp that is too far ahead only if a record has it. Leaving the
// largest timestamp out of the header does not get such a record accepted, and a batch is not
// refused if its header alone is wrong.
func TestTimesAreTheRecordsOwn(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	now := c.clk.Now().UnixMilli()
	for _, s := range batchgen.Valid() {
		var early, late result
		c.leader.p.Produce(s.Batch(batchSpec{records: 2, ts: now}.content()), early.done)
		c.leader.p.Produce(s.Batch(batchSpec{records: 2, ts: now + 3_600_000}.content()), late.done) // the second is a millisecond too late
		c.flow()
		var re *RecordErrors
		if early.res.Err != nil || !errors.Is(late.res.Err, ErrInvalidTimestamp) ||
			!errors.As(late.res.Err, &re) || len(re.Records) != 1 || re.Records[0].Index != 1 {
			t.Errorf("%s: %v, %v", s.Name, early.res.Err, late.res.Err)
		}
	}
}

func TestKeysAreAskedForInEveryCodec(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.cfg.RequireKeys = true })
	c.elect(0, false)
	for _, s := range batchgen.Valid() {
		content := batchSpec{records: 100}.content()
		var keyed, unkeyed result
		c.leader.p.Produce(s.Batch(content), keyed.done)
		content.Records[70].Key = nil
		c.leader.p.Produce(s.Batch(content), unkeyed.done)
		c.flow()
		var re *RecordErrors
		if keyed.res.Err != nil || !errors.Is(unkeyed.res.Err, ErrInvalidRecord) ||
			!errors.As(unkeyed.res.Err, &re) || len(re.Records) != 1 || re.Records[0].Index != 70 {
			t.Errorf("%s: %v, %v", s.Name, keyed.res.Err, unkeyed.res.Err)
		}
	}
}

// FuzzProduce sends batches of every shape, with changed bytes and right CRCs. What is acknowledged
// can be read to its end, and its header agrees with its records.
func FuzzProduce(f *testing.F) {
	for i, s := range batchgen.Shapes() {
		f.Add(s.Batch(batchSpec{records: 3}.content()), i%3 == 0, i%4 == 0)
	}
	f.Fuzz(func(t *testing.T, data []byte, recompress, appendTime bool) {
		c := newCluster(t, 1, func(c *cluster) {
			c.cfg.Recompress, c.cfg.Compression, c.cfg.TimestampBeforeMaxMs = recompress, record.Zstd, math.MaxInt64
			if appendTime {
				c.cfg.TimestampType = LogAppendTime
			}
		})
		c.elect(0, false)
		var r result
		c.leader.p.Produce(resealedBatches(data), r.done)
		c.flow()
		if r.n != 1 {
			t.Fatalf("%d answers", r.n)
		}
		if r.res.Err != nil {
			return
		}
		stored := c.leader.contents()
		h, err := record.Validate(stored)
		if err != nil {
			t.Fatal(err)
		}
		n, latest := int32(0), record.NoTimestamp
		err = record.Records(stored, record.MaxInflated, func(rec record.Record) error {
			if rec.OffsetDelta != n {
				t.Fatalf("record %d has offset %d", n, rec.OffsetDelta)
			}
			n++
			latest = max(latest, rec.Timestamp)
			return nil
		})
		if err != nil || n != h.Count || latest != h.MaxTimestamp {
			t.Fatalf("%d records until %d, %v; the header says %+v", n, latest, err, h)
		}
	})
}

// If a leadership ends before a batch is in the log, the broker sends the batch to the next leader.
// It then has the offset, epoch and time of the former one.
func TestAStampedBatchMayComeAgain(t *testing.T) {
	for _, codec := range []record.Codec{record.None, record.Zstd} {
		c := newCluster(t, 2, func(c *cluster) { c.cfg.TimestampType = LogAppendTime })
		c.elect(0, false)
		c.fill(3)
		b := makeBatch(t, batchSpec{records: 2, codec: codec})
		record.SetOffset(b, 17, 1)
		record.SetAppendTime(b, 5)
		var r result
		c.leader.p.Produce(b, r.done)
		c.flow()
		r.want(t, c.leader.p.HighWatermark()-2, nil)
		if r.res.AppendTime != c.clk.Now().UnixMilli() {
			t.Errorf("%s: append time %d", codec, r.res.AppendTime)
		}
	}
}

// The limits on pending writes and on the log's cache count the length of a batch.
func TestARecompressedBatchKeepsNoSpareCapacity(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.cfg.Recompress, c.cfg.Compression = true, record.Zstd })
	c.elect(0, false)
	in := record.NewBuilder()
	in.Add(1_700_000_000_000, nil, make([]byte, 500_000))
	plain, err := in.Build()
	if err != nil {
		t.Fatal(err)
	}
	if b, _, err := c.leader.m.admit(plain, &c.cfg, nil, nil); err != nil || cap(b) > 2*len(b) {
		t.Errorf("%d bytes keep %d: %v", len(b), cap(b), err)
	}
}
