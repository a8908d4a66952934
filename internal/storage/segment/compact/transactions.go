package compact

import "github.com/chronik-go/chronik/internal/storage/record"

// Every transaction that has records below a pass's limit is known to be committed or aborted.
// Compaction treats them as follows:
//
//   - Records of aborted ones are removed at once, and their keys replace nothing. Records of
//     committed ones are like any others.
//   - The marker of a transaction stays as long as one of its batches does, even one without
//     records. The pass that removes the last of them gives the marker a delete horizon, like a
//     tombstone. A later pass removes it. So a consumer that has read the records finds the marker
//     too.
//   - When an abort marker is removed, its transaction leaves the list of aborted ones too, because
//     a client that is told of an aborted transaction skips the producer's records until it meets
//     the marker.

// transactions is a pass's state of the transactions in the segment that it reads.
type transactions struct {
	aborts map[int64][]Aborted // the aborted transactions of each producer, ascending
	// open has an entry for each producer whose transaction marker is yet to be read, perhaps in a later segment. The
	// value says whether compaction has kept a batch of that transaction.
	open map[int64]bool
}

// enter begins with the next segment, whose aborted transactions are list.
func (t *transactions) enter(list []Aborted) {
	t.aborts = nil
	if len(list) == 0 {
		return
	}

	t.aborts = make(map[int64][]Aborted, len(list))
	for _, txn := range list {
		t.aborts[txn.ProducerID] = append(t.aborts[txn.ProducerID], txn)
	}
}

// aborted reports whether the records of a batch belong to an aborted transaction. Batches must
// come in order.
func (t *transactions) aborted(h record.Header) bool {
	if !h.IsTransactional() || t.aborts == nil {
		return false
	}

	// The producer's transactions that ended before this batch are no longer needed.
	list := t.aborts[h.ProducerID]
	for len(list) > 0 && list[0].Last < h.BaseOffset {
		list = list[1:]
		t.aborts[h.ProducerID] = list
	}
	return len(list) > 0 && list[0].First <= h.BaseOffset
}

// noteBatch records that a batch of a producer's current transaction was read, and whether it stays.
func (t *transactions) noteBatch(producer int64, stays bool) {
	if t.open == nil {
		t.open = map[int64]bool{}
	}
	t.open[producer] = t.open[producer] || stays
}

// marker returns what compaction keeps of a batch that holds a transaction's marker, and its timestamp.
// stays has the same meaning as in survivors.
func (c *Pass) marker(h record.Header, b []byte, stays bool) (out []byte, newest int64, err error) {
	batchesKept, batchesSeen := c.txns.open[h.ProducerID]
	delete(c.txns.open, h.ProducerID)
	if batchesKept {
		return b, h.MaxTimestamp, nil
	}

	// The marker's retention begins anew if this pass has removed the last batches of its transaction.
	horizon, hasHorizon := h.DeleteHorizon()
	if !hasHorizon || batchesSeen || c.renews(h) {
		return c.withNewHorizon(h, b), h.MaxTimestamp, nil
	}
	if stays {
		return b, h.MaxTimestamp, nil
	}

	expired := c.options.Now.UnixMilli() >= horizon
	if !expired || h.BaseOffset >= c.options.KeepTombstones {
		c.noteHorizon(b)
		return b, h.MaxTimestamp, nil
	}

	c.done.Markers++
	return nil, record.NoTimestamp, nil
}

// withNewHorizon returns a marker's batch with a new delete horizon. A batch that can't be read stays as it is.
func (c *Pass) withNewHorizon(h record.Header, b []byte) []byte {
	renewed, err := record.Compact(b, record.Compaction{
		MaxBytes: c.options.MaxInflated,
		Horizon:  c.horizon(h, true),
		Renew:    true,
		Keep:     func(int64, record.Record) bool { return true },
	})
	if err != nil {
		c.done.Opaque++
		c.log.Unreadable(h, err)
		return b
	}

	c.noteHorizon(renewed.Batch)
	return renewed.Batch
}
