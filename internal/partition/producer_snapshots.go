package partition

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment"
)

// Kafka writes a producer snapshot beside each new segment: the state of the idempotent producers
// as of the segment's base offset. Chronik does the same for operators reading these files with
// Kafka's tools. It does not read them itself: a restart takes the producers from the checkpoint.
//
// The applier keeps the producers' state as of the entry in which a segment began, and a manager's
// step writes the file. A segment has no producer snapshot if the node crashed in between, or if
// the segment was fetched while catching up. Producers in the archive are left out: there may be
// millions.

// maxRolls bounds the producer states kept for the step. Segments of a sensible size begin minutes
// apart.
const maxRolls = 4

// producerSnapshots notices where new segments begin, and writes a producer snapshot for each.
type producerSnapshots struct {
	p *Partition

	// Only the applier uses these: the number of segments, and removals, as of the last call of
	// note.
	segments int
	seen     uint64

	removals atomic.Uint64 // times that segment files were removed
	removing atomic.Int32  // removals under way

	pending []roll // snapshots to be written; Partition.mu guards it
}

// roll is the producers' state before an entry in which a segment may have begun.
type roll struct {
	from, end int64                   // the entry's offsets
	producers []segment.ProducerEntry // by age
	batches   []record.Header         // of producers with an id, in the entry
}

// note keeps the producers' state if a segment has begun since the last entry. The applier calls it
// after it has appended an entry's batches, and before it moves the applied state past them.
func (r *producerSnapshots) note(l *segment.Log) {
	p := r.p
	n := l.Segments() // before removals is read, so that the next call notices a removal in between
	removing, removals := r.removing.Load() > 0, r.removals.Load()
	// If one segment was removed and another begun, their number is the same. So it is reliable
	// only if none was removed.
	reliable := removals == r.seen && !removing
	before := r.segments
	r.segments, r.seen = n, removals
	if before == n && reliable || before == 0 {
		return
	}
	r.keep()
	p.m.enqueue(p, taskSnapshots)
}

// keep keeps the producers' state before the entry that is being applied.
func (r *producerSnapshots) keep() {
	p := r.p
	x := roll{from: p.st.end, end: p.entryHeaders[len(p.entryHeaders)-1].LastOffset() + 1}
	for _, a := range p.entryHeaders {
		if a.ProducerID >= 0 {
			x.batches = append(x.batches, a)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.st.producers
	x.producers = make([]segment.ProducerEntry, 0, len(t.byID))
	for q := t.root.next; q != &t.root; q = q.next {
		x.producers = append(x.producers, snapshotEntry(&q.producer))
	}
	if len(r.pending) == maxRolls {
		r.pending = slices.Delete(r.pending, 0, 1)
	}
	r.pending = append(r.pending, x)
}

// noteRemoval is called before and after segment files are removed.
func (r *producerSnapshots) noteRemoval(begin bool) {
	if begin {
		r.removing.Add(1)
		return
	}
	r.removals.Add(1)
	r.removing.Add(-1)
}

func snapshotEntry(q *producer) segment.ProducerEntry {
	e := segment.ProducerEntry{
		ProducerID: q.id, ProducerEpoch: q.epoch, LastSequence: -1, LastOffset: -1, Timestamp: q.lastTime,
		CoordinatorEpoch: q.txn.lastCoordinator(), TxnFirstOffset: q.txn.start(),
	}
	if q.n > 0 {
		b := &q.batches[q.n-1]
		e.LastSequence, e.OffsetDelta = b.last, sequenceAfter(b.last, -b.first)
		e.LastOffset = b.base + int64(e.OffsetDelta)
	}
	return e
}

// write writes the snapshots that are due.
func (r *producerSnapshots) write() {
	p := r.p
	p.mu.Lock()
	pending := r.pending
	r.pending = nil
	p.mu.Unlock()
	_ = p.store.With(func(l *segment.Log) error {
		for i := range pending {
			for _, base := range l.Bases(pending[i].from, pending[i].end) {
				name := filepath.Join(l.Dir(), segment.ProducerSnapshotName(base))
				if err := segment.WriteProducerSnapshot(p.m.cfg.FS, name, pending[i].at(l, base)); err != nil {
					p.logger.Warn("writing a producer snapshot, which only Kafka's tools would read", "error", err)
					return nil
				}
			}
		}
		return nil
	})
}

// at returns the producers' state before the batch at base.
func (r *roll) at(l *segment.Log, base int64) []segment.ProducerEntry {
	out := slices.Clone(r.producers)
	for i := range r.batches {
		h := &r.batches[i]
		if h.BaseOffset >= base {
			break
		}
		out = append(out, after(&out, h))
	}
	for i := range out {
		e := &out[i]
		if e.Timestamp >= 0 || e.LastOffset < 0 {
			continue
		}
		// States that an older version wrote have no timestamp: it is read from the log.
		if h, _, ok := l.BatchAt(e.LastOffset - int64(e.OffsetDelta)); ok {
			e.Timestamp = h.MaxTimestamp
		}
	}
	return out
}

// after returns the state of a batch's producer after the batch. It takes the state before it from
// the list.
func after(list *[]segment.ProducerEntry, h *record.Header) segment.ProducerEntry {
	e := segment.ProducerEntry{ProducerID: h.ProducerID, LastSequence: -1, LastOffset: -1, CoordinatorEpoch: -1, TxnFirstOffset: -1}
	if i := slices.IndexFunc(*list, func(o segment.ProducerEntry) bool { return o.ProducerID == h.ProducerID }); i >= 0 {
		e = (*list)[i]
		*list = slices.Delete(*list, i, i+1)
	}
	e.ProducerEpoch, e.Timestamp = h.ProducerEpoch, h.MaxTimestamp
	switch {
	case h.IsControl():
		e.TxnFirstOffset = -1
		return e
	case h.IsTransactional() && e.TxnFirstOffset < 0:
		e.TxnFirstOffset = h.BaseOffset
	}
	if h.BaseSequence >= 0 {
		e.LastSequence, e.LastOffset, e.OffsetDelta = h.LastSequence(), h.LastOffset(), h.LastOffsetDelta
	}
	return e
}

// tidy removes the snapshots of segments that are gone.
func (r *producerSnapshots) tidy(l *segment.Log) {
	p := r.p
	logs, snapshots, err := segmentNames(p, l)
	if err == nil {
		for _, base := range snapshots {
			if _, has := slices.BinarySearch(logs, base); has {
				continue
			}
			name := filepath.Join(l.Dir(), segment.ProducerSnapshotName(base))
			if e := p.m.cfg.FS.Remove(name); e != nil && !errors.Is(e, fs.ErrNotExist) {
				err = e
			}
		}
	}
	if err != nil {
		p.logger.Warn("removing the producer snapshots of removed segments; it is tried again with the next", "error", err)
	}
}

// segmentNames lists the base offsets of the segments and of the producer snapshots in a log's
// directory, ascending.
func segmentNames(p *Partition, l *segment.Log) (logs, snapshots []int64, err error) {
	names, err := p.m.cfg.FS.List(l.Dir())
	if err != nil {
		return nil, nil, err
	}
	for _, n := range names {
		_, ext, _ := strings.Cut(n, ".")
		base, ok := segment.BaseOffset(n)
		if !ok {
			continue
		}
		switch ext {
		case "log":
			logs = append(logs, base)
		case "snapshot":
			snapshots = append(snapshots, base)
		}
	}
	return logs, snapshots, nil // names are sorted, and all have the same number of digits
}
