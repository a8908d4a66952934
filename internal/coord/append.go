package coord

import (
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Record is a record to be written. A nil value is a tombstone.
type Record struct{ Key, Value []byte }

// size is the approximate size of the record in a batch, in bytes.
func (r Record) size() int { return len(r.Key) + len(r.Value) + 32 }

// compressedBytes is the size from which a batch is compressed. Large batches compress well: the
// members of a consumer group, for example, all list the same thousands of topics.
const compressedBytes = 64 << 10

// encodeBatch makes one batch of records, with a timestamp in ms since 1970. t is the transaction
// to which they belong, or nil.
func encodeBatch(now int64, records []Record, t *Transaction) ([]byte, error) {
	b, size := record.NewBuilder(), 0
	if t != nil {
		b.ProducerID, b.ProducerEpoch, b.Transactional = t.ProducerID, t.Epoch, true
	}
	for _, r := range records {
		size += r.size()
	}
	switch {
	case size > maxRecordBytes/2: // A load could not read this batch. Half is a margin, as size is an estimate.
		return nil, fmt.Errorf("%w: %d bytes of records, at most %d", partition.ErrRecordTooLarge, size, maxRecordBytes/2)
	case size >= compressedBytes:
		b.Codec = record.Zstd
	}
	for _, r := range records {
		b.Add(now, r.Key, r.Value)
	}
	return b.Build()
}

// Fits reports whether the batch that Append makes of r has at most limit bytes.
func Fits(r Record, limit int) bool {
	if record.BatchOverhead+r.size() <= limit && r.size() < compressedBytes {
		return true
	}
	batch, err := encodeBatch(0, []Record{r}, nil)
	return err == nil && len(batch) <= limit
}

// BatchBytes is about how large the batches of Split get, in bytes. It is far below any sensible
// max.message.bytes of the topic.
const BatchBytes = 256 << 10

// Split divides records into batches of about BatchBytes. A larger record has a batch of its own.
func Split(records []Record) (batches [][]Record) {
	for len(records) > 0 {
		n, size := 0, 0
		for n < len(records) && (n == 0 || size+records[n].size() <= BatchBytes) {
			size += records[n].size()
			n++
		}
		batches, records = append(batches, records[:n]), records[n:]
	}
	return batches
}

// Append writes records as one batch. When the outcome is known, it calls one of two functions with
// the shard's lock held:
//   - then, if the State is still in use. base is the offset of the first record. With an err the
//     batch is certainly not in the log. For committed batches, then is called in the order of the
//     log.
//   - dropped, if the State has been dropped meanwhile. It must only answer the request, and not
//     use the State. err is nil if the batch is committed nevertheless, else ErrNotCoordinator.
//
// If the outcome stays unknown, Append first drops the State and begins to replay the log again,
// and then calls dropped.
func (s *Shard) Append(records []Record, then func(base int64, err error), dropped func(err error)) {
	batch, err := encodeBatch(s.runtime.WallTime(), records, nil)
	if err != nil {
		then(-1, err)
		return
	}
	done := s.beginWrite(then, dropped)
	s.run.log.Append(s.run.term, batch, done)
}

// beginWrite returns the function that the log must call with the outcome of a write. The returned function calls then
// or dropped, as described at Append.
func (s *Shard) beginWrite(then func(at int64, err error), dropped func(err error)) (done func(at int64, err error)) {
	run, confirm := s.run, s.begin()
	s.appending++
	return func(at int64, err error) {
		s.post(func() {
			if err == nil && at >= 0 {
				confirm()
			}
			s.appended(run, at, err, then, dropped)
		})
	}
}

// appended is called with the outcome of an append. began is the run in which the State requested
// it.
func (s *Shard) appended(began *run, base int64, err error, then func(base int64, err error), dropped func(err error)) {
	if s.appending--; s.appending == 0 && s.run != nil && s.run.load != nil {
		s.runtime.scheduleLoad(s) // A load begins only after the last append of earlier runs. See loadChunk.
	}
	switch {
	case s.run != began:
		dropped(droppedError(err))
	case errors.Is(err, multiraft.ErrUnknownOutcome):
		s.logger.Warn("loading a coordinator's partition again: the outcome of a write is unknown", "error", err)
		noProgress := began.confirmed.last.Load() == 0
		if noProgress && s.noProgress { // A State may write as soon as it is loaded, so reloads need a backoff.
			s.loadAfter = s.runtime.Now() + loadPause
		}
		s.noProgress = noProgress
		s.Reload()
		dropped(droppedError(err))
	default:
		then(base, err)
	}
}

// droppedError returns the client's error for an append whose State has been dropped.
func droppedError(err error) error {
	if err == nil {
		return nil
	}
	return ErrNotCoordinator
}

// AppendInOrder writes records that depend on the ones before them. It splits them, and writes each
// batch after the one before is committed. So the log gets all records, or only the first ones.
// Other writes may come between two batches. One of two functions is called, as by Append:
//   - then. With an err, partly says whether the log has some of the records.
//   - dropped. err is nil only if all records are committed.
//
// If a record fits into no batch, nothing is written.
func (s *Shard) AppendInOrder(records []Record, then func(partly bool, err error), dropped func(err error)) {
	for _, r := range records {
		// Fits compresses a large record, so it is called only for one that is near the limit.
		if r.size() > config.MaxBatchBytes/2 && !Fits(r, config.MaxBatchBytes) {
			then(false, fmt.Errorf("%w: a record of %d bytes", partition.ErrRecordTooLarge, r.size()))
			return
		}
	}
	batches := Split(records)
	var write func(i int)
	write = func(i int) {
		if i == len(batches) {
			then(false, nil)
			return
		}
		s.Append(batches[i], func(_ int64, err error) {
			if err != nil {
				then(i > 0, err)
				return
			}
			write(i + 1)
		}, func(err error) {
			if i < len(batches)-1 {
				err = ErrNotCoordinator
			}
			dropped(err)
		})
	}
	write(0)
}

// AppendAll writes several batches (see Split) at once. The log may refuse one and take the next,
// so no record may depend on another. All functions are called with the shard's lock held:
//   - each, for every batch that is committed while the State is in use. The batch has count
//     records. Among the records of all batches, the first one is at position first. It has the
//     offset base.
//   - then or dropped, as by Append, when the outcome of all batches is known. err is the first
//     error. It is nil only if all batches are committed.
func (s *Shard) AppendAll(batches [][]Record, each func(first, count int, base int64), then func(err error), dropped func(err error)) {
	left, stateDropped := len(batches), false
	var firstErr error
	batchDone := func(err error) {
		if left--; err != nil && firstErr == nil {
			firstErr = err
		}
		switch {
		case left > 0:
		case stateDropped:
			dropped(droppedError(firstErr))
		default:
			then(firstErr)
		}
	}
	next := 0
	for _, b := range batches {
		first := next
		next += len(b)
		s.Append(b, func(base int64, err error) {
			if err == nil {
				each(first, len(b), base)
			}
			batchDone(err)
		}, func(err error) {
			stateDropped = true
			batchDone(err)
		})
	}
	if len(batches) == 0 {
		then(nil)
	}
}
