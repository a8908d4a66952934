package appender

import (
	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// Import appends the batches of a step of a restore, which keep their offsets. A log without records first moves its
// end to skipTo. Below the offset holes there may be gaps between the batches.
func (a *Appender) Import(data []byte, skipTo, holes int64) error {
	a.batches.Reset()

	g := a.cfg.Store.Acquire()
	defer a.cfg.Store.Release()
	if g == nil {
		return multiraft.ErrStopped
	}
	g.Appending.Lock()
	defer g.Appending.Unlock()

	segment.Uploads{Log: g.Log}.SkipTo(skipTo)
	g.AllowHoles(holes, 0)

	missing := data
	end := g.State().End
	err := record.Each(data, func(h record.Header, batch []byte) error {
		if h.BaseOffset < end {
			missing = missing[len(batch):]
		}
		return a.describeImported(h, batch)
	})
	if err != nil || len(missing) == 0 {
		return err
	}

	add := func(suffix []byte) error { return g.Append(suffix, extent.Location{}, true) }
	if err := a.write(g, missing, add); err != nil {
		return &WriteError{err}
	}

	a.buffered = g.State().Buffered
	return nil
}

// describeImported adds an imported batch to a.batches.
func (a *Appender) describeImported(h record.Header, batch []byte) (err error) {
	if !h.IsTransactional() { // Only open transactions matter until the last step.
		h.ProducerID = -1
	}
	a.batches.Headers = append(a.batches.Headers, h)
	if !h.IsControl() {
		return nil
	}

	marker := record.Marker{ProducerID: h.ProducerID, ProducerEpoch: h.ProducerEpoch, Commit: true}
	if h.Count > 0 { // Compaction may have removed the marker's record.
		marker, err = record.ParseMarker(batch)
	}
	a.batches.Markers = append(a.batches.Markers, marker)
	return err
}

// Stored describes the batches that the segments hold in [from, end).
func (a *Appender) Stored(from, end int64) (stored state.Batches, err error) {
	describe := func(h record.Header, batch []byte) error {
		stored.Headers = append(stored.Headers, h)
		if !h.IsControl() {
			return nil
		}
		marker, err := record.ParseMarker(batch)
		stored.Markers = append(stored.Markers, marker)
		return err
	}

	err = a.cfg.Store.With(func(l *segment.Log) (err error) {
		q := segment.Request{Offset: max(from, l.State().Start), Limit: end, MaxBytes: 1 << 20, Class: iosched.Commit}
		for q.Offset < end && err == nil {
			q.Buf, q.Offset, err = l.Read(q)
			if err == nil {
				err = record.Each(q.Buf, describe)
			}
		}
		return err
	})
	return stored, err
}
