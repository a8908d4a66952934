package record

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"testing"
)

// batchOf returns a batch of size bytes with a correct length and CRC. Its other bytes are random.
func batchOf(t testing.TB, rng *rand.Rand, size int) []byte {
	t.Helper()
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(rng.Uint32())
	}
	b[posMagic] = MagicV2
	b, err := seal(b)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// FuzzChecksum compares Checksum with the sum of all bytes. They are equal unless a batch has a
// wrong CRC.
func FuzzChecksum(f *testing.F) {
	f.Add([]byte(nil), []byte(nil), uint64(1), uint8(0))
	f.Add([]byte(nil), []byte("rest"), uint64(2), uint8(5))
	f.Add([]byte("before"), []byte(nil), uint64(3), uint8(3))
	f.Add([]byte(nil), make([]byte, BatchOverhead), uint64(4), uint8(1))
	f.Add([]byte(nil), batchOf(f, rand.New(rand.NewPCG(1, 1)), combineFrom)[:combineFrom-1], uint64(5), uint8(2))
	for seed := range uint64(30) {
		f.Add([]byte(nil), []byte(nil), seed, uint8(seed%7))
	}
	f.Fuzz(func(t *testing.T, before, after []byte, seed uint64, batches uint8) {
		rng := rand.New(rand.NewPCG(seed, 0))
		b := bytes.Clone(before)
		for range batches % 8 {
			size := BatchOverhead + rng.IntN(300)
			if rng.IntN(2) == 0 {
				size = combineFrom - 2 + rng.IntN(4*combineFrom)
			}
			b = append(b, batchOf(t, rng, size)...)
		}
		b = append(b, after...)
		damaged := false
		err := Each(b, func(_ Header, batch []byte) error {
			_, err := Check(batch)
			damaged = damaged || errors.Is(err, ErrCorrupt)
			return nil
		})
		if err == nil && damaged {
			return // before and after have made a batch with a wrong CRC
		}
		if got, want := Checksum(b), crc32.Checksum(b, castagnoli); got != want {
			t.Fatalf("%d bytes: %08x, want %08x", len(b), got, want)
		}
	})
}

// Whoever reads a batch that was corrupted in memory must find that.
func TestChecksumIsThatOfTheSoundBytes(t *testing.T) {
	rng := rand.New(rand.NewPCG(7, 7))
	large := combineFrom + 100
	b := bytes.Join([][]byte{batchOf(t, rng, 200), batchOf(t, rng, large), batchOf(t, rng, large)}, nil)
	want := crc32.Checksum(b, castagnoli)
	for _, at := range []int{posAttributes, posCount, BatchOverhead, large - 1} {
		bad := bytes.Clone(b)
		bad[200+at] ^= 0x10
		if got := Checksum(bad); got != want {
			t.Errorf("byte %d damaged: %08x, want %08x", at, got, want)
		}
	}
	bad := bytes.Clone(b)
	bad[200+posCRC] ^= 0x10
	if Checksum(bad) == crc32.Checksum(bad, castagnoli) {
		t.Error("a damaged CRC has the checksum of the damaged bytes")
	}
}

func TestChecksumAllocatesNothing(t *testing.T) {
	b := batchOf(t, rand.New(rand.NewPCG(1, 2)), 2*combineFrom)
	for _, b := range [][]byte{b, b[1:], nil} {
		if n := testing.AllocsPerRun(100, func() { Checksum(b) }); n != 0 {
			t.Errorf("%d bytes: %v allocations", len(b), n)
		}
	}
}

// BenchmarkChecksum compares Checksum with the sum of all bytes, for an entry of 1 MiB with batches
// of one size.
func BenchmarkChecksum(b *testing.B) {
	for _, size := range []int{1 << 10, 4 << 10, 8 << 10, 16 << 10, 1 << 20} {
		batch := batchOf(b, rand.New(rand.NewPCG(1, 2)), size)
		entry := bytes.Repeat(batch, 1<<20/size)
		for name, sum := range map[string]func([]byte) uint32{
			"combined": Checksum, "summed": func(b []byte) uint32 { return crc32.Checksum(b, castagnoli) },
		} {
			b.Run(fmt.Sprintf("%dKiB/%s", size>>10, name), func(b *testing.B) {
				b.SetBytes(int64(len(entry)))
				for b.Loop() {
					sum(entry)
				}
			})
		}
	}
}
