package coord

import "slices"

// Trim returns a queue without most of its room, if that is far larger than the queue. Otherwise a
// group or a transactional id would keep the room of its longest queue, which no limit counts.
func Trim[E any](queue []E) []E {
	if cap(queue) <= 4*len(queue)+16 {
		return queue
	}
	return slices.Clone(queue)
}
