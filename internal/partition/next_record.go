package partition

import (
	"slices"

	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

const (
	// searchBytes bounds one read of NextRecord, unless its first batch is larger.
	searchBytes = 16 << 10
	// searchReads bounds the reads of one search.
	searchReads = 256
)

// NextRecord looks for the first record at or after an offset that a read_committed consumer would get. If found is false,
// there is none before next, and a later call may continue there. The errors are those of Fetch.
//
// Object storage is read only if the local files have no such record. Otherwise the records there are assumed to begin at from.
func (p *Partition) NextRecord(from int64) (next int64, found bool, err error) {
	from = max(from, p.LogStart())
	if local := p.tier.LocalStart(); from < local {
		_, found, err := p.searchRecord(local)
		if found && err == nil {
			return from, true, nil
		}
	}
	return p.searchRecord(from)
}

func (p *Partition) searchRecord(from int64) (next int64, found bool, err error) {
	const noEpoch = -1

	req := FetchRequest{Offset: from, MaxBytes: searchBytes, Committed: true, CurrentLeaderEpoch: noEpoch, LastFetchedEpoch: noEpoch}
	for range searchReads {
		res, err := p.Fetch(req)
		if err != nil {
			return req.Offset, false, err
		}

		for batches := res.Records; len(batches) > 0; {
			h, err := record.ParseHeader(batches)
			if err != nil {
				return req.Offset, false, err
			}
			if at, found := firstConsumable(h, batches[:h.Size()], req.Offset, res.Aborted); found {
				return at, true, nil
			}
			req.Offset = h.LastOffset() + 1
			batches = batches[h.Size():]
		}

		if !res.More {
			return max(req.Offset, res.LastStable), false, nil
		}
		req.Buf = res.Records[:0]
	}
	return req.Offset, false, nil
}

// firstConsumable returns the offset of a batch's first record at or after from, unless consumers drop the batch.
func firstConsumable(h record.Header, batch []byte, from int64, aborted []segment.AbortedTxn) (at int64, found bool) {
	contains := func(a segment.AbortedTxn) bool {
		return a.ProducerID == h.ProducerID && a.First <= h.BaseOffset && h.BaseOffset <= a.Last
	}
	isAborted := h.IsTransactional() && slices.ContainsFunc(aborted, contains)
	if h.IsControl() || h.Count == 0 || isAborted {
		return 0, false
	}

	compacted := h.Count <= h.LastOffsetDelta
	if !compacted {
		return max(from, h.BaseOffset), true
	}

	_ = index.EachTime(h, batch, from, func(offset, _ int64) { // It also visits a record that can't be decoded.
		if !found {
			at, found = offset, true
		}
	})
	return at, found
}
