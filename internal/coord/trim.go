package coord

import "slices"

// Trim releases a queue's excess capacity if that far exceeds its length. Otherwise a group or
// transactional id would retain the memory of its longest queue, which no limit accounts for.
func Trim[E any](queue []E) []E {
	const (
		maxGrowth = 4  // the capacity may be this many times the length
		slack     = 16 // and this many elements more
	)
	if cap(queue) <= maxGrowth*len(queue)+slack {
		return queue
	}
	return slices.Clone(queue)
}
