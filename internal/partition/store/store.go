// Package store manages the files of one partition replica: the generations of its segments, and
// which of them is in use.
//
// A generation is a directory with a complete segment log. Usually there is one. While a replica
// fetches a full copy of the partition from the leader, it writes a second one. That replaces the
// first when Raft installs its snapshot, and the first one is then closed and removed.
//
// A generation is staged while it is complete and waits for that installation, and retired while it waits for its
// removal. A manifest lists a generation's files, and is stored in the replica's checkpoint in the write-ahead log. The
// manager's step is the partition's background work, which partition.Manager runs on one goroutine at a time.
package store

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// Config configures a Store.
type Config struct {
	FS  vfs.FS
	Env segment.Env
	Dir string // the partition's directory, which holds the generations
	// Seals has the segment index geometry for new generations; zero is index.Standard.
	Seals index.Geometry
	// Doubtful reports whether entries may still follow from a leader that did not check batch timestamps against the
	// records. Each flush stores the result in the manifest.
	Doubtful func() bool
}

// Store holds a partition's generations. Its methods are safe for concurrent use, except those that
// say that only the manager's step calls them.
type Store struct {
	cfg Config

	// mu guards which generation is in use. It is read-held while the files of that generation are
	// worked on, which may take as long as a disk takes: a raft shard must never wait for it.
	mu      sync.RWMutex
	current *Generation       // nil before Use and after Close; changed under unusedMu too
	free    []segment.OldFile // see Free

	// unusedMu guards the generations that are not in use. No other lock is taken while it is held.
	unusedMu sync.Mutex
	staged   *Generation // complete and durable, waits for Install
	stagedAt time.Time
	retired  []*Generation // replaced or given up, to be closed and removed
}

// New returns a store without an open generation.
func New(cfg Config) *Store {
	// The directories of the partition and of its topic may be new.
	cfg.Env.NewParents = 2
	return &Store{cfg: cfg}
}

// Dir returns the partition's directory.
func (s *Store) Dir() string { return s.cfg.Dir }

// Path returns the directory of a generation.
func (s *Store) Path(number uint64) string {
	return filepath.Join(s.cfg.Dir, fmt.Sprintf("%016x", number))
}

// Use puts the first generation into use.
func (s *Store) Use(g *Generation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unusedMu.Lock()
	defer s.unusedMu.Unlock()
	s.current = g
}

// Acquire returns the generation in use, nil if the store is not open. The generation stays open
// and in use until Release, which must be called in either case. A goroutine that has acquired it
// must not do so again before Release: a second read lock would wait behind a writer that waits for
// the first.
func (s *Store) Acquire() *Generation {
	s.mu.RLock()
	return s.current
}

// lock takes mu for writing. The caller is an applier, for which other partitions' commits wait. So the I/O of the
// readers that hold mu does not queue meanwhile.
func (s *Store) lock() {
	end := s.cfg.Env.IO.Boost()
	defer end()

	s.mu.Lock()
}

// Release ends Acquire.
func (s *Store) Release() { s.mu.RUnlock() }

// With runs f on the log in use, which stays open and in use until f returns. The caller must not
// have acquired the generation, and f must not acquire it. It returns multiraft.ErrStopped if the
// store is closed.
func (s *Store) With(f func(l *segment.Log) error) error {
	g := s.Acquire()
	defer s.Release()
	if g == nil {
		return multiraft.ErrStopped
	}
	return f(g.Log)
}

// ParseName returns the number of the generation whose directory has this name. ok is false for
// any other name.
func ParseName(name string) (number uint64, ok bool) {
	number, err := strconv.ParseUint(name, 16, 64)
	return number, err == nil && name == fmt.Sprintf("%016x", number)
}

// Numbers lists the generations on disk, ascending. It skips foreign names.
func (s *Store) Numbers() ([]uint64, error) {
	if _, err := s.cfg.FS.Stat(s.cfg.Dir); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	names, err := s.cfg.FS.List(s.cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrStorage, err)
	}
	var numbers []uint64
	for _, name := range names {
		if n, ok := ParseName(name); ok {
			numbers = append(numbers, n)
		}
	}
	return numbers, nil
}
