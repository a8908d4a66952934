package record

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// AbortedTransaction is an entry in the list of aborted transactions of a read_committed fetch response.
type AbortedTransaction = kmsg.FetchResponseTopicPartitionAbortedTransaction

// Outcome says how a read_committed consumer treats a batch.
type Outcome uint8

const (
	// Committed means that the batch is delivered. It is in a committed transaction, or in none.
	Committed Outcome = iota
	// Aborted means that the batch is skipped, because its transaction was aborted.
	Aborted
	// Control means that the batch is skipped, because it holds a transaction marker.
	Control
)

// FetchedBatch is one whole batch of a fetch response.
type FetchedBatch struct {
	Header
	Bytes   []byte // a part of the response
	Outcome Outcome
}

// WithOutcomes yields the batches of one partition in a read_committed fetch response, each with its outcome (KIP-98).
// It sorts aborted in place.
//
// readHeader reads the header at the start of its argument. It is Check if the batches must be verified, and otherwise
// ParseHeader. An error is the last thing that is yielded. A response may end within a batch, which is not an error.
func WithOutcomes(batches []byte, aborted []AbortedTransaction,
	readHeader func([]byte) (Header, error)) iter.Seq2[FetchedBatch, error] {
	slices.SortFunc(aborted, func(a, b AbortedTransaction) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })

	return func(yield func(FetchedBatch, error) bool) {
		filter := abortFilter{aborted: aborted, aborting: map[int64]bool{}}
		for rest := batches; len(rest) > 0; {
			h, err := readHeader(rest)
			if err == nil && h.Size() < BatchOverhead {
				err = fmt.Errorf("%w: length %d is below the header's", ErrCorrupt, h.Length)
			}
			if err != nil {
				if !errors.Is(err, ErrTruncated) {
					yield(FetchedBatch{}, err)
				}
				return
			}

			size := h.Size()
			if size > len(rest) {
				return
			}
			if !yield(FetchedBatch{Header: h, Bytes: rest[:size:size], Outcome: filter.outcome(h)}, nil) {
				return
			}
			rest = rest[size:]
		}
	}
}

// abortFilter follows the aborted transactions through the batches of one response.
type abortFilter struct {
	aborted  []AbortedTransaction // by first offset
	begun    int                  // how many of aborted have begun
	aborting map[int64]bool       // the ids of the producers whose current transaction is aborted
}

// outcome must be called for every batch, in order.
func (f *abortFilter) outcome(h Header) Outcome {
	for f.begun < len(f.aborted) && f.aborted[f.begun].FirstOffset <= h.LastOffset() {
		f.aborting[f.aborted[f.begun].ProducerID] = true
		f.begun++
	}

	switch {
	case h.IsControl():
		delete(f.aborting, h.ProducerID)
		return Control
	case h.IsTransactional() && f.aborting[h.ProducerID]:
		return Aborted
	}
	return Committed
}
