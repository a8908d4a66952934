package segment

import "slices"

// keptSummaries are the summaries of files that Open found lost or cut, and of the files in front
// of lost ones, ascending by offset. Without them a start would take the loss for the work of
// compaction, once a neighbour is restored. So they stay in summaryFile until the files are back,
// a repair has replaced them, or the log start has passed them.
//
// A change needs Log.flushMu and Log.mu.
type keptSummaries []summary

// sumLostFront adds a summary that ends at the offset first, if a lost file began before it and no
// summary ends there or earlier. The recovery point may name that file, or its summary may reach
// beyond first. A start replaces both. start is the log start. It reports whether it has added one.
func (c *checkpoints) sumLostFront(start, first int64) bool {
	if start < 0 || start >= first || c.summaries.endsIn(start, first) {
		return false
	}
	x, ok := c.summaries.around(first)
	x = summary{base: x.base, end: first, tally: untallied}
	if p := c.point; c.hasPoint() && p.offset > start && p.base < first {
		x.base, x.bytes, ok = p.base, p.pos, true
	}
	if ok {
		c.summaries.put(x)
	}
	return ok
}

// keepSummaries finds the summaries that must stay, after all losses have been noted.
func (r *recovery) keepSummaries() {
	l := r.l
	for _, x := range r.summaries.list {
		if len(l.segs) > 0 && r.provesLoss(x) {
			l.kept = append(l.kept, x)
		}
	}
}

// provesLoss reports whether a summary belongs to keptSummaries.
func (r *recovery) provesLoss(x summary) bool {
	segs := r.l.segs
	if x.base < segs[0].base {
		return 0 <= r.logStart && r.logStart < x.end && x.end <= segs[0].base
	}
	i := segmentAt(segs, x.base)
	s := segs[i]
	if i == len(segs)-1 || x.end > min(s.end, r.durable) {
		return false
	}
	if s.base == x.base && (s.size > x.bytes || s.size == x.bytes && s.end == x.end) {
		return false
	}
	return slices.ContainsFunc(r.l.lost, func(y Lost) bool {
		if s.base < x.base {
			return y.From <= x.base && x.end <= y.To
		}
		return y.From <= x.end && x.end <= y.To && y.From < s.end
	})
}

// fit returns the summary to write for a sealed segment: the segment's kept summary, or a new one
// that ends before the next kept summary. The caller holds Log.mu.
func (k keptSummaries) fit(s *segment) summary {
	x := s.summaryLocked()
	next, ok := (&summaries{list: k}).firstFrom(s.base)
	switch {
	case ok && next.base == s.base:
		return next
	case ok && next.base < x.end:
		x.end, x.bytes = next.base, s.size
	}
	return x
}

// overlap reports whether a summary has offsets of [base, end).
func (k keptSummaries) overlap(base, end int64) bool {
	return slices.ContainsFunc(k, func(x summary) bool { return x.base < end && base < x.end })
}

// tallied returns a copy of the summaries within [base, end) that have a sum.
func (k keptSummaries) tallied(base, end int64) []summary {
	return slices.DeleteFunc(slices.Clone(k), func(x summary) bool {
		return x.base < base || x.end > end || x.batches < 0
	})
}

// drop removes the summaries that have offsets of [base, end).
func (k *keptSummaries) drop(base, end int64) {
	*k = slices.DeleteFunc(*k, func(x summary) bool { return x.base < end && base < x.end })
}
