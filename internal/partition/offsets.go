package partition

import (
	"context"
	"fmt"

	"github.com/chronik-go/chronik/internal/partition/reader"
	"github.com/chronik-go/chronik/internal/partition/state"
)

// Kafka's special timestamps of ListOffsets.
const (
	TimestampLatest                = -1
	TimestampEarliest              = -2
	TimestampMax                   = reader.TimestampMax // -3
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
	if err := p.reader.MayRead(currentLeaderEpoch, false); err != nil {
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

// DeleteRecords moves the log start to offset, or to the high watermark if that is -1, with an entry in the raft log.
// Files are removed later. done is called with the resulting log start offset. That is above offset if the log already
// started later. Errors: *OffsetOutOfRangeError if offset is above the high watermark, ErrPolicy if the topic's
// cleanup.policy is compact alone. done must not block.
func (p *Partition) DeleteRecords(offset int64, done func(low int64, err error)) {
	if p.manager.topicConfig(p.topic).Compaction.Only {
		done(noOffset, ErrPolicy)
		return
	}
	if offset < 0 && offset != state.ToHighWatermark {
		done(noOffset, &OffsetOutOfRangeError{Offset: offset, Start: p.LogStart(), End: p.HighWatermark()})
		return
	}

	respond := func(err error) {
		if err != nil {
			done(noOffset, err)
			return
		}
		done(p.offsets.LogStart(), nil)
	}
	p.tier.submitTrim(&state.CommandProposal{Kind: state.CommandLogStart, Arg: offset, Respond: respond})
}
