package segment

import (
	"errors"
	"slices"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/seal"
)

// Which transactions were aborted. A read_committed client gets them with the batches that it
// fetches, and leaves their records out.
//
// The list is made from the markers in the log, which say which records they end (record.Marker).
// Each segment has those whose markers it holds. The list of the active segment is in memory. A
// flush writes that of a sealed segment to a file (txnindex.go). If a segment has no list, its
// batches are read when the list is first needed.
//
// A log without aborted transactions has none of this. Log.abortsFrom says so, and the recovery
// point remembers it.

// AbortedTxn is an aborted transaction of a producer in one partition.
type AbortedTxn = seal.Aborted

// maxAborted is the length of a segment's list above which the segment ends. A list takes 32 bytes
// for each transaction.
const maxAborted = 8 << 10

// Aborted returns the aborted transactions that have records below the offset to, and whose markers
// lie at or above from, ascending by Last. to must not be above the last stable offset: then all of
// them are there.
//
// To learn about batches that were read, call it after the read. The list does not fit them if a
// repair has ended meanwhile, or if compaction has removed records and their marker. If segments
// were deleted since, so that from lies below the first one, the error is an *OffsetError. Others
// are *DamageError, *IOError and ErrClosed.
func (l *Log) Aborted(from, to int64) (out []AbortedTxn, err error) {
	err = l.retryReplaced(func() error {
		l.mu.RLock()
		segs, first, start, end := l.segs, l.abortsFrom, l.start, l.end
		l.mu.RUnlock()
		switch out = nil; {
		case from >= to || len(segs) == 0:
			return nil
		case from < segs[0].base:
			return &OffsetError{Offset: from, Start: start, End: end}
		case first < 0:
			return nil
		}
		q := abortQuery{from: max(from, first), to: to}
		for _, s := range segs[segmentAt(segs, q.from):] {
			if err := l.abortedIn(s, &q); err != nil {
				return err
			}
			if q.done {
				break
			}
		}
		out = q.out
		return nil
	})
	return out, err
}

// abortQuery collects the transactions that Aborted returns.
type abortQuery struct {
	from, to int64
	out      []AbortedTxn
	done     bool // no later transaction began below to
}

// take adds those of the next transactions of the log that belong to the answer.
func (q *abortQuery) take(txns []AbortedTxn) {
	for _, x := range markedFrom(txns, q.from) {
		if x.First < q.to {
			q.out = append(q.out, x)
		}
		if x.Stable >= q.to {
			q.done = true
			return
		}
	}
}

// abortedIn adds the transactions of one segment. If the segment's file is missing or damaged, it
// is made again, once.
func (l *Log) abortedIn(s *segment, q *abortQuery) error {
	for again := false; ; again = true {
		if err := l.ensureAborted(s, q.from); err != nil {
			return err
		}
		l.mu.RLock()
		x, end, size := s.txns, s.end, s.size
		if x.file == nil {
			q.take(x.list)
		}
		l.mu.RUnlock()
		if x.since > max(q.from, s.base) { // another reader has given up the file meanwhile
			return &IOError{Op: "open", File: l.file(fileName(s.base, txnExt)), Err: errNotExist}
		}
		if x.file == nil || x.none {
			return nil
		}
		n := len(q.out)
		err := l.searchTxnIndex(s, x, end, q)
		if err == nil || again || damageOf(err) == nil && !errors.Is(err, errNotExist) || !l.replaceTxnIndex(s, x.file, txnIndex{since: end, unread: size}, err) {
			return err
		}
		q.out, q.done = q.out[:n], false
	}
}

// abortedOf returns the transactions that batches of the log end by abort markers.
func (l *Log) abortedOf(batches []byte) (out []AbortedTxn) {
	for len(batches) > 0 {
		h, _ := record.ParseHeader(batches) // checked before
		if x, ok := l.abortedBy(h, batches[:h.Size()]); ok {
			out = append(out, x)
		}
		batches = batches[h.Size():]
	}
	return out
}

// abortedBy is seal.AbortedBy. It logs markers that can't be read, which no release writes.
func (l *Log) abortedBy(h record.Header, b []byte) (x AbortedTxn, ok bool) {
	x, ok, err := seal.AbortedBy(h, b)
	if err != nil {
		l.times.noteOpaque(h, err)
	}
	return x, ok
}

// noteAbortedLocked adds transactions to the list of the active segment, which holds their markers.
func (l *Log) noteAbortedLocked(s *segment, txns []AbortedTxn) {
	if len(txns) == 0 {
		return
	}
	if l.abortsFrom < 0 { // the first ones of the log, so that nothing before them has to be read
		l.abortsFrom, s.txns.since = txns[0].Last, s.base
	}
	s.txns.list = append(s.txns.list, txns...)
}

// ensureAborted adds the missing markers from an offset on to a segment's list. They are read from
// the batches if they are not known since a restart or a repair. So a client at the log's end does
// not have to wait until all of the active segment was read. The complete list of a sealed segment
// is written to its file at once or, if a flush is under way, by the next one.
func (l *Log) ensureAborted(s *segment, from int64) error {
	known := func() (txnIndex, bool) {
		l.mu.RLock()
		defer l.mu.RUnlock()
		return s.txns, s.txns.since <= max(from, s.base)
	}
	if _, ok := known(); ok {
		return nil
	}
	l.abortsMu.Lock()
	defer l.abortsMu.Unlock()
	x, ok := known()
	if ok {
		return nil // another goroutine has read them meanwhile
	}
	pos, ends, err := l.floorPos(s, from)
	if err == nil {
		err = checkEntry(s, pos, ends, x.unread)
	}
	var found []AbortedTxn
	var since int64
	if err == nil && pos > 0 {
		found, since, err = l.readAborted(s, x, pos, ends)
	}
	if pos == 0 || damageOf(err) != nil { // perhaps only the index is damaged
		pos = 0
		found, since, err = l.readAborted(s, x, 0, -1)
	}
	if err != nil {
		return err
	}
	l.mu.Lock()
	if since <= l.abortsFrom { // nothing was aborted before
		since = s.base
	}
	s.txns.list, s.txns.since, s.txns.unread = slices.Concat(found, s.txns.list), since, pos
	save := since <= s.base && l.activeLocked() != s
	l.mu.Unlock()
	if save && l.flushMu.TryLock() {
		defer l.flushMu.Unlock()
		l.saveTxnIndexes()
	}
	return nil
}

// readAborted reads the markers between the byte pos of a segment and those that its list x has.
// The batch at pos ends at the offset ends, if that is not -1. since is the offset from which on
// the list is then complete.
func (l *Log) readAborted(s *segment, x txnIndex, pos, ends int64) (found []AbortedTxn, since int64, err error) {
	_, _, _, holes := l.view()
	since = s.base
	first, next := since, since
	if ends >= 0 {
		first = -1
	}
	crc := newCRCCheck(s)
	defer crc.done()
	var last record.Header
	err = walk(&s.log, pos, x.unread, first, holes, func(h record.Header, at int64) (bool, error) {
		if at > pos && h.BaseOffset == x.since && x.since > holes { // see AdoptRestored
			return true, nil
		}
		if at > pos && h.BaseOffset > next {
			if err := checkLength(crc, last, at-int64(last.Size())); err != nil {
				return true, err
			}
		}
		if at == pos && ends >= 0 {
			if since = h.BaseOffset; h.LastOffset() != ends {
				return true, indexMismatch(s, at, h.LastOffset(), ends)
			}
		}
		last, next = h, h.LastOffset()+1
		if !mayBeMarker(h) {
			return false, nil
		}
		b, err := s.batchAt(h, at)
		if err != nil {
			return false, err
		}
		if x, ok := l.abortedBy(h, b); ok {
			found = append(found, x)
		}
		return false, nil
	})
	switch {
	case err != nil:
	case !mayFollow(x.since, next, holes):
		err = &DamageError{File: s.log.Path(), Offset: x.unread, Reason: missingAtEnd} // a marker may be among them
	case x.since > next && x.unread > pos:
		err = checkLength(crc, last, x.unread-int64(last.Size()))
	}
	return found, since, err
}

// mayBeMarker reports whether a header whose CRC was not checked may be that of a marker. Two signs
// count, because damage may have changed one: a marker also has a producer and no sequence.
// A header without records may have lost both, because its end was filled with zeros.
func mayBeMarker(h record.Header) bool {
	return h.IsControl() || h.ProducerID >= 0 && h.BaseSequence == record.NoSequence || h.Count == 0
}
