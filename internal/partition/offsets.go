package partition

import (
	"context"
	"fmt"

	"github.com/chronik-go/chronik/internal/storage/segment"
)

// Kafka's special timestamps of ListOffsets.
const (
	TimestampLatest                = -1
	TimestampEarliest              = -2
	TimestampMax                   = -3
	TimestampEarliestLocal         = -4
	TimestampLatestTiered          = -5
	TimestampEarliestPendingUpload = -6 // earliest pending upload (KIP-1023)
)

// ListOffset returns the offset of the first record whose timestamp, in ms, is at or after the
// given one, or the one that a special timestamp means. If there is none, all results are -1,
// without an error. With committed, the log ends at the last stable offset. If the answer depends
// on the end of the log, ListOffset first waits, as long as ctx allows, until a quorum confirms
// that this replica leads (ReadIndex; docs/internals/raft.md, rule 17). Errors: those of Fetch, and
// ErrUnsupportedTimestamp.
func (p *Partition) ListOffset(ctx context.Context, timestamp int64, currentLeaderEpoch int32, committed bool) (offset, ts int64, epoch int32, err error) {
	if err := p.mayRead(currentLeaderEpoch, false); err != nil {
		return noOffset, noTimestamp, noEpoch, err
	}

	switch timestamp {
	case TimestampLatest:
		if err := p.Confirm(ctx); err != nil {
			return noOffset, noTimestamp, noEpoch, err
		}
		// The leadership that the quorum confirmed may be over by now. Even so, everything
		// committed before the call is applied.
		return p.Readable(committed), noTimestamp, p.LeaderEpoch(), nil
	case TimestampEarliest, TimestampEarliestLocal, TimestampLatestTiered, TimestampEarliestPendingUpload:
		offset, epoch = p.tier.border(timestamp)
		return offset, noTimestamp, epoch, nil
	}

	if timestamp < 0 && timestamp != TimestampMax {
		return noOffset, noTimestamp, noEpoch, fmt.Errorf("%w: %d", ErrUnsupportedTimestamp, timestamp)
	}
	return p.offsetForTime(ctx, timestamp, committed)
}

// offsetForTime is ListOffset for a real timestamp or TimestampMax.
func (p *Partition) offsetForTime(ctx context.Context, timestamp int64, committed bool) (offset, ts int64, epoch int32, err error) {
	// The first record at or after a timestamp stays the first whatever is appended, so a match needs no quorum.
	if timestamp != TimestampMax {
		offset, ts, epoch, err = p.tier.findTime(ctx, timestamp, committed)
		if err != nil || offset >= 0 {
			return offset, ts, epoch, err
		}
	}

	// The record may be committed, and not applied here yet.
	if err := p.Confirm(ctx); err != nil {
		return noOffset, noTimestamp, noEpoch, err
	}
	return p.tier.findTime(ctx, timestamp, committed)
}

// findTime searches the local records for the first one at or after a timestamp, or with
// TimestampMax for the one with the largest timestamp. All results are -1 if there is none.
func (p *Partition) findTime(timestamp int64, committed bool) (offset, ts int64, epoch int32, err error) {
	hw := p.Readable(committed)
	var found segment.Found
	err = p.store.With(func(l *segment.Log) (err error) {
		if timestamp == TimestampMax {
			found, err = l.MaxTimestamp(hw)
		} else {
			found, err = l.OffsetForTimestamp(timestamp, hw)
		}
		return err
	})
	if err != nil {
		return noOffset, noTimestamp, noEpoch, p.readError(noOffset, hw, err)
	}
	return found.Offset, found.Timestamp, found.Epoch, nil
}

// toHighWatermark is the offset with which DeleteRecords deletes all records.
const toHighWatermark = -1

// DeleteRecords moves the log start to offset, or to the high watermark if that is -1, with an entry in the raft log.
// Files are removed later. done is called with the resulting log start offset. That is above offset if the log already
// started later. Errors: *OffsetOutOfRangeError if offset is above the high watermark, ErrPolicy if the topic's
// cleanup.policy is compact alone. done must not block.
func (p *Partition) DeleteRecords(offset int64, done func(low int64, err error)) {
	if p.manager.topicConfig(p.topic).Compaction.Only {
		done(noOffset, ErrPolicy)
		return
	}
	if offset < 0 && offset != toHighWatermark {
		done(noOffset, &OffsetOutOfRangeError{Offset: offset, Start: p.logStart.Load(), End: p.highWatermark.Load()})
		return
	}

	respond := func(err error) {
		if err != nil {
			done(noOffset, err)
			return
		}
		done(p.logStart.Load(), nil)
	}
	p.submit(&commandProposal{p: p, kind: commandLogStart, arg: offset, done: respond})
}
