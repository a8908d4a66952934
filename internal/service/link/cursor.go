package link

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/partition"
)

// cursor is a fetcher's state for one mirror partition.
type cursor struct {
	assigned
	at     partition.Position                // the position for which the request was built
	answer *kmsg.FetchResponseTopicPartition // nil if the response omits the partition
	// start and end are the source's log start offset and high watermark in its last response. end is -1 without a
	// response.
	start, end int64
	idleUntil  time.Time
	// resumed says that the source's log was verified on this connection to continue the mirror's (see resume.go).
	resumed bool
	// crowded says that earlier partitions of the request have used part of the response's size limit.
	crowded bool
}

func (c *cursor) key() fetchKey { return fetchKey{c.meta.Topic, c.from.Topic, c.from.Partition} }

// point returns the offset and epochs for the next fetch.
func (c *cursor) point() fetchPoint {
	p := fetchPoint{offset: c.at.End, lastEpoch: lastEpoch(&c.at), leaderEpoch: c.from.epoch}
	if p.leaderEpoch >= 0 {
		// This fences a stale leader, which would report the records of its successor as diverging.
		p.leaderEpoch = max(p.leaderEpoch, p.lastEpoch)
	}
	switch {
	case c.start > c.at.End:
		p.offset = c.start
		p.lastEpoch = -1
	case c.rereads():
		p.offset--
	}
	return p
}

// commit applies a fetch response to the mirror. sent is the time of the request, in ms.
func (c *cursor) commit(ctx context.Context, sent int64) error {
	if c.answer != nil {
		usable, err := c.checkAnswer()
		if err != nil {
			return err
		}
		if !usable {
			return nil
		}
		if err := c.applyAnswer(ctx, sent); err != nil {
			return err
		}
	}
	if err := c.trim(ctx, &c.at, c.dueStart(&c.at, c.start)); err != nil {
		return err
	}
	if c.needsSaving(&c.at) {
		return c.p.Mirror().Change(ctx, &c.at, c.currentState(&c.at), false)
	}
	return nil
}

// needsCommit reports whether commit has work even without a response.
func (c *cursor) needsCommit() bool {
	return c.needsSaving(&c.at) || c.dueStart(&c.at, c.start) > c.at.Start
}

// checkAnswer reports whether the fetch response continues the mirror's log. If not, the caller must drop the response.
func (c *cursor) checkAnswer() (usable bool, err error) {
	if err := kerr.ErrorForCode(c.answer.ErrorCode); err != nil {
		return false, fmt.Errorf("the source answers %w", err)
	}
	if diverging := c.answer.DivergingEpoch; diverging.EndOffset >= 0 {
		return false, permanentf("the source has truncated its log: its epoch %d ends at offset %d, "+
			"and the mirror has records of epoch %d up to %d",
			diverging.Epoch, diverging.EndOffset, lastEpoch(&c.at), c.at.End)
	}
	if c.rereads() {
		return c.resume()
	}
	return true, nil
}

// applyAnswer appends the response's batches.
func (c *cursor) applyAnswer(ctx context.Context, sent int64) error {
	c.resumed = true
	if err := c.skipDeleted(ctx, c.answer.HighWatermark); err != nil {
		return err
	}
	c.start = c.answer.LogStartOffset
	c.end = c.answer.HighWatermark
	err := c.appendBatches(ctx, &c.at, c.answer.RecordBatches, c.end, sent)
	c.observeEnd(c.end, sent, c.at.End) // The lag is known even if a batch was refused.
	return err
}

// skipDeleted moves the mirror past the offsets that the source has deleted, if the fetch began beyond the mirror's
// end. The source's log start offset may lie within a batch, so skipDeleted itself fills the gap only if the source is
// empty.
func (c *cursor) skipDeleted(ctx context.Context, sourceEnd int64) error {
	if c.start <= c.at.End {
		return nil
	}
	gap := partition.NewCopy(&partition.Position{Term: c.at.Term, End: c.at.End}, 0)
	if err := gap.Fill(c.start); err != nil {
		return permanentError{err}
	}
	if err := c.skip(ctx, &c.at, c.start); err != nil {
		return err
	}
	if sourceEnd > c.start {
		return nil
	}
	return c.p.Mirror().Append(ctx, &c.at, gap)
}

// mayBeOutOfRange reports whether the response says that the mirror may end outside of the source's log.
func (c *cursor) mayBeOutOfRange() bool {
	a := c.answer
	if a == nil {
		return false
	}
	if a.ErrorCode != 0 {
		return a.ErrorCode == kerr.OffsetOutOfRange.Code
	}
	// A request for the mirror's last offset is in range even if the source has lost that offset.
	return a.DivergingEpoch.EndOffset < 0 && c.rereads() && a.HighWatermark < c.at.End
}

// sourceRange is what the source has said about the start and the end of a log.
type sourceRange struct {
	start, end int64 // 0 if they are not known
	endKnown   bool
	missing    error // why an offset of this or another partition is not known
}

// checkRange decides what happens to a mirror whose fetch at the offset asked was out of range. It returns nil if the
// source has deleted that offset; the mirror then continues at the source's log start offset.
func checkRange(at *partition.Position, asked int64, r sourceRange) error {
	switch {
	case r.endKnown && r.end < at.End:
		return permanentf("the source has truncated its log: it ends at offset %d, and the mirror at %d", r.end, at.End)
	case r.start > asked:
		return nil
	case r.missing != nil:
		return r.missing
	}
	return fmt.Errorf("the source does not know offset %d of epoch %d", asked, lastEpoch(at))
}
