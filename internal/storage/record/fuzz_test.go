package record

import (
	"encoding/binary"
	"errors"
	"runtime"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

// FuzzRecompress recompresses batches of any codec and any content. The result is an error, or a
// sound batch in the other codec with as many records, and never more than the limit is
// decompressed.
func FuzzRecompress(f *testing.F) {
	for _, c := range codecs {
		b := build(f, c, sample(3))
		f.Add(byte(c), byte(Zstd), b[BatchOverhead:], int32(3))
		f.Add(byte(c), byte(None), b[BatchOverhead:len(b)-1], int32(3))
	}
	for i, b := range clientBatches() {
		f.Add(b[22], byte(i%5), b[BatchOverhead:], int32(3))
	}
	frame := build(f, None, sample(1))[:BatchOverhead]
	f.Fuzz(func(t *testing.T, from, to byte, body []byte, count int32) {
		batch := rebody(frame, Codec(from&attrCodec), body)
		binary.BigEndian.PutUint32(batch[23:], uint32(count-1))
		binary.BigEndian.PutUint32(batch[57:], uint32(count))
		if _, err := Check(batch); err != nil {
			return // callers of Recompress have checked that
		}
		const limit = 256 << 10
		target := Codec(to % 5)
		out, found, err := Recompress(batch, target, Levels{}, limit, limit, anything)
		if found.Scattered && err == nil {
			out, err = Renumber(batch, target, Levels{}, limit, limit)
		}
		if err != nil {
			if !errors.Is(err, ErrInvalid) && !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrTooLarge) {
				t.Fatalf("untyped: %v", err)
			}
			return
		}
		h, err := Check(out)
		if err != nil || h.Codec() != target || h.Count != count {
			t.Fatalf("%+v, %v", h, err)
		}
		n := int32(0)
		err = Records(out, limit, func(r Record) error {
			if n++; r.OffsetDelta != n-1 {
				t.Fatalf("record %d has offset %d", n-1, r.OffsetDelta)
			}
			return nil
		})
		if err != nil || n != count {
			t.Fatalf("%d records of %d, %v", n, count, err)
		}
	})
}

// Recompress refuses a batch whose header claims more records than there are. Otherwise the batch
// would take offsets that no record has, and consumers would stop there.
func TestRecompressCountsTheRecords(t *testing.T) {
	for _, c := range codecs {
		b := build(t, c, sample(3))
		binary.BigEndian.PutUint32(b[57:], 4)
		if _, _, err := Recompress(b, None, Levels{}, 1<<20, 1<<20, anything); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: four records claimed, three there: %v", c, err)
		}
	}
}

func compressed(t testing.TB, c Codec, b []byte) []byte {
	t.Helper()
	out, err := compress(c, nil, b)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// bomb returns a batch of one record with size zeros, which compress to a thousandth.
func bomb(t testing.TB, c Codec, size int) []byte {
	t.Helper()
	b := NewBuilder()
	b.Codec = None
	b.Add(1, nil, make([]byte, size))
	plain, err := b.Build()
	if err != nil {
		t.Fatal(err)
	}
	return rebody(plain, c, compressed(t, c, plain[BatchOverhead:]))
}

// allocated returns how many bytes fn allocates, including those that are freed meanwhile.
func allocated(fn func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	fn()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// A small batch that becomes large when decompressed is refused at the limit. Until then it takes
// the memory of the codec's windows, and not that of its content.
func TestDecompressionBombsTakeTheMemoryOfAWindow(t *testing.T) {
	long.OneThread(t)
	const size, limit = 60 << 20, 4 << 20
	for _, c := range []Codec{Gzip, Snappy, LZ4, Zstd} {
		b := bomb(t, c, size)
		for range 2 { // the second time, readers are reused
			got := allocated(func() {
				if _, _, err := Recompress(b, LZ4, Levels{}, limit, limit, anything); !errors.Is(err, ErrTooLarge) {
					t.Errorf("%s: %v", c, err)
				}
			})
			if got > 24<<20 {
				t.Errorf("%s: %d bytes became %d MiB of memory", c, len(b), got>>20)
			}
			got = allocated(func() {
				if err := Records(b, limit, func(Record) error { return nil }); !errors.Is(err, ErrTooLarge) {
					t.Errorf("%s: %v", c, err)
				}
			})
			if got > 24<<20 {
				t.Errorf("%s: records of %d bytes took %d MiB of memory", c, len(b), got>>20)
			}
		}
	}
}

// A few bytes can claim a huge window, block or content. No more memory is allocated for them than
// the largest window or block that the format allows.
func TestClaimsInCompressedBytesAreBounded(t *testing.T) {
	plain := build(t, None, sample(1))
	for name, c := range map[string]struct {
		codec Codec
		body  []byte
	}{
		"zstd window of 3.75 TiB":       {Zstd, []byte{0x28, 0xb5, 0x2f, 0xfd, 0x00, 0xff, 1, 0, 0}},
		"zstd window of 128 MiB":        {Zstd, []byte{0x28, 0xb5, 0x2f, 0xfd, 0x00, 0x88, 1, 0, 0}},
		"zstd content of 2^63":          {Zstd, []byte{0x28, 0xb5, 0x2f, 0xfd, 0xe0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f, 1, 0, 0}},
		"snappy block of 4 GiB":         {Snappy, []byte{0xff, 0xff, 0xff, 0xff, 0x0f, 1, 2, 3}},
		"snappy frame of 2 GiB":         {Snappy, append(compressed(t, Snappy, nil), 0x7f, 0xff, 0xff, 0xff, 'a')},
		"lz4 blocks of 4 MiB, none":     {LZ4, []byte{0x04, 0x22, 0x4d, 0x18, 0x64, 0x70, 0xb9, 0xff, 0xff, 0x3f, 0x00}},
		"lz4 content of 2^63":           {LZ4, []byte{0x04, 0x22, 0x4d, 0x18, 0x6c, 0x40, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f, 0, 0, 0, 0, 0}},
		"gzip with a header of nothing": {Gzip, []byte{0x1f, 0x8b, 8, 0xff, 0, 0, 0, 0, 0, 0, 0xff, 0xff}},
	} {
		b := rebody(plain, c.codec, c.body)
		got := allocated(func() {
			if err := Records(b, 64<<20, func(Record) error { return nil }); err == nil {
				t.Errorf("%s: accepted", name)
			}
		})
		if got > 10<<20 {
			t.Errorf("%s: %d KiB of memory for %d bytes", name, got>>10, len(c.body))
		}
		t.Logf("%s: %d KiB", name, got>>10)
	}
}
