package buffer

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

// Tails and their files always add up to the appended bytes, and the pool gets all its memory back.
func TestATailAndItsFileHoldWhatWasAppended(t *testing.T) {
	type stream struct {
		tail      Tail
		all, file []byte
	}

	for seed := range byte(10) {
		source := rand.NewChaCha8([32]byte{seed})
		random := rand.New(source)
		pool := NewPool(12*PageBytes, 128*PageBytes)
		streams := make([]stream, 3)

		write := func(s *stream, end int) {
			s.file = append(s.file, s.all[len(s.file):end]...)
			s.tail.Written(int64(end))
		}

		for range 300 {
			s := &streams[random.IntN(len(streams))]
			if unwritten := len(s.all) - len(s.file); unwritten > 0 && random.IntN(5) == 0 {
				write(s, len(s.file)+1+random.IntN(unwritten))
			}

			b := make([]byte, 1+random.IntN(5*PageBytes))
			_, _ = source.Read(b)
			kept := s.tail.Append(pool, b, int64(len(s.all)))
			if !kept && len(s.file) < len(s.all) {
				write(s, len(s.all))
			}
			s.all = append(s.all, b...)
			if !kept {
				s.file = append(s.file, b...)
			}

			pos := random.IntN(len(s.all))
			got := make([]byte, random.IntN(len(s.all)-pos+1))
			if inFile := s.tail.Read(got, int64(pos)); inFile > 0 {
				copy(got, s.file[pos:pos+inFile])
			}
			if !bytes.Equal(got, s.all[pos:pos+len(got)]) || pool.Used() > 12*PageBytes {
				t.Fatalf("seed %d: %d bytes from %d are wrong, or %d bytes exceed the limit", seed, len(got), pos, pool.Used())
			}
		}

		for i := range streams {
			streams[i].tail.Abandon()
			streams[i].tail.Abandon()
		}
		if pool.Used() != 0 {
			t.Fatalf("seed %d: %d bytes are still used", seed, pool.Used())
		}
	}
}

func TestWhatIsNotKept(t *testing.T) {
	const piece = 256 << 10
	for _, c := range []struct {
		name       string
		pool       *Pool
		size, kept int
	}{
		{"no pool", nil, 100, 0},
		{"a large append", NewPool(1<<30, piece), 8 << 10, 0},
		{"a full pool", NewPool(64<<10, piece), 1 << 10, 64},
		{"a long tail", NewPool(1<<30, piece), 4 << 10, 256},
	} {
		var tail Tail
		kept := 0
		for tail.Append(c.pool, make([]byte, c.size), int64(kept*c.size)) {
			kept++
		}
		if kept != c.kept {
			t.Errorf("%s: %d appends were kept, want %d", c.name, kept, c.kept)
		}
	}
}

func TestPiecesShrinkAsThePoolRunsOut(t *testing.T) {
	const piece = 256 << 10
	for usedMiB, want := range map[int]int64{0: piece, 56: piece, 60: piece / 2, 62: piece / 4, 64: piece / 16} {
		pool := NewPool(64<<20, piece)
		pool.take(usedMiB << 20 / PageBytes)
		if got := pool.Piece(); got != want {
			t.Errorf("with %d MiB in use a piece has %d bytes, want %d", usedMiB, got, want)
		}
	}
}
