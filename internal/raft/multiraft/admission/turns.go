package admission

import "container/heap"

// turns is a heap of the waiting topics. The first is the one that would have the least in flight after a turn, less
// the credit that it has earned by waiting.
//
// The credit keeps small entries from starving large ones. It grows by only half an entry in each round of turns, so that
// a topic with much smaller entries than the others does not wait for a round.
type turns[T any] struct {
	topics   []*topic[T]
	credit   int64 // in bytes, of a topic that had always waited
	arrivals uint64
}

// place is a topic's position in turns.
type place struct {
	index   int
	missed  int64  // the credit that was given out before it began to wait
	arrival uint64 // decides between equal ranks
}

// nextCost returns the cost of a waiting topic's next entry. All large entries count the same.
func (t *topic[T]) nextCost() int64 { return min(t.waiting[0].size+entryCost, leastWindow) }

func (t *topic[T]) rank() int64 { return t.inFlight + t.nextCost() + t.missed }

// take removes and returns the first topic, and credits the others.
func (h *turns[T]) take() *topic[T] {
	t := h.topics[0]
	h.credit += 1 + t.nextCost()/int64(2*h.Len())
	heap.Pop(h)
	return t
}

// update restores the order after a topic's rank has changed. It does nothing unless the topic waits.
func (h *turns[T]) update(t *topic[T]) {
	if len(t.waiting) > 0 {
		heap.Fix(h, t.index)
	}
}

func (h *turns[T]) Len() int { return len(h.topics) }

func (h *turns[T]) Less(i, j int) bool {
	a := h.topics[i]
	b := h.topics[j]
	if d := a.rank() - b.rank(); d != 0 {
		return d < 0
	}
	return a.arrival < b.arrival
}

func (h *turns[T]) Swap(i, j int) {
	h.topics[i], h.topics[j] = h.topics[j], h.topics[i]
	h.topics[i].index = i
	h.topics[j].index = j
}

func (h *turns[T]) Push(x any) {
	t := x.(*topic[T])
	h.arrivals++
	t.place = place{index: h.Len(), missed: h.credit, arrival: h.arrivals}
	h.topics = append(h.topics, t)
}

func (h *turns[T]) Pop() any {
	last := h.Len() - 1
	t := h.topics[last]
	h.topics[last] = nil
	h.topics = h.topics[:last]
	return t
}
