package share

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestRangesAgreeWithAnArray(t *testing.T) {
	const n = 20 * maxBlock
	rng := rand.New(rand.NewPCG(1, 0))
	var r ranges[int]
	var model [n]int
	most := 0
	for step := range 5000 {
		length := int64(2)
		if step%1000 > 990 { // across several blocks
			length = n / 2
		}
		first := rng.Int64N(n)
		end, v := min(first+1+rng.Int64N(length), n), rng.IntN(3)
		r.set(first, end, v)
		for i := first; i < end; i++ {
			model[i] = v
		}
		most = max(most, len(r.blocks))

		var want []run[int]
		for i, v := range model {
			if i > 0 && v != 0 && v == model[i-1] {
				want[len(want)-1].end++
			} else if v != 0 {
				want = append(want, run[int]{int64(i), int64(i) + 1, v})
			}
		}
		if got := slices.Collect(r.all()); !slices.Equal(got, want) || r.runs != len(want) {
			t.Fatalf("step %d: %d runs %v, want %v", step, r.runs, got, want)
		}
		at := rng.Int64N(n)
		if v, next := r.at(at); v != model[at] || next < n && (model[next-1] != v || model[next] == v) {
			t.Fatalf("step %d: offset %d has %d up to %d, want %d", step, at, v, next, model[at])
		}
		if len(r.blocks) > r.runs/minBlock+1 {
			t.Fatalf("step %d: %d blocks for %d runs", step, len(r.blocks), r.runs)
		}
	}
	if most < 5 {
		t.Errorf("there were never more than %d blocks", most)
	}
}
