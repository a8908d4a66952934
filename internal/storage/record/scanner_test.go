package record

import (
	"bytes"
	"slices"
	"testing"
)

// scanAll returns how many intact batches a Scanner finds in b, which it gets in pieces of a size.
func scanAll(b []byte, size int) (batches int) {
	var s Scanner
	for piece := range slices.Chunk(b, size) {
		for len(piece) > 0 {
			rest, _, complete, err := s.Scan(piece)
			if err != nil {
				return batches
			}
			if complete {
				batches++
			}
			piece = rest
		}
	}
	return batches
}

func TestAScannerAgreesWithCheck(t *testing.T) {
	one := build(t, 0, sample(3))
	two := bytes.Repeat(one, 2)

	for size := 1; size <= len(two); size++ {
		if got := scanAll(two, size); got != 2 {
			t.Fatalf("pieces of %d bytes: %d batches", size, got)
		}
	}

	for at := range one {
		flipped := bytes.Clone(one)
		flipped[at] ^= 0x80
		_, err := Check(flipped)
		if intact := scanAll(flipped, 7) == 1; intact != (err == nil) {
			t.Errorf("byte %d: intact %v, but Check says %v", at, intact, err)
		}
	}
}
