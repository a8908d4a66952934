package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"slices"
	"sort"

	"github.com/chronik-go/chronik/internal/vfs"
)

// Kafka's .txnindex: the aborted transactions whose markers a segment holds, ascending by the
// marker's offset.
//
// The file of a segment must never lack one of them. That it has none can't be seen in it, so the
// order of things matters:
//
//   - It is written for sealed segments only, complete, and put in place by renaming it.
//   - A segment below the one that the recovery point names is as it was when its file was written.
//     Recovery removes the files of the others, and the next recovery point is written once that is
//     durable.
//   - Before something else takes the place of a segment's .log, its file is removed durably.

const (
	txnEntrySize = 2 + 4*8 // version, producer id, first offset, last offset, last stable offset
	txnVersion   = 0
	txnChunk     = 128 // entries that are read at a time
)

// txnIndex is a segment's list of aborted transactions. Log.mu guards it.
type txnIndex struct {
	// The list has the markers from the offset since on. Those in the unread bytes before it are
	// not in the list. If since is not above the segment's base, the list is complete.
	since, unread int64

	list []AbortedTxn // ascending by Last
	file *slot        // holds the list, if it is not nil; then list is nil
	none bool         // the file is known to be empty

	sum    uint32 // CRC-32C of the file; valid if summed
	summed bool   // this process has written the file, or compared it with the batches
}

func encodeTxnIndex(list []AbortedTxn) []byte {
	b := make([]byte, 0, len(list)*txnEntrySize)
	for _, x := range list {
		b = binary.BigEndian.AppendUint16(b, txnVersion)
		for _, v := range [...]int64{x.ProducerID, x.First, x.Last, x.Stable} {
			b = binary.BigEndian.AppendUint64(b, uint64(v))
		}
	}
	return b
}

// decodeTxnIndex decodes the entries in b, which must lie in ascending order in [from, end).
func decodeTxnIndex(b []byte, from, end int64) (list []AbortedTxn, err error) {
	if len(b)%txnEntrySize != 0 {
		return nil, errors.New("it is not whole entries")
	}
	for ; len(b) > 0; b = b[txnEntrySize:] {
		var v [4]int64
		for i := range v {
			v[i] = int64(binary.BigEndian.Uint64(b[2+8*i:]))
		}
		x := AbortedTxn{ProducerID: v[0], First: v[1], Last: v[2], Stable: v[3]}
		if version := binary.BigEndian.Uint16(b); version != txnVersion || x.ProducerID < 0 || x.First < 0 || x.First >= x.Last || x.Last < from || x.Last >= end {
			return nil, fmt.Errorf("an entry of version %d can't be right: %+v", version, x)
		}
		list, from = append(list, x), x.Last+1
	}
	return list, nil
}

// txnFile reads the entries of an open file.
type txnFile struct {
	vfs.File
	from, end int64 // the offsets of the segment
	n         int   // entries
	buf       []byte
}

// openTxnFile opens the file of a segment, which ends at the offset end. Then the caller must
// release the slot.
func openTxnFile(s *slot, end int64) (*txnFile, error) {
	f, err := s.Acquire(false)
	if err != nil {
		return nil, err
	}
	size, err := f.Size()
	if err == nil && size%txnEntrySize == 0 {
		return &txnFile{File: f, from: s.Base(), end: end, n: int(size / txnEntrySize)}, nil
	}
	s.Release()
	if err != nil {
		return nil, ioErr("stat", f.Name(), err)
	}
	return nil, &DamageError{File: f.Name(), Offset: size, Reason: "transaction index is not whole entries"}
}

// entries returns n entries from the number i on.
func (f *txnFile) entries(i, n int) ([]AbortedTxn, error) {
	if len(f.buf) < n*txnEntrySize {
		f.buf = make([]byte, max(n, txnChunk)*txnEntrySize)
	}
	b, at := f.buf[:n*txnEntrySize], int64(i)*txnEntrySize
	if err := f.read(b, at); err != nil {
		return nil, err
	}
	list, err := decodeTxnIndex(b, f.from, f.end)
	if err != nil {
		err = &DamageError{File: f.Name(), Offset: at, Reason: "transaction index", Err: err}
	}
	return list, err
}

// read fills b with the bytes from at on.
func (f *txnFile) read(b []byte, at int64) error {
	switch n, err := f.ReadAt(b, at); {
	case n == len(b):
		return nil
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		return &DamageError{File: f.Name(), Offset: at, Reason: "transaction index is shorter than it was", Err: err}
	case refused(err):
		return &DamageError{File: f.Name(), Offset: at, Reason: "the disk can't read it", Err: err}
	default:
		return ioErr("read", f.Name(), err)
	}
}

// searchTxnIndex adds the transactions that belong to an answer from the file of a segment that
// ends at the offset end.
func (l *Log) searchTxnIndex(s *segment, x txnIndex, end int64, q *abortQuery) error {
	file := x.file
	f, err := openTxnFile(file, end)
	if err != nil {
		return err
	}
	defer file.Release()
	if err := confirmTxnIndex(f, x); err != nil {
		return err
	}
	if f.n == 0 {
		l.mu.Lock()
		s.txns.none = s.txns.file == file
		l.mu.Unlock()
	}
	i := sort.Search(f.n, func(i int) bool {
		var one []AbortedTxn
		if err == nil {
			one, err = f.entries(i, 1)
		}
		return err != nil || one[0].Last >= q.from
	})
	for ; i < f.n && err == nil && !q.done; i += txnChunk {
		var some []AbortedTxn
		some, err = f.entries(i, min(f.n-i, txnChunk))
		q.take(some)
	}
	return err
}

// checkTxnIndex compares the file of a sealed segment with the transactions that its batches abort,
// and replaces it if it has others.
func (l *Log) checkTxnIndex(s *segment, file *slot, aborted []AbortedTxn) error {
	var list []AbortedTxn
	f, err := openTxnFile(file, math.MaxInt64)
	if err == nil {
		defer file.Release()
		if list, err = f.entries(0, min(f.n, len(aborted)+1)); err == nil && !slices.Equal(list, aborted) {
			err = &DamageError{File: f.Name(), Reason: "transaction index does not match the log"}
		}
	}
	if err == nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		if s.txns.file == file {
			s.txns.sum, s.txns.summed = crc32.Checksum(encodeTxnIndex(list), castagnoli), true
		}
		return nil
	}
	if damageOf(err) == nil && !errors.Is(err, errNotExist) {
		return err
	}
	if l.replaceTxnIndex(s, file, txnIndex{list: aborted}, err) && l.flushMu.TryLock() {
		defer l.flushMu.Unlock()
		l.saveTxnIndexes()
	}
	return nil
}

// markedFrom returns the transactions of a list whose markers lie at or above an offset.
func markedFrom(list []AbortedTxn, offset int64) []AbortedTxn {
	return list[sort.Search(len(list), func(i int) bool { return list[i].Last >= offset }):]
}

// newTxnIndex returns the state of a segment whose list is in its file.
func (l *Log) newTxnIndex(base int64, none bool) txnIndex {
	f := l.files.Slot(&l.dir, base, txnExt)
	return txnIndex{file: &f, none: none}
}

// writeTxnIndexes writes the lists of sealed segments that are only in memory, and reports whether
// there were any. Then the directory has to be synced. The caller holds flushMu, so that no segment
// is replaced.
func (l *Log) writeTxnIndexes() (wrote bool, err error) {
	l.mu.RLock()
	waiting := l.waitingTxnIndexesLocked()
	lists := make([][]AbortedTxn, len(waiting))
	for i, s := range waiting {
		lists[i] = s.txns.list
	}
	l.mu.RUnlock()
	for i, s := range waiting {
		b := encodeTxnIndex(lists[i])
		if err := replaceFile(l.files.fs, l.file(fileName(s.base, txnExt)), b); err != nil {
			return true, err
		}
		l.mu.Lock()
		s.txns = l.newTxnIndex(s.base, len(b) == 0)
		s.txns.sum, s.txns.summed = crc32.Checksum(b, castagnoli), true
		l.mu.Unlock()
	}
	return len(waiting) > 0, nil
}

// saveTxnIndexes is writeTxnIndexes between two flushes. If it fails, the lists stay in memory, and
// the next flush tries again or returns the error.
func (l *Log) saveTxnIndexes() {
	if l.usable() != nil {
		return
	}
	wrote, err := l.writeTxnIndexes()
	_ = l.fail(err)
	l.mu.Lock()
	l.newNames = l.newNames || wrote
	l.mu.Unlock()
}

// waitingTxnIndexesLocked returns the segments whose lists writeTxnIndexes has to write. Those
// below the first aborted transaction need none. Nor does a file that has lost its end get one:
// where gaps are allowed its list seems complete, and would be used for the restored file.
func (l *Log) waitingTxnIndexesLocked() (segs []*segment) {
	if l.abortsFrom < 0 {
		return nil
	}
	for i, s := range l.segs {
		short := s.size < s.wholeSize || s.summed && s.size < s.summary.bytes
		if i+1 < len(l.segs) && s.size > 0 && !short && s.end > l.abortsFrom && s.txns.since <= s.base && s.txns.file == nil {
			segs = append(segs, s)
		}
	}
	return segs
}

// replaceTxnIndex gives up the file of a segment, which is missing or wrong, for another state. It
// returns false if the segment was deleted or replaced.
func (l *Log) replaceTxnIndex(s *segment, file *slot, by txnIndex, why error) bool {
	l.mu.Lock()
	gone, same := l.closed || s.gone, s.txns.file == file
	if !gone && same {
		s.txns = by
	}
	l.mu.Unlock()
	if !gone && same {
		l.logger.Warn("making a segment's list of aborted transactions again", "file", file.Path(), "reason", why)
		file.Forget()
	}
	return !gone
}

// forgetAborts removes a segment's transaction index, durably. It may have been made from a file
// that had lost its end, or from a marker's changed offset.
func forgetAborts(l *Log, s *segment) error {
	l.mu.Lock()
	file := s.txns.file
	s.txns = txnIndex{since: s.end, unread: s.size}
	l.mu.Unlock()
	if file != nil {
		file.Forget()
	}
	// Also without a slot: an earlier try may have left the file, or its removal unsynced.
	if err := l.removeFile(fileName(s.base, txnExt)); err != nil {
		return err
	}
	return syncDir(l.files.fs, l.dir)
}
