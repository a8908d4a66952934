package coord

import (
	"errors"
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// load is the progress of replaying a partition's log.
type load struct {
	next int64 // the offset to read next; -1 before the first read
	end  int64 // the high watermark when the load began; the load ends there
	// pending has the ids of the producers whose transactional records were replayed, but no marker after them yet.
	pending map[int64]bool
	// resume ends the pause of compaction. Without the pause, a load could read a record and miss
	// its tombstone or marker.
	resume func()
}

// loadPause is how long a load waits after an error before it continues.
const loadPause = time.Second

// maxRecordBytes bounds the decompressed size of a batch's records.
const maxRecordBytes = 64 << 20

// loadChunk reads and replays one chunk. It returns whether the load can continue at once.
func (s *Shard) loadChunk() (more bool) {
	s.checkLeadership()
	if !s.isLoading() {
		return false
	}

	l := s.run.load
	if l.next < 0 {
		if s.appending > 0 {
			// An append of an earlier run may still be committed. After the last one, appended schedules the load again.
			return false
		}
		if s.runtime.Now() < s.loadAfter {
			s.SetTimer(&s.retryLoad, s.loadAfter)
			return false
		}

		// The records that earlier leaders committed are below the high watermark by the time this
		// replica leads, and nothing else is written until the load is done.
		l.next, l.end = s.run.log.Bounds()
	}

	if l.next < l.end {
		if err := s.replayFrom(l); err != nil {
			return s.loadFailed(err)
		}
	}
	if l.next < l.end {
		return true
	}

	s.dropUnmarked(l)
	s.run.load = nil
	l.resume()
	s.run.state.Loaded(l.end)
	return false
}

// isLoading reports whether the shard has a State into which the log is still being replayed.
func (s *Shard) isLoading() bool { return s.run != nil && s.run.load != nil }

// replayFrom replays the next chunk of the log.
func (s *Shard) replayFrom(l *load) error {
	batches, err := s.run.log.Read(l.next, s.runtime.cfg.LoadBytes, s.runtime.readBuf)
	if err != nil {
		return err
	}
	if len(batches) == 0 {
		return fmt.Errorf("nothing at offset %d, below the high watermark %d", l.next, l.end)
	}

	err = record.Each(batches, func(h record.Header, batch []byte) error {
		s.replayBatch(l, h, batch)
		return nil
	})
	if err != nil {
		return err
	}

	s.runtime.keepBuffer(batches)
	return nil
}

// replayBatch replays one batch, and skips the records that can't be read.
func (s *Shard) replayBatch(l *load, h record.Header, batch []byte) {
	if h.LastOffset() < l.next {
		return // It was replayed before.
	}

	l.next = h.LastOffset() + 1
	if h.IsControl() {
		s.replayMarker(&h, batch)
		return
	}

	replay := s.replayTo(&h)
	err := record.Records(batch, maxRecordBytes, func(r record.Record) error {
		at := h.BaseOffset + int64(r.OffsetDelta)
		if err := replay(at, r.Key, r.Value); err != nil {
			s.logger.Error("a record can't be read and is skipped", "offset", at, "error", err)
		}
		return nil
	})
	if err != nil {
		// The batch's CRC is right, so it was written like this, and reading it again would not
		// help.
		s.logger.Error("a batch can't be read to its end, and the rest of it is skipped",
			"offset", h.BaseOffset, "last", h.LastOffset(), "error", err)
	}
}

// loadFailed decides how a load continues after an error of the log. It returns whether the load
// can continue at once.
func (s *Shard) loadFailed(err error) (more bool) {
	run := s.run
	if errors.Is(err, multiraft.ErrNotLeader) || errors.Is(err, multiraft.ErrStopped) {
		s.checkLeadership() // It normally drops the run.
		if s.run == run {
			// Log.Leading does not report the end of the leadership yet.
			s.SetTimer(&s.retryLoad, s.runtime.Now()+loadPause)
		}
		return false
	}

	l := run.load
	var outOfRange *partition.OffsetOutOfRangeError
	if errors.As(err, &outOfRange) && outOfRange.Start > l.next {
		l.next = outOfRange.Start // The beginning of the log was deleted since the load began.
		return true
	}

	s.logger.Error("a coordinator's partition can't be loaded yet; clients are told to try again",
		"offset", l.next, "end", l.end, "error", err)
	s.SetTimer(&s.retryLoad, s.runtime.Now()+loadPause)
	return false
}
