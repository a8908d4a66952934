package engine

import (
	cryptorand "crypto/rand"
	"math/rand/v2"
	"sync"
	"time"
)

// seededReader stands in for crypto/rand.Reader, which raft draws its election jitter from.
type seededReader struct{ r *rand.ChaCha8 }

// Read implements io.Reader.
func (s seededReader) Read(b []byte) (int, error) { return s.r.Read(b) }

// one allows one run at a time in a process, because crypto/rand.Reader belongs to the whole
// process.
var one sync.Mutex

// SeedRandom replaces crypto/rand.Reader by one that the seed decides, and returns a function that
// restores it.
func SeedRandom(seed uint64) func() {
	var key [32]byte
	for i := range 8 {
		key[i] = byte(seed >> (8 * i))
	}
	one.Lock()
	old := cryptorand.Reader
	cryptorand.Reader = seededReader{rand.NewChaCha8(key)}
	return func() {
		cryptorand.Reader = old
		one.Unlock()
	}
}

// Pick draws one of several values.
func Pick[T any](r *rand.Rand, of ...T) T { return of[r.IntN(len(of))] }

// RandStreams returns a function that makes independent sources of random numbers from one seed.
func RandStreams(seed uint64) func(stream uint64) *rand.Rand {
	return func(stream uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, stream)) }
}

// UpTo draws a duration in [0, d].
func UpTo(r *rand.Rand, d time.Duration) time.Duration { return time.Duration(r.Int64N(int64(d) + 1)) }

// Between draws a duration in [lo, hi].
func Between(r *rand.Rand, lo, hi time.Duration) time.Duration { return lo + UpTo(r, hi-lo) }
