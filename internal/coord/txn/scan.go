package txn

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/partition"
)

// A scan visits a shard's ids in the order of their latest records, one page at a time. Its only state is an offset.
//
// It visits every id that exists throughout the scan. A write moves an id to the end of the log, where the scan still finds
// it, so an id may be visited more than once. The scan ends when only ids in memory are left, which it visits at once.

// A page has up to pageIDs ids, from about pageBytes of the log.
const (
	pageIDs   = 512
	pageBytes = 64 << 10
)

// endOfScan is the offset after the last page.
const endOfScan = math.MaxInt64

// storedID is a transactional id with its present metadata.
type storedID struct {
	id     string
	digest digest
	txnMetadata
}

// parseLatest returns the id of a record, or nil if that is not the id's latest record.
func (s *shard) parseLatest(offset int64, key, value []byte) *storedID {
	id, err := parseKey(key)
	if err != nil {
		return nil
	}
	d := digestOf(id)
	if latest, _ := s.index.offsetOf(d); latest != offset {
		return nil
	}

	if t := s.ids[d]; t != nil {
		return &storedID{t.id, d, t.txnMetadata}
	}
	m, err := parseMetadata(value)
	if err != nil {
		return nil
	}
	return &storedID{id, d, m}
}

// page calls then with the next ids of a scan, and with the offset at which the scan continues. The ids are up to date
// until then returns. Errors are those for clients. After ErrNotCoordinator the shard may have been dropped.
func (s *shard) page(from int64, then func(ids []*storedID, next int64, err error)) {
	if from >= s.evictedEnd {
		then(s.inMemoryFrom(from), endOfScan, nil)
		return
	}

	var ids []*storedID
	s.Read(coord.Read{
		Offset: from, MaxBytes: pageBytes,
		Each: func(offset int64, key, value []byte) bool {
			// The index does not know of a record yet if the callback of its write is still to come.
			if offset >= s.logEnd || len(ids) == pageIDs {
				return false
			}
			if stored := s.parseLatest(offset, key, value); stored != nil {
				ids = append(ids, stored)
			}
			return true
		},
		Then: func(next int64, err error) {
			next = min(next, s.logEnd)
			var outOfRange *partition.OffsetOutOfRangeError
			switch {
			case errors.As(err, &outOfRange) && outOfRange.Start > from:
				then(nil, outOfRange.Start, nil)
			case err != nil:
				s.readFailed(from, err)
				then(nil, from, coord.ClientError(err, ErrNotAvailable))
			case next >= s.evictedEnd:
				then(append(ids, s.inMemoryFrom(next)...), endOfScan, nil)
			default:
				then(ids, next, nil)
			}
		},
		Dropped: func() { then(nil, from, ErrNotCoordinator) },
	})
}

// inMemoryFrom returns the ids in memory whose latest records are at an offset or later, sorted by id. That includes
// those with a write in flight: it may be committed, and compaction may have removed the record that the index knows.
func (s *shard) inMemoryFrom(from int64) (ids []*storedID) {
	for d, t := range s.ids {
		offset, stored := s.index.offsetOf(d)
		if stored && (offset >= from || t.writing || t.unsaved) {
			ids = append(ids, &storedID{t.id, d, t.txnMetadata})
		}
	}
	slices.SortFunc(ids, func(a, b *storedID) int { return cmp.Compare(a.id, b.id) })
	return ids
}

// firstOpen returns the offset from which a scan visits all ids with open transactions.
func (s *shard) firstOpen() int64 {
	first := int64(endOfScan)
	for d := range s.open {
		offset, _ := s.index.offsetOf(d)
		first = min(first, offset)
	}
	return first
}
