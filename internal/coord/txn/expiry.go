package txn

import "github.com/chronik-go/chronik/internal/coord"

// expire deletes the ids that were not used for a long time and have no transaction. It reads only the part of the log
// in which the index has such ids.
func (s *shard) expire() {
	if s.expiring {
		return
	}

	before := s.coordinator.ExpiryTime() - s.coordinator.cfg.Settings.Expiration.Milliseconds()
	first, last := s.index.unusedSince(before)
	s.expireRange(first, last, before)
}

// expireRange deletes the ids with records between two offsets that were last used at or before a time, in ms since 1970.
// It reads the next page only after the tombstones of the previous one are written.
func (s *shard) expireRange(first, last, before int64) {
	s.expiring = first <= last
	if !s.expiring {
		return
	}

	s.page(first, func(ids []*storedID, next int64, err error) {
		if err != nil {
			s.expiring = false
			return
		}

		var gone []*transaction
		for _, stored := range ids {
			if s.hasExpired(stored, before) {
				gone = append(gone, s.adopt(stored))
			}
		}
		s.deleteIDs(gone, func(err error) {
			if err != nil {
				s.log.Warn("transactional ids could not be expired; it is tried again later", "error", err)
				s.expiring = false
				return
			}
			s.expireRange(next, last, before)
		})
	})
}

func (s *shard) hasExpired(stored *storedID, before int64) bool {
	t := s.ids[stored.digest]
	inUse := stored.state.IsOpen() || (t != nil && t.isBusy()) || len(s.reading[stored.digest]) > 0
	return !inUse && stored.updated <= before
}

// deleteIDs writes tombstones. It calls then with the lock held, unless the shard is dropped.
func (s *shard) deleteIDs(gone []*transaction, then func(error)) {
	var records []coord.Record
	for _, t := range gone {
		t.writing = true // Requests wait until it is known whether the id is deleted.
		s.release(t)
		records = append(records, coord.Record{Key: keyOf(t.id)})
	}

	batchCommitted := func(first, count int, base int64) {
		for i, t := range gone[first : first+count] {
			t.txnMetadata = newMetadata(-1)
			s.deleted(t.digest, base+int64(i))
		}
	}
	allEnded := func(err error) {
		for _, t := range gone {
			t.writing = false
			s.run(t)
		}
		then(err)
	}
	s.AppendAll(coord.Split(records), batchCommitted, allEnded, func(error) {})
}
