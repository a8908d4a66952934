package store

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"sync"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// Generation is an open segment log and the number of its directory.
type Generation struct {
	*segment.Log
	Number uint64
	// Appending is held from reading the log's end offset until the append at that offset has finished. Both the
	// applier and a catch-up that fetches records ahead of it take this lock, after the store's lock.
	Appending sync.Mutex

	flushed []byte // the manifest of the last flush, or else that of the start; Store.unusedMu guards it
}

// BatchAt returns the header of the batch that holds an offset. ok is false if compaction has
// removed it. Errors are those of segment.Log.Read.
func (g *Generation) BatchAt(offset int64) (h record.Header, ok bool, err error) {
	b, _, err := g.Read(segment.Request{Offset: offset, Limit: math.MaxInt64, Class: iosched.Commit})
	if err != nil || len(b) == 0 {
		return h, false, err
	}
	h, err = record.ParseHeader(b)
	return h, err == nil && h.BaseOffset <= offset, err
}

// Flushed is the result of a flush.
type Flushed struct {
	// Manifest is the local part of the next checkpoint. It fits every state that was applied
	// before the flush.
	Manifest []byte

	removeOld func() error
}

// Durable deletes the files that only older manifests list. The caller knows that a checkpoint
// with f.Manifest is durable. After an error it may call Durable again.
func (f *Flushed) Durable() error {
	if err := f.removeOld(); !errors.Is(err, segment.ErrClosed) {
		return err
	}
	return nil // a full copy has replaced the whole directory
}

// Empty returns the manifest of a generation without records, which begins at the offset start.
func (s *Store) Empty(number uint64, start int64) *manifest.Manifest {
	m := manifest.New(number, start)
	m.Geometry = cmp.Or(s.cfg.Seals, m.Geometry)
	return m
}

// FirstManifest adds the manifest of a new replica to its checkpoint. numbers lists the generations on disk. Opening
// the log with this empty manifest would delete any records in them, so there must be none.
func (s *Store) FirstManifest(cp *wal.Checkpoint, numbers []uint64) (*manifest.Manifest, error) {
	found, err := s.HasRecords(numbers)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrStorage, err)
	}
	if found {
		return nil, &UnusableError{Dir: s.Dir(), Reason: "there are records of a group whose log is gone"}
	}

	m := s.Empty(0, 0)
	m.Doubtful = true // until the first flush, a restart must assume that an older release may have led
	cp.Local = m.Append(nil)
	m.Doubtful = cp.Index == 0 // at index 0 it joins a Raft group whose earlier leaders are unknown
	return m, nil
}

// OpenOnly opens the generation of a manifest, after makeDir if it is missing from numbers, the generations on disk.
// All others are removed, unless the opened one has corrupt or missing files, which may have been moved into another
// generation's directory.
func (s *Store) OpenOnly(
	m *manifest.Manifest, cfg segment.Config, numbers []uint64, makeDir func(string) error,
) (*Generation, error) {
	if !slices.Contains(numbers, m.Generation) {
		if err := makeDir(s.Path(m.Generation)); err != nil {
			return nil, err
		}
	}
	g, err := s.OpenLog(m, cfg)
	if err != nil {
		return nil, err
	}

	for _, n := range numbers {
		if n == g.Number || len(g.Damage()) > 0 {
			continue
		}
		if err := s.cfg.FS.RemoveAll(s.Path(n)); err != nil {
			const message = "failed to remove a replaced segment directory; retrying at the next start"
			s.cfg.Env.Logger.Error(message, "error", err)
		}
	}
	return g, nil
}

// OpenLog opens the generation that a manifest describes: see segment.Open.
func (s *Store) OpenLog(m *manifest.Manifest, cfg segment.Config) (*Generation, error) {
	l, err := segment.Open(s.cfg.Env, s.Path(m.Generation), cfg, m)
	if err != nil {
		return nil, err
	}
	return &Generation{Log: l, Number: m.Generation, flushed: m.Append(nil)}, nil
}

// Flush makes a generation durable, including the entries of its parent directories. The directories are synced only
// once the generation has a segment, so that creating thousands of partitions costs nothing. Only the manager's step
// calls Flush, with the generation in use acquired. Errors are those of segment.Log.Flush.
func (s *Store) Flush(g *Generation) (*Flushed, error) {
	point, err := g.Log.Flush()
	if err != nil {
		return nil, err
	}
	m := point.Manifest
	m.Doubtful = s.cfg.Doubtful()
	f := &Flushed{Manifest: m.Append(nil), removeOld: func() error { return g.Log.Durable(point) }}
	s.unusedMu.Lock()
	defer s.unusedMu.Unlock()
	g.flushed = f.Manifest
	return f, nil
}

// Trim stands in for Flush on a disk that is too full for the buffered records. It returns the last flush without the
// segments below the log start. That fits the states that were applied before that flush.
func (s *Store) Trim(g *Generation, start int64) (*Flushed, error) {
	start = min(start, g.State().Start)

	s.unusedMu.Lock()
	defer s.unusedMu.Unlock()

	m, err := manifest.Decode(g.flushed)
	if err != nil {
		return nil, err
	}
	m.Trim(start)

	g.flushed = m.Append(nil)
	return &Flushed{Manifest: g.flushed, removeOld: func() error { return g.RemoveBelow(start) }}, nil
}

// DirLost returns a *segment.DamageError if a generation's directory is gone, and else nil.
func (s *Store) DirLost(g *Generation) error {
	if _, err := s.cfg.FS.Stat(g.Dir()); errors.Is(err, fs.ErrNotExist) {
		return &segment.DamageError{File: g.Dir(), Reason: "directory is missing"}
	}
	return nil
}

// HasRecords reports whether one of these generations has a segment's file that is not empty.
func (s *Store) HasRecords(numbers []uint64) (bool, error) {
	for _, n := range numbers {
		names, err := s.cfg.FS.List(s.Path(n))
		if err != nil {
			return false, err
		}
		for _, name := range names {
			if !manifest.IsSegmentFile(name) {
				continue
			}
			if info, err := s.cfg.FS.Stat(filepath.Join(s.Path(n), name)); err != nil || info.Size > 0 {
				return err == nil, err
			}
		}
	}
	return false, nil
}
