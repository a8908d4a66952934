package segment

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"log/slog"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/compact"
)

// rebody replaces a batch's body, codec and number of records, and corrects its length and CRC.
func rebody(b []byte, codec record.Codec, count int32, body []byte) []byte {
	out := append(bytes.Clone(b[:record.BatchOverhead]), body...)
	be := binary.BigEndian
	be.PutUint32(out[8:], uint32(len(out)-record.LogOverhead))
	be.PutUint16(out[21:], uint16(codec))
	be.PutUint32(out[23:], uint32(count-1))
	be.PutUint32(out[57:], uint32(count))
	return resum(out)
}

func gzipped(t testing.TB, b []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	if _, err := w.Write(b); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// wide compresses with a window that is too large for decoders with default settings.
func wide(t testing.TB, b []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w, err := zstd.NewWriter(&out, zstd.WithWindowSize(zstd.MaxWindowSize), zstd.WithEncoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range [][]byte{b[:5], b[5:]} { // in two writes, so that the frame does not know its size and names a window
		if _, err := w.Write(part); err != nil {
			t.Fatal(err)
		}
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// unreadable lists batches that older releases have acknowledged although nobody can read them: the
// CRC is right, but the content is not.
var unreadable = []struct {
	name string
	make func(t testing.TB, b []byte) []byte
}{
	{"gzip that is none", func(_ testing.TB, b []byte) []byte { return rebody(b, record.Gzip, 3, b[record.BatchOverhead:]) }},
	{"snappy that is none", func(_ testing.TB, b []byte) []byte { return rebody(b, record.Snappy, 3, b[record.BatchOverhead:]) }},
	{"lz4 that is none", func(_ testing.TB, b []byte) []byte { return rebody(b, record.LZ4, 3, b[record.BatchOverhead:]) }},
	{"zstd that is none", func(_ testing.TB, b []byte) []byte { return rebody(b, record.Zstd, 3, b[record.BatchOverhead:]) }},
	{"compressed twice", func(t testing.TB, b []byte) []byte {
		return rebody(b, record.Gzip, 3, gzipped(t, gzipped(t, b[record.BatchOverhead:])))
	}},
	{"fewer records than it says", func(t testing.TB, b []byte) []byte {
		return rebody(b, record.Gzip, 7, gzipped(t, b[record.BatchOverhead:]))
	}},
	{"more records than it says", func(t testing.TB, b []byte) []byte {
		return rebody(b, record.Gzip, 2, gzipped(t, b[record.BatchOverhead:]))
	}},
	{"cut short", func(t testing.TB, b []byte) []byte {
		z := gzipped(t, b[record.BatchOverhead:])
		return rebody(b, record.Gzip, 3, z[:len(z)/2])
	}},
	{"nonsense", func(_ testing.TB, b []byte) []byte {
		return rebody(b, record.None, 3, []byte("\x0eabcdefg\x0eabcdefg\x0eabcdefg"))
	}},
	{"a window beyond all bounds", func(t testing.TB, b []byte) []byte {
		return rebody(b, record.Zstd, 3, wide(t, b[record.BatchOverhead:]))
	}},
}

// A batch with the right CRC is not damaged, whatever its content is. Lookups by time use the
// timestamp in its header, the scrubber and the offline check accept it, and compaction keeps it.
// It is logged once.
func TestABatchThatNobodyCanReadIsNoDamage(t *testing.T) {
	long.OneThread(t)
	for _, kind := range unreadable {
		t.Run(kind.name, func(t *testing.T) {
			o := onDisk(t, Config{SegmentBytes: 1 << 10, IndexIntervalBytes: 300})
			var said bytes.Buffer
			l, err := Open(NewFiles(o.fs, 64), clock.System{}, o.dir, o.cfg, -1, 0, slog.New(slog.NewTextHandler(&said, nil)))
			if err != nil {
				t.Fatal(err)
			}
			now := time.UnixMilli(t0 + 1_000_000)
			var odd []byte
			at := int64(-1)
			for i := range int64(40) {
				b := claims(spread(t, l.EndOffset(), t0+i*1000, record.None), t0+i*1000+500)
				if i == 10 {
					b = kind.make(t, b)
					odd, at = b, l.EndOffset()
				}
				if err := l.AppendDoubtful(b); err != nil {
					t.Fatal(err)
				}
			}
			end := l.EndOffset()
			check := func(when string) {
				t.Helper()
				off, _, _, err := l.OffsetForTimestamp(1, end)
				if err != nil || off < 0 || off > at {
					t.Fatalf("%s: the first record is at %d, %v", when, off, err)
				}
				for ts := t0 - 1; ts < t0+6_000_000; ts += 777_777 {
					if _, _, _, err := l.OffsetForTimestamp(ts, end); err != nil {
						t.Fatalf("%s: by time: %v", when, err)
					}
				}
				if _, _, err := l.MaxTimestamp(end); err != nil {
					t.Fatalf("%s: the largest time: %v", when, err)
				}
				if b, err := l.ReadChecked(at, end, 0, nil); err != nil || !bytes.Equal(b[:len(odd)], odd) {
					t.Fatalf("%s: the batch is not as it was: %v", when, err)
				}
				for c, done := l.Scrub(), false; !done; {
					out, err := c.Step(1 << 20)
					if err != nil || len(out.Lost) > 0 {
						t.Fatalf("%s: scrubbing: %+v, %v", when, out.Lost, err)
					}
					done = out.Done
				}
			}
			check("at first")
			sealActive(t, l)
			if r, err := VerifyDir(o.fs, o.dir, 0, end); err != nil || !r.Sound() || len(r.Notes) > 0 {
				t.Fatalf("verify: %+v, %v", r, err)
			}
			c, err := l.Clean(compact.Options{Limit: math.MaxInt64, Now: now, Map: compact.NewOffsetMap(1 << 16), MaxInflated: 1 << 20, DeleteRetention: time.Minute})
			for done := false; err == nil && !done; {
				done, err = c.Step(1 << 20)
			}
			if err != nil {
				t.Fatalf("compaction: %v", err)
			}
			if p := c.Progress(); p.Opaque != 1 || p.Records < 100 || p.To != end {
				t.Fatalf("%+v", p)
			}
			check("compacted")
			if n := strings.Count(said.String(), "can't be read"); n != 1 || strings.Contains(said.String(), "damage") {
				t.Fatalf("it was told of %d times:\n%s", n, said.String())
			}
			closeLog(t, l)
		})
	}
}

// A lookup by time returns the first offset of an unreadable batch if the timestamp in its header
// matches, because the client may be able to read it.
func TestAnUnreadableBatchIsFoundByItsHeader(t *testing.T) {
	o := onDisk(t, small)
	l := o.open()
	defer closeLog(t, l)
	for i := range int64(5) {
		b := spread(t, 3*i, t0+i*10_000_000, record.None)
		if i == 2 {
			b = claims(rebody(b, record.Gzip, 3, b[record.BatchOverhead:]), -1)
		}
		if err := l.Append(b); err != nil {
			t.Fatal(err)
		}
	}
	for ts, want := range map[int64]rec{t0 + 15_400_001: {6, t0 + 20_000_000}, t0 + 20_000_000: {6, t0 + 20_000_000}, t0 + 20_000_001: {9, t0 + 30_000_000}} {
		if off, got, _, err := l.OffsetForTimestamp(ts, l.EndOffset()); err != nil || off != want.off || got != want.ts {
			t.Errorf("timestamp %d: %d at %d, %v; want %+v", ts, off, got, err, want)
		}
	}
}
