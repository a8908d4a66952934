package share

import (
	"math"
	"slices"
	"sort"
)

// run gives a value to the offsets from first to below end.
type run[V comparable] struct {
	first, end int64
	v          V
}

// ranges maps offsets to values. Its runs ascend, none has the zero value, and neighbours that
// touch differ. So equal mappings have equal runs.
type ranges[V comparable] []run[V]

// after returns the index of the first run that ends above offset.
func (r ranges[V]) after(offset int64) int {
	return sort.Search(len(r), func(i int) bool { return r[i].end > offset })
}

// at returns the value of an offset, and the next offset with another value.
func (r ranges[V]) at(offset int64) (v V, end int64) {
	switch i := r.after(offset); {
	case i == len(r):
		return v, math.MaxInt64
	case r[i].first > offset:
		return v, r[i].first
	default:
		return r[i].v, r[i].end
	}
}

// set gives a value to the offsets from first to below end.
func (r *ranges[V]) set(first, end int64, v V) {
	if first >= end {
		return
	}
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
		*r = append(ranges[V](nil), *r...)
	}
}

// update replaces the value of each offset from first to below end by the result of f.
func (r *ranges[V]) update(first, end int64, f func(V) V) {
	for first < end {
		v, next := r.at(first)
		next = min(next, end)
		if w := f(v); w != v {
			r.set(first, next, w)
		}
		first = next
	}
}
