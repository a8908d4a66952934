package segment

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"slices"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/seal"
	"github.com/chronik-go/chronik/internal/vfs"
)

// indexCheck compares a segment's indexes with its batches while those are read.
type indexCheck struct {
	on     bool // there are index files to compare
	sealed bool // the index files are complete

	indexFile, timesFile indexFile
	logSize              int64  // bytes of the segment
	begun                bool   // the files were read
	entries, times       []byte // the entries that were not yet compared, as in the files
	allTimes             []byte // all entries of the time index

	bad error // the first difference
}

// load reads the index files.
func (x *indexCheck) load() error {
	x.begun = true
	var err error
	if x.entries, err = x.readFile(x.indexFile); err != nil {
		return err
	}
	x.times, err = x.readFile(x.timesFile)
	x.allTimes = x.times
	return err
}

// readFile returns all entries of an index file.
func (x *indexCheck) readFile(f indexFile) ([]byte, error) {
	if f.size > x.logSize { // entries are smaller than batches
		x.bad = fmt.Errorf("%s is larger than its segment", f.Path())
		return nil, nil
	}
	b := make([]byte, f.size)
	if len(b) == 0 {
		return nil, nil
	}
	err := f.ReadFull(b, 0)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		x.bad, err = fmt.Errorf("%s is shorter than it was", f.Path()), nil
	} else if bad := damageOf(shortRead(f.slot, 0, err)); bad != nil {
		x.bad, err = bad, nil
	} else if errors.Is(err, errNotExist) { // it was replaced, and the next pass compares the new one
		x.on = false
		return nil, nil
	}
	return b, err
}

// has reports whether the time index that was read holds exactly these entries.
func (x *indexCheck) has(entries []timeEntry) bool {
	var b []byte
	for _, e := range entries {
		b = e.append(b)
	}
	return x.on && x.begun && bytes.Equal(b, x.allTimes)
}

// batch compares the entries for the batch b, which begins at pos, with it. Differences are kept in
// bad; an error is that of a read.
func (x *indexCheck) batch(h record.Header, b []byte, pos, base int64) error {
	if !x.on || x.bad != nil {
		return nil
	}
	if !x.begun {
		if err := x.load(); err != nil || !x.on || x.bad != nil {
			return err
		}
	}
	if len(x.entries) >= indexEntrySize {
		switch e := decodeIndexEntry(x.entries); {
		case int64(e.pos) < pos:
			x.bad = fmt.Errorf("index points to byte %d, where no batch begins", e.pos)
		case int64(e.pos) == pos && base+int64(e.rel) != h.LastOffset():
			x.bad = fmt.Errorf("index says offset %d of byte %d, where a batch ends at %d", base+int64(e.rel), pos, h.LastOffset())
		case int64(e.pos) == pos:
			x.entries = x.entries[indexEntrySize:]
		}
	}
	for len(x.times) >= timeEntrySize {
		e := decodeTimeEntry(x.times)
		off := base + int64(e.rel)
		if off > h.LastOffset() {
			break
		}
		if off < h.LastOffset() || e.ts != h.MaxTimestamp && !holdsLatest(h, b, e.ts) {
			x.bad = fmt.Errorf("time index says timestamp %d of offset %d, the log does not", e.ts, off)
			break
		}
		x.times = x.times[timeEntrySize:]
	}
	return nil
}

// holdsLatest reports whether the largest timestamp of a batch's records is ts, regardless of its
// header.
func holdsLatest(h record.Header, b []byte, ts int64) bool {
	maxTs, _ := seal.RecordsTime(h, b)
	return maxTs == ts
}

// finish returns the fault in the indexes of a segment that was read to its end, or nil.
func (x *indexCheck) finish() error {
	if x.bad == nil && x.on && x.begun && x.sealed && (len(x.entries) > 0 || len(x.times) > 0) {
		return errors.New("index points beyond the segment's last batch")
	}
	return x.bad
}

// offlineIndex is an indexCheck for a log that is not open.
type offlineIndex struct {
	fs    vfs.FS
	dir   string
	base  int64
	none  bool // the segment has no index files that will be used
	begun bool // the files were read
	check indexCheck
	err   error // of a read

	aborted []AbortedTxn // by the batches
}

// batch compares the entries for the batch b, which begins at pos, with it.
func (o *offlineIndex) batch(h record.Header, b []byte, pos int64) {
	if o.none {
		return
	}
	if !o.begun {
		o.begun = true
		o.check.begun, o.check.on, o.check.sealed = true, true, true
		o.check.entries, o.err = readFile(o.fs, filepath.Join(o.dir, fileName(o.base, indexExt)), 64<<20)
		if o.err == nil {
			o.check.times, o.err = readFile(o.fs, filepath.Join(o.dir, fileName(o.base, timeExt)), 64<<20)
		}
		if o.check.entries == nil || o.check.times == nil {
			o.check.on = false // a file is missing: it will be built when it is needed
		}
	}
	if o.err == nil {
		o.err = o.check.batch(h, b, pos, o.base)
	}
	if x, ok, _ := seal.AbortedBy(h, b); ok {
		o.aborted = append(o.aborted, x)
	}
}

// finish returns the fault in the offset and time indexes of a sealed segment, or nil. It must not
// be used for the segment that was written last: a power cut may leave more or less of its indexes
// than of its batches.
func (o *offlineIndex) finish() error {
	if o.err != nil {
		return o.err
	}
	if err := o.check.finish(); err != nil {
		return err
	}
	if o.check.on && (len(o.check.entries)%indexEntrySize != 0 || len(o.check.times)%timeEntrySize != 0) {
		return errors.New("index is not whole entries")
	}
	return nil
}

// finishTxns returns the fault in the transaction index, or nil if the index is sound or absent.
func (o *offlineIndex) finishTxns() error {
	if o.none {
		return nil
	}
	b, err := readFile(o.fs, filepath.Join(o.dir, fileName(o.base, txnExt)), 64<<20)
	if err != nil || b == nil {
		return err
	}
	list, err := decodeTxnIndex(b, o.base, math.MaxInt64)
	if err != nil {
		return fmt.Errorf("transaction index: %w", err)
	}
	if !slices.Equal(list, o.aborted) {
		return fmt.Errorf("transaction index has %d aborted transactions, which are not the %d of the log", len(list), len(o.aborted))
	}
	return nil
}
