package segment

import (
	"errors"
	"io/fs"
	"iter"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/buffer"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// segment is a row of the manifest and its files. The bytes below row.End.Pos never change.
type segment struct {
	log     files.Slot // the .log file
	created time.Time  // when this process made or found it
	checked checked    // has its own lock

	tail       buffer.Tail                 // the last bytes, which are not in the .log file yet
	beforeTail atomic.Pointer[index.State] // the row's state at the start of a tail that is not empty

	resumed bool        // an earlier process has begun its open block; guarded by Log.appendMu
	refuted atomic.Bool // a repair that reused salvaged blocks did not match the stored checksum

	rebuildMu  sync.Mutex // held while the segment index is rebuilt
	rebuildErr error      // why the last rebuild failed; only the scrubber retries

	// Guarded by Log.mu.
	row         manifest.Row       // changed under Log.appendMu too; Flush adds Shared and Damaged
	appended    time.Time          // the last append, or else created; unlike row.Written it has a monotonic reading
	extent      *extent.File       // set while the write-ahead log may use the file; changed like row
	damage      *files.DamageError // the first corruption that was found
	findings    int                // how often corruption was found
	dirty       bool               // the next flush must sync the .log file
	indexFile   *files.Slot        // the index file; a rebuild replaces it, under rebuildMu and Log.flushMu too
	stored      int64              // the number of pages that are durable in that file
	recent      []*index.Page      // the last finished pages; at least those that are not stored
	rebuilding  bool               // the index is being rebuilt, so no page may leave recent
	omittedBy   int64              // the first flush whose manifest lacks the segment; 0 while it is listed
	warned      bool               // a warning about timestamps in the future has been logged
	writtenBack int64              // bytes that need no writeback any more
	trimmedTo   int64              // no batch ends below this offset (trim.go)
}

// newSegment returns the segment that a row describes. It opens no file.
func newSegment(l *Log, row manifest.Row) *segment {
	// In memory, the fields extent and damage stand for these two flags.
	row.Shared = false
	row.Damaged = false

	s := &segment{
		row:         row,
		created:     l.env.Clock.Now(),
		stored:      row.Tail.Number,
		writtenBack: row.End.Pos,
		log:         l.env.Files.Slot(&l.dir, row.Base, row.Ext(manifest.Log)),
		indexFile:   indexSlot(l, &row),
	}
	s.appended = s.created
	return s
}

func indexSlot(l *Log, row *manifest.Row) *files.Slot {
	return new(l.env.Files.Slot(&l.dir, row.Base, row.Ext(manifest.Seal)))
}

// unusedSegment returns an empty segment without files. It chooses a name that no existing file has, because a leftover
// file may be an extent, or the only intact copy of some records. A segment that replaces others always gets a numbered
// name (manifest.Row.Number), because the manifest may list a lost file under the plain name.
func unusedSegment(l *Log, base int64, replacement bool) (*segment, error) {
	row := manifest.Row{State: index.Empty(l.env.NewID(), base), First: record.NoTimestamp}
	for numbered := replacement; ; numbered = true {
		if numbered {
			row.Number = l.nextFileNumber()
		}
		s := newSegment(l, row)
		if l.hasLeftoverName(s) {
			continue
		}

		_, err := s.log.FS().Stat(s.log.Path())
		if errors.Is(err, fs.ErrNotExist) {
			return s, nil
		}
		if err != nil {
			return nil, files.WrapIO("stat", s.log.Path(), err)
		}
	}
}

// nextFileNumber allocates a manifest.Row.Number.
func (l *Log) nextFileNumber() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.head.LastNumber++
	return l.head.LastNumber
}

// hasLeftoverName reports whether a file of s has the name of a leftover file that waits for its deletion.
func (l *Log) hasLeftoverName(s *segment) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return slices.Contains(l.leftovers, s.log.Name()) || slices.Contains(l.leftovers, s.indexFile.Name())
}

// segmentAt returns the index of the first segment that ends above an offset. Log.mu is held.
func segmentAt(segs []*segment, offset int64) int {
	return sort.Search(len(segs), func(i int) bool { return segs[i].row.End.Offset > offset })
}

// active returns the segment that is not closed, or nil. Log.mu is held.
func active(segs []*segment) *segment {
	if n := len(segs); n > 0 && !segs[n-1].row.Closed {
		return segs[n-1]
	}
	return nil
}

// adopt updates the segment's index from b, a builder that was initialized with the segment's state.
func (s *segment) adopt(b *index.Builder) {
	s.row.State = b.State
	s.recent = append(s.recent, b.Finished...)
}

// close ends the segment, which may be nil. It needs no I/O. For a segment of a log, Log.appendMu
// and Log.mu are held.
func (s *segment) close(g index.Geometry) {
	if s == nil {
		return
	}

	b := index.Builder{Geometry: g, State: s.row.State}
	b.Close()
	s.adopt(&b)
	s.row.Closed = true
}

// time returns the timestamp by which the segment ages: the largest of its records or, if they have
// none, the time of its last append.
func (s *segment) time() int64 {
	if s.row.End.Time < 0 {
		return s.row.Written
	}
	return s.row.End.Time
}

// forget closes the files permanently, and gives up the tail. It returns the .log file if nothing uses it.
func (s *segment) forget() []files.OldFile {
	s.tail.Abandon()
	s.indexFile.Forget()
	unused := s.log.Forget()
	if !unused || !s.hasFile() {
		return nil
	}
	return []files.OldFile{s.log.Old()}
}

// remove deletes the files. Readers that have them open can finish.
func (s *segment) remove() error {
	s.forget()
	return errors.Join(removeFile(s.log.FS(), s.log.Path()), removeFile(s.log.FS(), s.indexFile.Path()))
}

// removeFile deletes a file. A missing file is not an error.
func removeFile(fsys vfs.FS, path string) error {
	err := fsys.Remove(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return files.WrapIO("remove", path, err)
}

// batchesOf iterates over whole batches that were checked before.
func batchesOf(b []byte) iter.Seq2[record.Header, []byte] {
	return func(yield func(record.Header, []byte) bool) {
		for rest := b; len(rest) > 0; {
			h, _ := record.ParseHeader(rest)
			if !yield(h, rest[:h.Size()]) {
				return
			}
			rest = rest[h.Size():]
		}
	}
}
