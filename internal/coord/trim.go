package coord

import "slices"

// Trim releases a queue's excess capacity if that far exceeds its length. Otherwise a group or
// transactional id would retain the memory of its longest queue, which no limit accounts for.
func Trim[E any](queue []E) []E {
	if cap(queue) <= 4*len(queue)+16 {
		return queue
	}
	return slices.Clone(queue)
}
