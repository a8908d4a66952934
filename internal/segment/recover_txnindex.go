package segment

import "github.com/chronik-go/chronik/internal/record"

// How recovery finds out which transaction indexes can be used (txnindex.go), and where aborted
// transactions begin. It makes no lists: that is done when they are needed.

// dropTxnIndex removes the index of a segment that may have had other batches when it was written.
func (r *recovery) dropTxnIndex(s *segment) error {
	if s.txns.file == nil {
		return nil
	}
	s.txns = txnIndex{}
	r.l.newNames = true // the removal must be durable before a recovery point names a later segment
	return r.l.removeFile(fileName(s.base, txnExt))
}

// takeMarker notes a marker that aborts a transaction, and that the recovery point may not know of.
func (r *recovery) takeMarker(h record.Header, b []byte) {
	if x, ok := r.l.abortedBy(h, b); ok {
		r.abortedAt(x.Last)
	}
}

func (r *recovery) abortedAt(offset int64) {
	if l := r.l; l.abortsFrom < 0 || offset < l.abortsFrom {
		l.abortsFrom = offset
	}
}

// noteLostFront allows for markers in missing first segments that the recovery point does not
// cover. The operator may restore these files, and a later start does not read them.
func (r *recovery) noteLostFront() {
	known := r.logStart
	if r.hasPoint() {
		known = max(known, r.point.offset)
	}
	if segs := r.l.segs; r.logStart >= 0 && len(segs) > 0 && known < min(segs[0].base, r.durable) {
		r.abortedAt(known)
	}
}

// restoreTxnIndexes notes, at the end of a recovery, which segments have no list.
func (r *recovery) restoreTxnIndexes() {
	for _, s := range r.l.segs {
		if s.txns.file == nil {
			s.txns = txnIndex{since: s.end, unread: s.size}
		}
	}
}
