package segment

import (
	"errors"
	"io/fs"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
)

// Appends reach only a tail or the page cache. A sync would hand all of them to the disk at once, and commits would wait
// behind them. So they are written back in pieces first.

// Writeback writes the appended bytes to the disk, so that the next Flush finds little to do. It guarantees nothing: that
// Flush reports any error. If unread is true, it also drops from the page cache the bytes that earlier calls have covered.
func (l *Log) Writeback(class iosched.Class, unread bool) {
	l.mu.RLock()
	s := active(l.segs)
	first := len(l.segs)
	for first > 0 && l.segs[first-1].dirty {
		first--
	}
	dirty := l.segs[first:]
	l.mu.RUnlock()

	for _, d := range dirty {
		if err := d.writeTail(l); !errors.Is(err, fs.ErrNotExist) { // That says that the segment has been deleted.
			_ = l.fail(err)
		}
	}
	if s == nil {
		return
	}

	from, to, shared := s.takeUnwritten(l, files.WriteBytes)
	if from < to && !shared {
		s.writeBack(l, class, from, to)
	}
	if unread {
		s.dropCache(0, from)
	}
}

// flushLog makes the segment's .log file durable.
func (s *segment) flushLog(l *Log) error {
	// A sync may write this many bytes itself.
	const syncBytes = 128 << 10

	from, to, shared := s.takeUnwritten(l, 1)
	dirty := to - from
	if shared {
		dirty = 0
	}

	if dirty > syncBytes {
		s.writeBack(l, iosched.Flush, from, to)
		dirty = 0
	}
	return l.env.IO.Do(iosched.Flush, dirty, s.log.Sync)
}

// takeUnwritten returns the bytes that need writeback, up to a multiple of unit, and leaves them to the caller. shared
// says that they are in an extent, which the write-ahead log writes itself.
func (s *segment) takeUnwritten(l *Log, unit int64) (from, to int64, shared bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	from = s.writtenBack
	inFile := min(s.row.End.Pos, s.tail.Start())
	s.writtenBack = max(from, inFile/unit*unit)
	return from, s.writtenBack, s.extent != nil
}

func (s *segment) writeBack(l *Log, class iosched.Class, from, to int64) {
	if f, err := s.log.Acquire(false); err == nil {
		l.env.IO.Writeback(class, f, from, to)
		s.log.Release()
	}
}

// dropCache drops bytes from the page cache. They must be checked again when they come back.
func (s *segment) dropCache(pos, n int64) {
	s.log.DropCache(pos, n)
	s.checked.forget()
}
