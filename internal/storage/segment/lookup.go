package segment

import (
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// Aborted returns the aborted transactions that have records below the offset to, and whose markers
// lie at or above from, ascending by Last. to must not be above the last stable offset. The list
// comes from the segment indexes, so a corrupt block does not affect it.
//
// Call Aborted after reading the batches. The list may not match those batches if State.Repairs has changed since, or
// if compaction has removed records and their marker. Errors are those of Read.
func (l *Log) Aborted(from, to int64) (list []index.Aborted, err error) {
	err = l.withView(func(v view) (err error) {
		if err := v.holds(from); err != nil {
			return err
		}
		list, err = v.aborted(from, to)
		return err
	})
	return list, err
}

// aborted implements Log.Aborted. It goes through the abort markers from the offset from on, one index page at a time,
// until a marker shows that no later transaction has records below to.
func (v view) aborted(from, to int64) (list []index.Aborted, err error) {
	if from >= to {
		return nil, nil
	}

	var r reader
	for at := from; at < v.end; {
		if at >= r.index.End.Offset {
			r = v.reader(at)
		}

		page, err := r.abortedFrom(at)
		if err != nil {
			return nil, err
		}
		at = r.index.End.Offset // If the segment has no more markers, the next one follows.

		// The lookup fails if it would have to pass offsets at which corruption may have hidden a marker.
		mayMissAborts := r.salvaged != nil && from < r.salvaged.Blind.To
		if mayMissAborts && len(page) == 0 {
			return nil, r.salvaged.Cause
		}
		for _, txn := range page {
			if mayMissAborts && txn.Last >= r.salvaged.Blind.From {
				return nil, r.salvaged.Cause
			}
			if txn.First < to {
				list = append(list, txn)
			}
			if txn.Stable >= to {
				return list, nil
			}
			at = txn.Last + 1
		}
	}
	return list, nil
}

// abortedFrom is index.Index.AbortedFrom. It rebuilds the segment index if that is necessary.
func (r *reader) abortedFrom(offset int64) (list []index.Aborted, err error) {
	err = r.withIndex(func() (err error) {
		list, err = r.index.AbortedFrom(offset)
		return err
	})
	return list, err
}

// Found is the record that a lookup by time has found. All fields are -1 if there is none.
type Found struct {
	Offset    int64
	Timestamp int64 // ms since 1970
	Epoch     int32 // the leader epoch of the record
}

var notFound = Found{Offset: -1, Timestamp: record.NoTimestamp, Epoch: -1}

// OffsetForTimestamp returns the first record from the log start to below limit whose timestamp is
// ts or later. Errors are *files.DamageError, *files.IOError and ErrClosed.
func (l *Log) OffsetForTimestamp(ts, limit int64) (found Found, err error) {
	err = l.withView(func(v view) (err error) {
		found = notFound
		for at := v.start; at < min(limit, v.end); {
			r := v.reader(at)
			found, err = r.firstSince(max(ts, 0), at, limit)
			if err != nil || found != notFound {
				return err
			}
			at = r.index.End.Offset
		}
		return nil
	})
	return found, err
}

// MaxTimestamp returns the first record with the largest timestamp from the log start to below
// limit (KIP-734). Errors are those of OffsetForTimestamp.
func (l *Log) MaxTimestamp(limit int64) (best Found, err error) {
	err = l.withView(func(v view) error {
		best = notFound

		// The newest segment comes first, so that most of the others can be skipped.
		for end := min(limit, v.end); end > v.start; {
			r := v.reader(end - 1)
			if r.index.End.Time >= max(best.Timestamp, 0) {
				found, err := r.newest(v.start, end)
				if err != nil {
					return err
				}
				if found.Timestamp >= best.Timestamp {
					best = found
				}
			}
			end = r.index.Base
		}
		return nil
	})
	return best, err
}

// firstSince is OffsetForTimestamp for the offsets [from, limit) of the reader's segment.
func (r *reader) firstSince(ts, from, limit int64) (Found, error) {
	if r.index.End.Time < ts {
		return notFound, nil
	}

	r.at = r.index.Before(ts)
	return r.scan(ts, from, limit, false)
}

// newest is MaxTimestamp for the offsets [from, limit) of the reader's segment. The segment index
// knows the largest timestamp before each block, so there are three steps:
//
//  1. It scans the last block. A record there wins if it is newer than all earlier blocks.
//  2. Otherwise it looks up the first record with the largest timestamp of the earlier blocks.
//  3. If that record lies below the offset from, it scans all blocks.
func (r *reader) newest(from, limit int64) (Found, error) {
	lastBlock, _, err := r.block(limit - 1)
	if err != nil {
		return notFound, err
	}
	earlierMax := lastBlock.Time

	r.at = lastBlock
	found, err := r.scan(max(earlierMax, 0), from, limit, true)
	if err != nil || found.Timestamp > earlierMax || earlierMax < 0 {
		return found, err
	}

	found, err = r.firstSince(earlierMax, from, limit)
	if err != nil || found != notFound {
		return found, err
	}

	r.at = r.index.Start()
	return r.scan(0, from, limit, true)
}

// scan reads from the reader's position on, and considers the records in [from, limit) whose timestamp is ts or later.
// It returns the first such record or, if largest is true, the first record with the largest timestamp. If some records
// of a batch can't be decoded, the first of them is given the timestamp in the batch's header.
func (r *reader) scan(ts, from, limit int64, largest bool) (found Found, err error) {
	found = notFound
	err = r.each(from, limit, func(h record.Header, b []byte) (more bool) {
		tooOld := !r.index.WrongTimes && h.MaxTimestamp < max(ts, found.Timestamp)
		if h.Count == 0 || tooOld {
			return true
		}

		err := index.EachTime(h, b, from, func(offset, timestamp int64) {
			matches := offset < limit && timestamp >= ts
			better := found == notFound || (largest && timestamp > found.Timestamp)
			if matches && better {
				found = Found{Offset: offset, Timestamp: timestamp, Epoch: h.LeaderEpoch}
			}
		})
		if err != nil {
			r.log.noteOpaque(h, err)
		}
		return largest || found == notFound
	})
	return found, err
}
