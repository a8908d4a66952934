package partition

import "sync"

// A Holder delays batches while their records travel to the followers through object storage. remote.Service is one,
// and documents the method.
type Holder interface {
	Hold(raftGroup uint64, batch []byte, release func()) (held bool)
}

// Delay says how a batch relates to those that wait for remote replication.
type Delay int8

const (
	// NoDelay proposes the batch at once, even before held ones. It is for clients whose batches are never held.
	NoDelay Delay = iota
	// EndDelays proposes the partition's held batches at once, and then this one.
	EndDelays
	// ThroughBucket holds the batch while its records travel. If the Holder declines, it is like EndDelays.
	ThroughBucket
)

// heldBatches keeps the batches that wait for remote replication in order. Releasing one releases all before it.
type heldBatches struct {
	holder    Holder // nil without remote replication
	raftGroup uint64

	// mu is held while batches are enqueued, so that none overtakes another. It is taken after joining.mu, and before
	// the state machine's lock.
	mu       sync.Mutex
	queue    []*produceProposal
	released uint64 // how many batches have left the queue, which is the number of its first one
}

// propose gives a batch to the log, after its Delay. The batch of a transaction must have been verified by now, so that
// Producer.CheckTransaction rejects it if the marker of an abort overtakes it.
func (h *heldBatches) propose(r Replica, pr *produceProposal) {
	if pr.delay == NoDelay {
		r.Enqueue(pr)
		return
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	if pr.delay == EndDelays {
		h.release(r, len(h.queue))
		r.Enqueue(pr)
		return
	}

	number := h.released + uint64(len(h.queue))
	h.queue = append(h.queue, pr)

	held := h.holder.Hold(h.raftGroup, pr.Records, func() { h.releaseThrough(r, number) })
	if !held {
		h.release(r, len(h.queue))
	}
}

// releaseThrough releases the batches up to the one with a number, unless that has happened.
func (h *heldBatches) releaseThrough(r Replica, number uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if number >= h.released {
		h.release(r, int(number-h.released)+1)
	}
}

// releaseAll releases all batches, and reports whether there were any.
func (h *heldBatches) releaseAll(r Replica) bool {
	h.mu.Lock()
	defer h.mu.Unlock()

	count := len(h.queue)
	h.release(r, count)
	return count > 0
}

// release enqueues the first count batches. mu is held.
func (h *heldBatches) release(r Replica, count int) {
	for _, pr := range h.queue[:count] {
		pr.ticket.Resume()
		r.Enqueue(pr)
	}

	clear(h.queue[:count]) // The array must not keep the batches in memory.
	h.queue = h.queue[count:]
	h.released += uint64(count)
}

// ReleaseDelayed implements multiraft.Delaying. It must also be called when the leadership has ended, so that the held
// batches fail at once, and are sent to the next leader before their producers write there.
func (p *Partition) ReleaseDelayed() (released bool) { return p.held.releaseAll(p.role.Raft()) }
