package segment

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

func TestReadersOfTheSameNewBatchesShareOneRead(t *testing.T) {
	h := history(20, 100)
	r := inMemory(Config{}).append(h[0])
	recent := new(Recent)

	for _, batch := range h[1:] {
		r.append(batch)
		q := Request{Offset: header(batch).BaseOffset, Limit: all, MaxBytes: 1 << 20, Recent: recent}
		for reader := range 3 {
			before := r.disk.read.Load()
			got, next, err := r.Read(q)
			if err != nil || !bytes.Equal(got, batch) || next != endOf(batch) {
				t.Fatalf("reader %d at %d: %d bytes up to %d: %v", reader, q.Offset, len(got), next, err)
			}
			if read := r.disk.read.Load() - before; reader > 0 && read > 0 {
				t.Errorf("reader %d at %d has read %d bytes from the file", reader, q.Offset, read)
			}
			clear(got) // The batches belong to the caller.
		}
	}
}

// The logs have the same segment ids and positions, but other records.
func TestSharedReadsAgreeWithPlainOnes(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	recent := new(Recent)
	var logs []*replica
	for _, valueBytes := range []int{100, 150} {
		r := inMemory(Config{})
		r.env.NewID = func() uint64 { return 7 }
		logs = append(logs, r.append(history(12, valueBytes)...))
	}

	for range 5000 {
		r := logs[rng.IntN(len(logs))]
		end := r.State().End
		q := Request{Offset: rng.Int64N(end), Limit: rng.Int64N(2 * end), MaxBytes: rng.IntN(3000), Exact: rng.IntN(2) == 0}
		want, wantNext, err := r.Read(q)
		check(err)

		q.Recent = recent
		got, next, err := r.Read(q)
		if err != nil || !bytes.Equal(got, want) || next != wantNext {
			t.Fatalf("%+v: %d bytes up to %d, want %d up to %d: %v", q, len(got), next, len(want), wantNext, err)
		}
	}
}
