package crc

import (
	"hash/crc32"
	"math/rand/v2"
	"testing"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func TestCombineIsTheSumOfBothParts(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	b := make([]byte, 17<<20)
	for i := range b {
		b[i] = byte(rng.Uint32())
	}
	check := func(b []byte, cut int) {
		t.Helper()
		got := Combine(crc32.Checksum(b[:cut], castagnoli), crc32.Checksum(b[cut:], castagnoli), len(b)-cut)
		if want := crc32.Checksum(b, castagnoli); got != want {
			t.Fatalf("%d and %d bytes: %08x, want %08x", cut, len(b)-cut, got, want)
		}
	}
	for _, n := range []int{0, 1, 2, 255, 256, 257, 65535, 65536, 65537} {
		check(b[:n], 0)
		check(b[:n], n)
		check(b[:n+3], 3)
	}
	for range 500 {
		n := rng.IntN(1 << rng.IntN(18))
		check(b[:n], rng.IntN(n+1))
	}
	check(b, 5) // the length has four digits
}

func BenchmarkCombine(b *testing.B) {
	sum := uint32(1)
	for b.Loop() {
		sum = Combine(sum, 7, 1_000_003)
	}
}
