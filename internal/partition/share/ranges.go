package share

import (
	"iter"
	"math"
	"slices"
	"sort"
)

// run maps the offsets in [first, end) to one value.
type run[V comparable] struct {
	first, end int64
	v          V
}

// ranges is a run-length encoded map from offsets to values. Its runs are sorted, none has the zero
// value, and adjacent runs have different values. So equal maps have equal runs. The runs are
// stored in blocks, so that a change moves only the runs near it.
type ranges[V comparable] struct {
	blocks []block[V] // only the last one can have fewer than minBlock runs
	runs   int
}

// minBlock and maxBlock bound a block's size. A block is split once it has more than maxBlock runs, and
// joins the next one below minBlock.
const minBlock, maxBlock = 16, 64

// blockAfter returns the index of the first block that ends above offset, or else of the last one.
func (r *ranges[V]) blockAfter(offset int64) int {
	return sort.Search(len(r.blocks)-1, func(i int) bool {
		b := r.blocks[i]
		return b[len(b)-1].end > offset
	})
}

// at returns the value of an offset, and the next offset with another value.
func (r *ranges[V]) at(offset int64) (v V, end int64) {
	if r.runs == 0 {
		return v, math.MaxInt64
	}
	return r.blocks[r.blockAfter(offset)].at(offset)
}

// set gives a value to the offsets in [first, end).
func (r *ranges[V]) set(first, end int64, v V) {
	if first >= end {
		return
	}
	if r.blocks == nil {
		r.blocks = make([]block[V], 1)
	}
	i, j := r.blockAfter(first-1), r.blockAfter(end)
	for _, b := range r.blocks[i : j+1] {
		r.runs -= len(b)
	}
	b := r.blocks[i]
	if j > i { // The blocks between these two are overwritten whole.
		b = append(b, r.blocks[j]...)
	}
	b.set(first, end, v)
	r.runs += len(b)
	if len(b) < minBlock && j+1 < len(r.blocks) {
		j++
		b = append(b, r.blocks[j]...)
	}
	if half := len(b) / 2; len(b) > maxBlock {
		r.blocks = slices.Replace(r.blocks, i, j+1, slices.Clone(b[:half]), slices.Clone(b[half:]))
	} else {
		r.blocks = slices.Replace(r.blocks, i, j+1, b)
	}
}

// all yields the runs. The caller must not change them meanwhile.
func (r *ranges[V]) all() iter.Seq[run[V]] {
	return func(yield func(run[V]) bool) {
		for _, b := range r.blocks {
			for _, x := range b {
				if !yield(x) {
					return
				}
			}
		}
	}
}

// pieces yields the offsets in [first, end) in pieces of one value, which may be the zero value.
// The caller may set each piece that it gets.
func (r *ranges[V]) pieces(first, end int64) iter.Seq[run[V]] {
	return func(yield func(run[V]) bool) {
		for at := first; at < end; {
			v, next := r.at(at)
			if !yield(run[V]{at, min(next, end), v}) {
				return
			}
			at = next
		}
	}
}

// block has consecutive runs of a ranges.
type block[V comparable] []run[V]

// after returns the index of the first run that ends above offset.
func (r block[V]) after(offset int64) int {
	return sort.Search(len(r), func(i int) bool { return r[i].end > offset })
}

// at returns the value of an offset, and the next offset with another value.
func (r block[V]) at(offset int64) (v V, end int64) {
	switch i := r.after(offset); {
	case i == len(r):
		return v, math.MaxInt64
	case r[i].first > offset:
		return v, r[i].first
	default:
		return r[i].v, r[i].end
	}
}

// set gives a value to the offsets in [first, end).
func (r *block[V]) set(first, end int64, v V) {
	all := *r
	i := all.after(first - 1) // all[i:j] overlap or touch the offsets
	j := i
	for j < len(all) && all[j].first <= end {
		j++
	}
	var zero V
	with := make([]run[V], 0, 3)
	add := func(x run[V]) {
		switch n := len(with); {
		case x.first >= x.end || x.v == zero:
		case n > 0 && with[n-1].end == x.first && with[n-1].v == x.v:
			with[n-1].end = x.end
		default:
			with = append(with, x)
		}
	}
	if i < j {
		add(run[V]{all[i].first, first, all[i].v})
	}
	add(run[V]{first, end, v})
	if i < j {
		add(run[V]{end, all[j-1].end, all[j-1].v})
	}
	if *r = slices.Replace(all, i, j, with...); cap(*r) > 4*len(*r)+16 {
		*r = append(block[V](nil), *r...)
	}
}
