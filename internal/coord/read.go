package coord

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// Read is a State's request for records of its log. Its functions are called with the shard's lock held.
type Read struct {
	Offset   int64
	MaxBytes int // about how much is read; at least one batch is
	// Each gets the records from Offset on, until it returns false. key and value are valid during the call only.
	Each func(offset int64, key, value []byte) (more bool)
	// Then is called after the last record. next is the offset of the record for which Each has returned false, or else
	// the offset after the batches that were read. err is an error of Log.Read.
	Then func(next int64, err error)
	// Dropped is called in place of the others if the State is dropped first.
	Dropped func()
}

// Read queues a read of the log. Runtime.Step carries it out without the shard's lock, so that a slow disk delays no
// request that the State can answer from memory. The State must not have transactional records.
func (s *Shard) Read(r Read) {
	s.run.reads = append(s.run.reads, r)
	s.runtime.scheduleRead(s)
}

// readsPerTurn is how many reads of one shard a Step carries out.
const readsPerTurn = 16

// scheduleRead adds a shard to those whose reads the next Step carries out.
func (r *Runtime) scheduleRead(s *Shard) {
	r.mu.Lock()
	if !slices.Contains(r.reading, s) {
		r.reading = append(r.reading, s)
	}
	r.mu.Unlock()
	r.signal()
}

// stepReads gives each shard that has queued reads one turn.
func (r *Runtime) stepReads() {
	r.mu.Lock()
	shards := r.reading
	r.reading = nil
	r.mu.Unlock()

	for _, s := range shards {
		more := true
		for i := 0; more && i < readsPerTurn; i++ {
			more = s.readNext()
		}
		if more {
			r.scheduleRead(s)
		}
	}
}

// readNext carries out the oldest queued read, and reports whether others were waiting behind it. The caller must not
// hold the lock. The read stays queued until it is done, so that unload finds it.
func (s *Shard) readNext() (more bool) {
	var began *run
	var read Read
	s.do(func() {
		if s.run != nil && len(s.run.reads) > 0 {
			began = s.run
			read = began.reads[0]
		}
	})
	if began == nil {
		return false
	}

	batches, err := began.log.Read(read.Offset, read.MaxBytes, s.runtime.readBuf)
	s.do(func() {
		s.checkLeadership() // Under another leader, the log may have changed without the State's knowledge.
		if s.run != began {
			return
		}

		began.reads[0] = Read{}
		began.reads = began.reads[1:]
		more = len(began.reads) > 0
		if err != nil {
			read.Then(read.Offset, err)
			return
		}
		read.Then(read.visit(batches))
	})

	s.runtime.keepBuffer(batches)
	return more
}

// keepBuffer lets the next read or load reuse the memory of batches, unless a large batch has made it unusually large.
func (r *Runtime) keepBuffer(batches []byte) {
	if cap(batches) > cap(r.readBuf) && cap(batches) <= 2*r.cfg.LoadBytes {
		r.readBuf = batches[:0]
	}
}

// errEnough ends the iteration over batches.
var errEnough = errors.New("the reader needs no more records")

// visit passes the records of batches to r.Each, and returns the arguments of r.Then. Like a load, it skips the rest of
// a batch that has an intact CRC and yet can't be decoded.
func (r *Read) visit(batches []byte) (next int64, err error) {
	if len(batches) == 0 {
		return r.Offset, fmt.Errorf("nothing at offset %d", r.Offset)
	}

	next = r.Offset
	err = record.Each(batches, func(h record.Header, batch []byte) error {
		err := record.Records(batch, maxRecordBytes, func(rec record.Record) error {
			at := h.BaseOffset + int64(rec.OffsetDelta)
			if at < r.Offset || h.IsControl() {
				return nil
			}

			more := r.Each(at, rec.Key, rec.Value)
			if !more {
				next = at
				return errEnough
			}
			return nil
		})
		if errors.Is(err, errEnough) {
			return err
		}
		next = max(next, h.LastOffset()+1)
		return nil
	})
	if errors.Is(err, errEnough) {
		return next, nil
	}
	return next, err
}
