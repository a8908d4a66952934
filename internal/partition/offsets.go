package partition

import (
	"context"
	"fmt"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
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
		return -1, -1, -1, err
	}
	switch {
	case timestamp == TimestampLatest:
		if err := p.Confirm(ctx); err != nil {
			return -1, -1, -1, err
		}
		// The leadership that the quorum confirmed may be over by now. Even so, everything
		// committed before the call is applied.
		return p.Readable(committed), -1, p.LeaderEpoch(), nil
	case timestamp == TimestampEarliest, timestamp <= TimestampEarliestLocal && timestamp >= TimestampEarliestPendingUpload:
		offset, epoch = p.tier.border(timestamp)
		return offset, -1, epoch, nil
	case timestamp < TimestampMax:
		return -1, -1, -1, fmt.Errorf("%w: %d", ErrUnsupportedTimestamp, timestamp)
	}
	if err := p.sealForTime(ctx, timestamp); err != nil {
		return -1, -1, -1, err
	}
	if timestamp != TimestampMax {
		if offset, ts, epoch, err = p.tier.findTime(ctx, timestamp, committed); err != nil || offset >= 0 {
			return offset, ts, epoch, err
		}
		// Such a record may be committed, and not applied here yet.
	}
	if err := p.Confirm(ctx); err != nil {
		return -1, -1, -1, err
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
		return -1, -1, -1, p.readError(-1, hw, err)
	}
	return found.Offset, found.Timestamp, found.Epoch, nil
}

// Barrier calls done with nil once a quorum has confirmed that this replica leads and everything
// committed before the call is applied here, or with an error. It does not block. done is called
// once, on any goroutine, and must not block.
func (p *Partition) Barrier(done func(error)) {
	r := p.raft()
	if err := p.refusal(); err != nil || r == nil {
		if err == nil {
			err = multiraft.ErrStopped
		}
		done(err)
		return
	}
	r.ReadIndex(done)
}

// Confirm waits until a quorum has confirmed that this replica leads, and everything committed
// before the call is applied here.
func (p *Partition) Confirm(ctx context.Context) error {
	r := p.raft()
	if r == nil {
		return multiraft.ErrStopped
	}
	done := make(chan error, 1)
	r.ReadIndex(func(err error) { done <- err })
	answer, err := clock.Recv(p.m.cfg.Clock, ctx, done)
	if err != nil {
		return fmt.Errorf("waiting for a quorum to confirm the leader: %w", err)
	}
	return answer
}

// EpochEnd answers OffsetForLeaderEpoch (KIP-320). It returns the largest leader epoch that is not
// above epoch, and the offset after its last record, or (-1, -1) without an error if there is none.
// A current leader epoch of -1 means that the client names none. As in Kafka, but unlike in Fetch,
// any other negative value counts as an old epoch.
//
// A client that is told that its epoch does not exist resets its position as its reset policy says.
// So EpochEnd first waits until a quorum confirms that there was no later leader, as long as ctx
// allows. Errors: those of Fetch.
func (p *Partition) EpochEnd(ctx context.Context, currentLeaderEpoch, epoch int32) (int32, int64, error) {
	if currentLeaderEpoch < -1 {
		return -1, -1, fmt.Errorf("%w: %d", ErrFencedLeaderEpoch, currentLeaderEpoch)
	}
	if err := p.mayRead(currentLeaderEpoch, false); err != nil {
		return -1, -1, err
	}
	if term := p.leading.Load(); term != 0 && epoch > int32(term) {
		if err := p.Confirm(ctx); err != nil {
			return -1, -1, err
		}
	}
	term := p.leading.Load()
	if term == 0 {
		return -1, -1, p.notLeader()
	}
	return p.epochEnd(epoch, term, p.hw.Load())
}

// DeleteRecords moves the log start to offset, or to the high watermark if that is -1, with an entry in the raft log.
// Files are removed later. done is called with the resulting log start offset. That is above offset if the log already
// started later. Errors: *OffsetOutOfRangeError if offset is above the high watermark, ErrPolicy if the topic's
// cleanup.policy is compact alone. done must not block.
func (p *Partition) DeleteRecords(offset int64, done func(low int64, err error)) {
	if p.m.topicConfig(p.topic).Compaction.Only {
		done(-1, ErrPolicy)
		return
	}
	if offset < -1 {
		done(-1, &OffsetOutOfRangeError{Offset: offset, Start: p.logStart.Load(), End: p.hw.Load()})
		return
	}
	p.submit(&commandProposal{p: p, kind: commandLogStart, arg: offset, done: func(err error) {
		if err != nil {
			done(-1, err)
			return
		}
		done(p.logStart.Load(), nil)
	}})
}

// submit enqueues a command if this replica leads, and else ends it with an error.
func (p *Partition) submit(c *commandProposal) {
	r := p.raft()
	if err := p.refusal(); err != nil || r == nil {
		if err == nil {
			err = multiraft.ErrStopped
		}
		c.Done(err)
		return
	}
	c.urgent = c.kind == commandLogStart && p.tier.needsDiskSpace()
	r.Enqueue(c)
}

// commandProposal is a command on its way into the log.
type commandProposal struct {
	p    *Partition
	kind commandKind
	arg  int64 // -1 with commandLogStart: the high watermark
	body []byte
	done func(error)

	always bool // commandExpireProducers is written even if it changes nothing: see aging.expire
	urgent bool // commandLogStart does not wait for the end of a Cut
}

// Size implements multiraft.Proposal.
func (c *commandProposal) Size() int { return commandSize + len(c.body) }

// Done implements multiraft.Proposal.
func (c *commandProposal) Done(err error) {
	if c.done != nil {
		c.done(err)
	}
}

// decide checks the command against the applied state, and returns the one to propose. It returns
// the zero command if there is nothing to change. mu is held.
func (c *commandProposal) decide(p *Partition) (command, error) {
	arg := c.arg
	switch c.kind {
	case commandLogStart:
		if arg == -1 {
			arg = p.st.end
		}
		if arg > p.st.end {
			return command{}, &OffsetOutOfRangeError{Offset: arg, Start: p.st.start, End: p.st.end}
		}
		if arg <= p.st.start {
			return command{}, nil
		}
	case commandShare:
		if uint64(arg) != p.ov.term { // The locks of the command's term are gone, and other members may hold the records.
			return command{}, multiraft.ErrNotLeader
		}
	case commandList, commandImport:
		if uint64(arg) != p.ov.term {
			return command{}, multiraft.ErrNotLeader
		}
	case commandExpireProducers:
		if oldest := p.st.producers.OldestIndex(); !c.always && (oldest == 0 || oldest > uint64(arg)) {
			return command{}, nil
		}
	}
	return command{kind: c.kind, arg: arg}, nil
}
