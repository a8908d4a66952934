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

// recordOverhead is an estimate of the bytes that a record takes in a batch besides its key and value.
const recordOverhead = 32

// size is the approximate size of the record in a batch, in bytes.
func (r Record) size() int { return len(r.Key) + len(r.Value) + recordOverhead }

// compressedBytes is the size from which a batch is compressed. Large batches compress well: the
// members of a consumer group, for example, all list the same thousands of topics.
const compressedBytes = 64 << 10

// encodeBatch makes one batch of records, with a timestamp in ms since 1970. t is the transaction
// to which they belong, or nil.
func encodeBatch(now int64, records []Record, t *Transaction) ([]byte, error) {
	b := record.NewBuilder()
	if t != nil {
		b.ProducerID = t.ProducerID
		b.ProducerEpoch = t.Epoch
		b.Transactional = true
	}

	size := 0
	for _, r := range records {
		size += r.size()
	}
	// A load can't read more than maxRecordBytes. Half of that is a safety margin, because size is an estimate.
	const maxSize = maxRecordBytes / 2
	if size > maxSize {
		return nil, fmt.Errorf("%w: %d bytes of records, at most %d", partition.ErrRecordTooLarge, size, maxSize)
	}
	if size >= compressedBytes {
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
		count := 1
		size := records[0].size()
		for count < len(records) && size+records[count].size() <= BatchBytes {
			size += records[count].size()
			count++
		}

		batches = append(batches, records[:count])
		records = records[count:]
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
	run := s.run
	confirm := s.begin()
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
	s.appending--
	if s.appending == 0 && s.isLoading() {
		s.runtime.scheduleLoad(s) // A load begins only after the last append of earlier runs. See loadChunk.
	}

	switch {
	case s.run != began:
		dropped(droppedError(err))
	case errors.Is(err, multiraft.ErrUnknownOutcome):
		s.reloadAfterUnknownOutcome(err)
		dropped(droppedError(err))
	default:
		then(base, err)
	}
}

// reloadAfterUnknownOutcome replays the log into a new State, to learn whether a write took place. A State may write
// as soon as it is loaded, so the load backs off if two runs in a row have ended like this without any confirmation.
func (s *Shard) reloadAfterUnknownOutcome(err error) {
	s.logger.Warn("loading a coordinator's partition again: the outcome of a write is unknown", "error", err)

	noProgress := s.run.confirmed.last.Load() == 0
	if noProgress && s.noProgress {
		s.loadAfter = s.runtime.Now() + loadPause
	}
	s.noProgress = noProgress
	s.Reload()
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
				err = ErrNotCoordinator // The remaining batches are never written.
			}
			dropped(err)
		})
	}
	write(0)
}

// AppendAll writes several batches (see Split) at once. The log may reject one and accept the next,
// so no record may depend on another. All functions are called with the shard's lock held:
//   - each, for every batch that is committed while the State is in use. The batch has count
//     records and the base offset base. first is the position of its first record among the records
//     of all batches.
//   - then or dropped, as by Append, when the outcome of all batches is known. err is the first
//     error. It is nil only if all batches are committed.
func (s *Shard) AppendAll(batches [][]Record, each func(first, count int, base int64), then func(err error), dropped func(err error)) {
	if len(batches) == 0 {
		then(nil)
		return
	}

	pending := len(batches)
	stateDropped := false
	var firstErr error
	batchDone := func(err error) {
		if firstErr == nil {
			firstErr = err
		}
		pending--
		if pending > 0 {
			return
		}

		if stateDropped {
			dropped(droppedError(firstErr))
		} else {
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
}
