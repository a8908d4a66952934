package link

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
)

// mirror is a partition of a mirrored topic, for one term in which this node leads it.
type mirror struct {
	s           *Service
	p           *partition.Partition
	term        uint64
	meta        *metadata.Mirror // may be stale: use only the fields that are constant within a Round
	reconciling atomic.Bool
	released    atomic.Int64 // the offset up to which the driver lets the log start advance

	mu sync.Mutex
	// sourceEnd and synced are this leader's latest values for the fields of those names in partition.MirrorState.
	sourceEnd, synced int64
	// goal is the source's end offset at the time goalAt, in ms. goalAt is 0 once the mirror has reached it.
	goal, goalAt int64
	// obstacle says why the mirror does not advance.
	obstacle error
}

// fitsMetadata reports whether a partition's state is consistent with the metadata. The metadata may lag behind the
// partition.
func fitsMetadata(at *partition.Position, m *metadata.Mirror) bool {
	if mustBeginRound(at, m) {
		return false
	}
	return at.Round > m.Round || !at.Active || m.Follows()
}

// mustBeginRound reports whether a partition has yet to become the mirror that the metadata describe. A round is one
// period of being a mirror; each adoption begins a new one.
func mustBeginRound(at *partition.Position, m *metadata.Mirror) bool {
	return at.Round < m.Round && m.ReadOnly()
}

// promotedAlone reports whether a partition has ended a promotion of which the metadata know nothing.
// Either this node's metadata lag, or a recovery has lost the promotion.
func promotedAlone(at *partition.Position, m *metadata.Mirror) bool {
	return m.Follows() && at.Round == m.Round && !at.Active
}

// reconcile makes the partition a mirror, or an ordinary partition again, as the metadata say. The leader may change
// after any of its writes, and the next leader then continues the work.
func (m *mirror) reconcile(ctx context.Context, at *partition.Position, want *metadata.Mirror) error {
	ctx, cancel := clock.WithTimeout(ctx, m.s.Clock, m.s.Timeout)
	defer cancel()
	now := m.s.Clock.Now().UnixMilli()
	lost := promotedAlone(at, want)
	if lost {
		img, err := m.s.Controller.Read(ctx)
		if err != nil {
			return err
		}
		if t := img.Groups.At(m.p.Group()).Topic; t == nil || !promotedAlone(at, t.Mirror) {
			return nil
		}
	}
	if lost || mustBeginRound(at, want) {
		forgetProducers := len(at.Open) == 0
		return m.p.Mirror().Change(ctx, at, firstState(at, want, m.p.Index(), now), forgetProducers)
	}
	return m.endRound(ctx, at, want.Skip, now)
}

// firstState returns the state with which a partition becomes a mirror. The state is marked as failed if the partition
// has records that its source may lack.
func firstState(at *partition.Position, want *metadata.Mirror, index int32, now int64) partition.MirrorState {
	first := partition.MirrorState{
		Round:       want.Round,
		Active:      true,
		Epoch:       -1,
		EpochBefore: -1,
		SourceEnd:   -1,
		Synced:      cmp.Or(want.PromotedAt, now),
	}
	if end := endAt(want.Ends, index); at.End > end || len(at.Open) > 0 {
		first.Failure = "a recovery has kept records that the source may lack: promote the topic with --force, or delete it to copy it again"
		if len(want.Ends) > 0 {
			first.Failure = fmt.Sprintf("a producer wrote to it during its adoption at offset %d, or %s", end, first.Failure)
		}
	}
	return first
}

// endRound makes a mirror an ordinary partition. It notes where the source's records end, aborts the
// open transactions, and leaves out skip offsets.
func (m *mirror) endRound(ctx context.Context, at *partition.Position, skip, now int64) error {
	log := m.p.Mirror()
	next := at.MirrorState
	if next.Closed == 0 {
		next = m.currentState(at)
		next.Closed = now
		next.Copied = at.End
		next.Aborted = len(at.Open)
	}
	if end := next.Copied + skip; len(at.Open) > 0 || at.End < end {
		if err := log.Change(ctx, at, next, false); err != nil {
			return err
		}
		if err := m.abortAndFill(ctx, at, end, now); err != nil {
			return err
		}
	}
	// The producer state is dropped. The source's producer ids belong to other producers here, whose batches would
	// count as duplicates.
	next.Active = false
	return log.Change(ctx, at, next, true)
}

// abortAndFill aborts the open transactions, and fills the log up to an offset.
func (m *mirror) abortAndFill(ctx context.Context, at *partition.Position, end, now int64) error {
	c := partition.NewCopy(at, 0)
	if err := c.AbortAll(now); err != nil {
		return err
	}
	if err := c.Fill(end); err != nil {
		return err
	}
	return m.p.Mirror().Append(ctx, at, c)
}

// copies reports whether the mirror should be fetching, given the partition's current position.
func (m *mirror) copies(at *partition.Position) bool {
	return at.Term == m.term && at.Round == m.meta.Round && at.Active && at.Closed == 0 && at.Failure == ""
}

// lastEpoch returns the source's leader epoch of the last batch, or -1.
func lastEpoch(at *partition.Position) int32 {
	if at.End > at.EpochStart {
		return at.Epoch
	}
	return at.EpochBefore
}

// fail stops the mirror permanently.
func (m *mirror) fail(ctx context.Context, at *partition.Position, why error) error {
	next := m.currentState(at)
	next.Failure = why.Error()
	if err := m.p.Mirror().Change(ctx, at, next, false); err != nil {
		return err
	}
	m.s.Logger.Error("a mirror has failed, and keeps its records",
		"link", m.meta.Link, "topic", m.p.Topic(), "partition", m.p.Index(), "error", why)
	return nil
}

// skip prepares the mirror to continue at the source's log start offset to, which is beyond the mirror's end. The
// source may have deleted the markers of the mirror's open transactions, but has then deleted their records too.
func (m *mirror) skip(ctx context.Context, at *partition.Position, to int64) error {
	if err := m.trim(ctx, at, at.End); err != nil {
		return err
	}
	return m.p.Mirror().Change(ctx, at, skippedState(at, to), true)
}

// skippedState returns the state of a mirror that continues at the later offset to. Offsets that the source had deleted
// before the first fetch do not count as missed, and no offset counts twice.
func skippedState(at *partition.Position, to int64) partition.MirrorState {
	next := at.MirrorState
	if at.SourceEnd >= 0 || at.End > 0 {
		next.Missed += max(to-max(at.End, at.MissedTo), 0)
	}
	next.MissedTo = max(to, at.MissedTo)
	next.Epoch = -1
	next.EpochBefore = -1
	return next
}

// trim moves the log start up to an offset, which is not beyond the end.
func (m *mirror) trim(ctx context.Context, at *partition.Position, start int64) error {
	if start <= at.Start {
		return nil
	}
	// A trim is unconditional, so it would succeed after a promotion too. This conditional write fails in that case,
	// and so proves that the source's log start offset was read before any promotion.
	if err := m.p.Mirror().Change(ctx, at, at.MirrorState, false); err != nil {
		return err
	}
	if err := m.p.Tier().Trim(ctx, start); err != nil {
		return err
	}
	at.Start = start
	return nil
}

// appendBatches commits the whole batches of a response, up to the first that is refused. sourceEnd is the response's
// high watermark, and sent the time of its request in ms. It stops after about partition.MaxGap offsets, which bounds
// the filler batches that are written for offset gaps.
func (m *mirror) appendBatches(
	ctx context.Context, at *partition.Position, batches []byte, sourceEnd, sent int64,
) error {
	for from := at.End; len(batches) > 0 && at.End-from < partition.MaxGap; {
		v := converter{meta: m.meta, index: m.p.Index(), sourceEnd: sourceEnd, overtaken: m.mayBeOvertaken(at)}
		c := partition.NewCopy(at, len(batches))
		epoch, rest, refusal := v.convert(c, batches)
		if c.End() == at.End {
			return refusal
		}
		if err := m.saveEpoch(ctx, at, epoch, sent); err != nil {
			return err
		}
		if err := m.p.Mirror().Append(ctx, at, c); err != nil {
			return err
		}
		if refusal != nil {
			return refusal
		}
		batches = rest
	}
	return nil
}

// saveEpoch commits the source's leader epoch of the next batches, unless the mirror's last batch has the same epoch.
func (m *mirror) saveEpoch(ctx context.Context, at *partition.Position, epoch int32, sent int64) error {
	empty := at.Start == at.End
	if !empty && epoch == at.Epoch {
		return nil
	}
	next := m.currentState(at)
	next.EpochBefore = lastEpoch(at)
	next.Epoch = epoch
	next.EpochStart = at.End
	if empty {
		next.Began = sent
	}
	return m.p.Mirror().Change(ctx, at, next, false)
}

// mayBeOvertaken reports whether compaction at the source may have removed a tombstone or transaction marker for a
// record that the mirror has. The source keeps those for delete.retention.ms after it removes the record. That removal
// can only have happened after the record was fetched, and after the mirror last caught up.
func (m *mirror) mayBeOvertaken(at *partition.Position) bool {
	compaction := m.p.Tier().Config().Compaction
	if !compaction.Enabled || at.Start >= at.End {
		return false
	}
	since := max(m.currentState(at).Synced, at.Began)
	return clock.Likely(m.s.Clock).UnixMilli()-since > compaction.DeleteRetention.Milliseconds()
}
