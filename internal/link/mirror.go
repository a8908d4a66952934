package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/record"
)

// mirror is a partition of a mirror, for one term in which this node leads it.
type mirror struct {
	s        *Service
	p        *partition.Partition
	term     uint64
	of       *metadata.Mirror // some version of the round, for the fields that do not change
	settling atomic.Bool

	mu sync.Mutex
	// sourceEnd and synced are newer values of those in partition.MirrorState.
	sourceEnd, synced int64
	// goal is the end that the source had at the time goalAt, which is 0 once it is reached.
	goal, goalAt int64
	obstacle     error
}

// contradiction is an error after which nothing more may be copied.
type contradiction struct{ error }

func contradicted(format string, args ...any) error {
	return contradiction{fmt.Errorf(format, args...)}
}

// settled reports whether a partition's state fits the metadata, which may be older than it.
func settled(at *partition.Position, m *metadata.Mirror) bool {
	if at.Round < m.Round && m.ReadOnly() {
		return false
	}
	return at.Round > m.Round || !at.Active || m.Follows()
}

// settle makes the partition a mirror, or ends that. Each step may be the last of this leader.
func (m *mirror) settle(ctx context.Context, at *partition.Position, want *metadata.Mirror) error {
	ctx, cancel := clock.WithTimeout(ctx, m.s.Clock, m.s.Timeout)
	defer cancel()
	log, now := m.p.Mirror(), m.s.Clock.Now().UnixMilli()
	if at.Round < want.Round && want.ReadOnly() {
		first := partition.MirrorState{Round: want.Round, Active: true, Epoch: -1, EpochBefore: -1, SourceEnd: -1, Synced: cmp.Or(want.PromotedAt, now)}
		if end := endAt(want.Ends, m.p.Index()); at.End > end || len(at.Open) > 0 {
			first.Failure = fmt.Sprintf("a producer wrote to it during its adoption at offset %d", end)
		}
		return log.Change(ctx, at, first, len(at.Open) == 0)
	}
	next := at.MirrorState
	if next.Closed == 0 {
		next = m.newest(at)
		next.Closed, next.Copied, next.Aborted = now, at.End, len(at.Open)
	}
	if to := next.Copied + want.Skip; len(at.Open) > 0 || at.End < to {
		if err := log.Change(ctx, at, next, false); err != nil {
			return err
		}
		c := partition.NewCopy(at, 0)
		if err := cmp.Or(c.AbortAll(now), c.Fill(to)); err != nil {
			return err
		}
		if err := log.Append(ctx, at, c); err != nil {
			return err
		}
	}
	// The source's ids mean other producers here, whose batches would count as duplicates.
	next.Active = false
	return log.Change(ctx, at, next, true)
}

// copies reports whether records are to be added at a position.
func (m *mirror) copies(at *partition.Position) bool {
	return at.Term == m.term && at.Round == m.of.Round && at.Active && at.Closed == 0 && at.Failure == ""
}

// lastEpoch returns the source's leader epoch of the last batch, or -1.
func lastEpoch(at *partition.Position) int32 {
	if at.End > at.EpochStart {
		return at.Epoch
	}
	return at.EpochBefore
}

// wait notes why the mirror does not advance, or with nil that it does.
func (m *mirror) wait(why error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.obstacle = why
}

// gone reports whether the source's last word was that it has deleted the topic.
func (m *mirror) gone() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return errors.Is(m.obstacle, errGone)
}

// saw notes an end that the source had at a time or later, and the mirror's end.
func (m *mirror) saw(sourceEnd, when, end int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.sourceEnd = sourceEnd; end >= sourceEnd {
		m.synced, m.goalAt = when, 0
	} else if m.goalAt == 0 || end >= m.goal {
		m.synced, m.goal, m.goalAt = max(m.synced, m.goalAt), sourceEnd, when
	}
}

// newest returns a position's state with what only this leader knows.
func (m *mirror) newest(at *partition.Position) partition.MirrorState {
	m.mu.Lock()
	defer m.mu.Unlock()
	st := at.MirrorState
	st.Synced, st.SourceEnd = max(st.Synced, m.synced), max(st.SourceEnd, m.sourceEnd)
	return st
}

// saveEvery is by how much the committed time of the last contact may be outdated. Each save wakes
// an idle partition.
const saveEvery = 5 * time.Minute

// unsaved reports whether the next leader would know too little about the lag.
func (m *mirror) unsaved(at *partition.Position) bool {
	st := m.newest(at)
	old := config.Milliseconds(st.Synced - at.Synced)
	if at.SourceEnd < 0 || old > saveEvery {
		return true
	}
	c := m.p.Tier().Config().Compaction
	return c.Enabled && old > max(c.DeleteRetention/4, m.s.OffsetsEvery)
}

// fail stops the mirror for good.
func (m *mirror) fail(ctx context.Context, at *partition.Position, why error) error {
	next := m.newest(at)
	next.Failure = why.Error()
	err := m.p.Mirror().Change(ctx, at, next, false)
	if err == nil {
		m.s.Logger.Error("a mirror has failed, and keeps its records", "link", m.of.Link, "topic", m.p.Topic(), "partition", m.p.Index(), "error", why)
	}
	return err
}

// skip prepares the mirror for going on at the source's log start, beyond its own end. The markers
// of its open transactions may be gone, but so are their records.
func (m *mirror) skip(ctx context.Context, at *partition.Position, to int64) error {
	if err := m.trim(ctx, at, at.End); err != nil {
		return err
	}
	next := at.MirrorState
	if at.SourceEnd >= 0 || at.End > 0 {
		next.Missed += max(to-max(at.End, at.MissedTo), 0)
	}
	next.MissedTo, next.Epoch, next.EpochBefore = max(to, at.MissedTo), -1, -1
	return m.p.Mirror().Change(ctx, at, next, true)
}

// trim lets the log start follow the source's.
func (m *mirror) trim(ctx context.Context, at *partition.Position, start int64) (err error) {
	if start = min(start, at.End); start > at.Start {
		// A trim names no position. This write shows that the source's came before any promotion.
		if err := m.p.Mirror().Change(ctx, at, at.MirrorState, false); err != nil {
			return err
		}
		if err = m.p.Tier().Trim(ctx, start); err == nil {
			at.Start = start
		}
	}
	return err
}

// take commits the whole batches of an answer to a fetch that was sent at a time. sourceEnd is the
// answer's high watermark. It stops after about partition.MaxGap offsets, which bounds the fillers.
func (m *mirror) take(ctx context.Context, at *partition.Position, batches []byte, sourceEnd, sent int64) error {
	for from := at.End; len(batches) > 0 && at.End-from < partition.MaxGap; {
		c := partition.NewCopy(at, len(batches))
		epoch, rest, refusal := m.convert(c, at, batches, sourceEnd)
		if c.End() == at.End {
			return refusal
		}
		if empty := at.Start == at.End; empty || epoch != at.Epoch {
			next := m.newest(at)
			if next.EpochBefore, next.Epoch, next.EpochStart = lastEpoch(at), epoch, at.End; empty {
				next.Began = sent
			}
			if err := m.p.Mirror().Change(ctx, at, next, false); err != nil {
				return err
			}
		}
		if err := cmp.Or(m.p.Mirror().Append(ctx, at, c), refusal); err != nil {
			return err
		}
		batches = rest
	}
	return nil
}

// convert adds the batches of one leader epoch to c. It returns that epoch and the later batches.
func (m *mirror) convert(c *partition.Copy, at *partition.Position, batches []byte, sourceEnd int64) (epoch int32, rest []byte, err error) {
	overtaken := m.mayBeOvertaken(at)
	for len(batches) > 0 && c.End()-at.End < partition.MaxGap {
		h, err := record.CheckHeader(batches)
		if err == nil && h.Size() > config.MaxBatchBytes {
			return epoch, nil, contradicted("the source's batch at offset %d has %d bytes, and Chronik takes at most %d", h.BaseOffset, h.Size(), config.MaxBatchBytes)
		}
		switch h, err = record.Check(batches); {
		case errors.Is(err, record.ErrTruncated):
			return epoch, nil, nil // Answers end within a batch.
		case errors.Is(err, record.ErrMagic):
			return epoch, nil, contradicted("the source's records at offset %d have a format from before Kafka 0.11: %w", c.End(), err)
		case err != nil: // Another answer, or another of its replicas, may be sound.
			return epoch, nil, fmt.Errorf("the source sends a damaged batch at offset %d: %w", c.End(), err)
		case h.LastOffset() < c.End(), h.BaseOffset > c.End() && overlaps(h, batches[h.Size():]):
			// The CRC does not cover the base offset. Another answer might show only a gap.
			return epoch, nil, contradicted("the source sends a damaged batch at offset %d: it claims offset %d, which is out of order", c.End(), h.BaseOffset)
		case h.BaseOffset > c.End() && h.LastOffset() >= sourceEnd:
			// This is not final, because Kafka reads its end before the batches.
			return epoch, nil, fmt.Errorf("the source sends a damaged batch at offset %d: it claims offset %d, beyond the source's end", c.End(), h.BaseOffset)
		case h.BaseOffset > c.End() && c.End() > at.End && len(batches) < h.Size()+record.BatchOverhead:
			return epoch, nil, nil // The next answer shows whether it overlaps its successor.
		case c.End() > at.End && h.LeaderEpoch != epoch:
			return epoch, batches, nil
		case overtaken && m.compacted(h, c.End()):
			return epoch, nil, contradicted("the source has compacted offset %d while the mirror lagged by more than delete.retention.ms, so deletions may be missing: raise that config at the source", c.End())
		default:
			if err := c.Add(h, batches[:h.Size()]); err != nil {
				return epoch, nil, contradicted("the source's batch at offset %d can't be copied: %w", h.BaseOffset, err)
			}
			epoch = h.LeaderEpoch
		}
		batches = batches[h.Size():]
	}
	return epoch, nil, nil
}

// compacted reports whether the source has removed records between an offset and the end of a
// batch. The offsets that the source of an adopted topic has skipped never had any.
func (m *mirror) compacted(h record.Header, from int64) bool {
	if i := int(m.p.Index()); i < len(m.of.Ends) && from >= m.of.Ends[i] {
		from = max(from, m.of.Ends[i]+m.of.Skip)
	}
	return h.LastOffset() >= from && (h.BaseOffset > from || h.Count <= h.LastOffsetDelta)
}

// overlaps reports whether the rest of an answer begins before the end of a batch.
func overlaps(h record.Header, rest []byte) bool {
	next, err := record.CheckHeader(rest)
	return err == nil && next.BaseOffset <= h.LastOffset()
}

// mayBeOvertaken reports whether the source may have removed a tombstone or marker for a record
// that is here. It keeps one for delete.retention.ms after it has removed that record. That was
// after the record was fetched, and after the mirror was last level with the source.
func (m *mirror) mayBeOvertaken(at *partition.Position) bool {
	c, since := m.p.Tier().Config().Compaction, max(m.newest(at).Synced, at.Began)
	return c.Enabled && at.Start < at.End && m.s.Clock.Now().UnixMilli()-since > c.DeleteRetention.Milliseconds()
}

// progress describes the mirror at a position.
func (m *mirror) progress(at *partition.Position) metadata.Progress {
	if at.Closed != 0 {
		return metadata.Progress{Lag: max(at.SourceEnd-at.Copied, 0), LagMs: max(at.Closed-at.Synced, 0), Missed: at.Missed, Open: at.Aborted, Failure: at.Failure}
	}
	st := m.newest(at)
	out := metadata.Progress{Lag: max(st.SourceEnd-at.End, 0), LagMs: max(m.s.Clock.Now().UnixMilli()-st.Synced, 0), Missed: at.Missed, Open: len(at.Open), Failure: at.Failure}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case at.Failure != "":
	case errors.Is(m.obstacle, errGone): // The id stands in the way, so nothing need be stored.
		out.Failure = m.obstacle.Error()
	case m.obstacle != nil:
		out.Waits = m.obstacle.Error()
	case m.sourceEnd < 0:
		out.Waits = "its leader has not heard from the source yet"
	}
	return out
}
