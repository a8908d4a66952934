package engine

import (
	"encoding/binary"
	"fmt"
	"time"
)

// trace is a hash of everything that happens in a run, in order. Two runs with the same hash are
// the same run. It also passes the events on as lines of text, if a sink is set.
type trace struct {
	Hash
	sink func(string) // nil disables the lines, not the hash
}

// Hash is a fast hash of numbers and bytes. It is the same on every machine. The zero hash is ready
// for use.
type Hash struct{ Sum uint64 }

// Mix adds numbers to the hash. It does FNV's step on whole words, and then a shift so that high
// bits change low ones.
func (t *Hash) Mix(values ...uint64) {
	for _, v := range values {
		t.Sum = (t.Sum ^ v) * 0x100000001b3
		t.Sum ^= t.Sum >> 29
	}
}

// mixString adds a string to the hash.
func (t *Hash) mixString(s string) { t.MixBytes([]byte(s)) }

// MixBytes adds bytes and their number to the hash.
func (t *Hash) MixBytes(b []byte) {
	sum := (t.Sum ^ uint64(len(b))) * 0x100000001b3
	for ; len(b) >= 8; b = b[8:] {
		sum = (sum ^ binary.LittleEndian.Uint64(b)) * 0x100000001b3
		sum ^= sum >> 29
	}
	for _, c := range b {
		sum = (sum ^ uint64(c)) * 0x100000001b3
		sum ^= sum >> 29
	}
	t.Sum = sum
}

// print writes a line to the sink. The caller has already added the event to the hash.
func (t *trace) print(at time.Duration, text string) {
	if t.sink != nil {
		t.sink(fmt.Sprintf("%10.3fms %s", float64(at.Microseconds())/1000, text))
	}
}
