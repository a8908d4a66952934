package history

import (
	"cmp"
	"slices"
)

// Bucket counts the requests that took between Low and High seconds. For those beyond the highest bound, both are that
// bound.
type Bucket struct {
	Low, High float64
	Count     uint64
}

func compareBounds(a, b Bucket) int {
	return cmp.Or(cmp.Compare(a.High, b.High), cmp.Compare(a.Low, b.Low))
}

// Histogram has buckets in ascending order. Nodes exchange histograms, because their percentiles can't be combined.
type Histogram []Bucket

// since returns the requests that were counted after an earlier state of h, without empty buckets.
func (h Histogram) since(before Histogram) Histogram {
	var added Histogram
	for i, b := range h {
		if i < len(before) {
			b.Count -= min(before[i].Count, b.Count)
		}
		if b.Count > 0 {
			added = append(added, b)
		}
	}
	return added
}

// add counts the requests of another histogram in h too.
func (h *Histogram) add(other Histogram) {
	for _, b := range other {
		i, found := slices.BinarySearchFunc(*h, b, compareBounds)
		if found {
			(*h)[i].Count += b.Count
		} else {
			*h = slices.Insert(*h, i, b)
		}
	}
}

// Quantile estimates the seconds within which the fraction q of the requests ended, as Prometheus's histogram_quantile
// does. It returns Unknown if there were no requests.
func (h Histogram) Quantile(q float64) float64 {
	var total uint64
	for _, b := range h {
		total += b.Count
	}

	rank := q * float64(total)
	for _, b := range h {
		count := float64(b.Count)
		if count > 0 && rank <= count {
			return b.Low + (b.High-b.Low)*rank/count
		}
		rank -= count
	}
	return Unknown
}

// latency returns a histogram for each point of a query. r.mu must be held.
func (r *Recorder) latency(q Query) *[Points]Histogram {
	var all [Points]Histogram
	for p := range all {
		all[p] = r.columnBefore(q.End, Points-1-p).latency
	}
	return &all
}

// addLatency adds the latency in a node's answer to a.
func (a *Answer) addLatency(from *Answer) {
	for p, h := range from.Latency {
		a.Latency[p].add(h)
	}
}
