package compact

import (
	"math"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// survivors returns what compaction keeps of a batch: the batch itself, a new one, or nil. newest is
// the largest timestamp of the records in it.
func (c *Pass) survivors(h record.Header, b []byte) (out []byte, newest int64, err error) {
	// The last batch stays even without records, so that no reader waits for an offset before the
	// pass's end.
	isLast := h.LastOffset()+1 == c.holes
	stays := isLast || (c.options.KeepBatch != nil && c.options.KeepBatch(h))

	newest = record.NoTimestamp
	switch {
	case h.Count == 0:
		if stays {
			out = b
			newest = c.log.Newest(h, b)
		}
	case h.IsControl():
		return c.marker(h, b, stays)
	case c.txns.aborted(h):
		c.done.Records += int64(h.Count)
	default:
		out, newest, err = c.latestRecords(h, b)
		if err != nil {
			return nil, newest, err
		}
	}

	if out == nil && stays {
		newest = h.MaxTimestamp
		out, err = record.EmptyBatch(b)
	}
	if h.IsTransactional() && !h.IsControl() {
		c.txns.noteBatch(h.ProducerID, out != nil)
	}
	return out, newest, err
}

// latestRecords returns a batch without the records that newer ones replace, or nil if none is left.
// newest is the largest timestamp of the remaining records. A batch that can't be read stays as it is.
func (c *Pass) latestRecords(h record.Header, b []byte) (out []byte, newest int64, err error) {
	f := c.filter(h)
	kept, err := record.Compact(b, record.Compaction{
		MaxBytes: c.options.MaxInflated,
		Horizon:  c.horizon(h, f.mapped),
		Renew:    c.renews(h),
		Keep:     f.keep,
	})
	if err != nil {
		c.done.Opaque++
		c.unread = min(c.unread, h.BaseOffset)
		return b, max(f.newest, c.log.Unreadable(h, err)), nil
	}

	c.done.Records += f.removed
	c.done.Tombstones += f.tombstones
	if kept.Tombstones > 0 && f.mapped {
		c.noteHorizon(kept.Batch)
	}
	return kept.Batch, f.newest, nil
}

// renews reports whether a batch must get a new delete horizon. A horizon in the dirty part may have been set by
// another replica, while this replica still serves the deleted records. Below KeepTombstones no replica has such
// records.
func (c *Pass) renews(h record.Header) bool {
	return h.LastOffset() >= max(c.from, c.options.KeepTombstones)
}

// noteHorizon notes the delete horizon of a batch that stays for now.
func (c *Pass) noteHorizon(b []byte) {
	h, err := record.ParseHeader(b)
	if err != nil {
		return
	}

	at, set := h.DeleteHorizon()
	if !set {
		if !c.defersHorizons() {
			return
		}
		// The pass that sets the horizon is due as soon as the clock jump is accepted.
		at = c.options.Now.Add(LargeJump).UnixMilli()
	}

	c.deleteAt = max(c.deleteAt, at)
	c.done.Waits = min(c.done.Waits, h.LastOffset()+1)
}

// defersHorizons reports whether the time is too uncertain for new delete horizons.
func (c *Pass) defersHorizons() bool { return c.options.Uncertainty > LargeJump }

// recordFilter decides which records of one batch stay.
type recordFilter struct {
	c       *Pass
	mapped  bool // all keys up to the batch's end were compared; otherwise its tombstones are kept
	expired bool // the batch's delete horizon has passed, so its tombstones may be removed

	newest              int64 // largest timestamp of the records that stay
	removed, tombstones int64 // records removed, and how many of them are expired tombstones
}

// filter returns the filter for the records of a batch.
func (c *Pass) filter(h record.Header) *recordFilter {
	mapped := h.LastOffset() < min(c.end, c.unread)
	horizon, hasHorizon := h.DeleteHorizon()
	expired := mapped && hasHorizon && c.options.Now.UnixMilli() >= horizon
	return &recordFilter{c: c, mapped: mapped, expired: expired, newest: record.NoTimestamp}
}

// keep reports whether the record at an offset stays: the latest one of its key does, unless it is
// an expired tombstone. A record without a key is removed. All records beyond the mapped offsets stay.
func (f *recordFilter) keep(offset int64, r record.Record) bool {
	latest, known := f.c.options.Map.Get(r.Key)
	superseded := known && offset < latest
	if offset < f.c.end && (r.Key == nil || superseded) {
		f.removed++
		return false
	}

	if r.Value == nil && f.expired && offset < f.c.options.KeepTombstones {
		f.tombstones++
		f.removed++
		return false
	}

	f.newest = max(f.newest, r.Timestamp)
	return true
}

// horizon returns the delete horizon for a batch with tombstones that has none yet, -1 to set none.
// mapped is that of recordFilter.
func (c *Pass) horizon(h record.Header, mapped bool) int64 {
	_, renewal := h.DeleteHorizon()
	deferred := c.defersHorizons() && !renewal
	if !mapped || deferred {
		return -1
	}

	now := c.options.Now.Add(c.options.Uncertainty).UnixMilli()
	if keep := c.options.DeleteRetention.Milliseconds(); keep < math.MaxInt64-now {
		return now + keep
	}
	return math.MaxInt64
}
