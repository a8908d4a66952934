// Package store keeps the files of one replica of a partition: the generations of its segments, and
// which of them is in use.
//
// A generation is a directory with a complete segment log. Usually there is one. While a replica
// fetches a full copy of the partition from the leader, a second one is filled beside the first. It
// takes the first one's place when raft installs the snapshot that it belongs to, and the first one
// is closed and removed.
package store

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/multiraft"
	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/vfs"
)

// Config configures a Store.
type Config struct {
	FS     vfs.FS
	Files  *segment.Files
	Clock  clock.Clock
	Logger *slog.Logger
	Dir    string // the partition's directory, which holds the generations
}

// Generation is an open segment log and the number of its directory.
type Generation struct {
	*segment.Log
	Number uint64
	// Appending is held by the goroutine that appends to the log or starts a new segment: the
	// applier, a catch-up that fetches records ahead of it, and maintenance. It is taken after the
	// store's lock.
	Appending sync.Mutex
}

// Store holds a partition's generations. Its methods are safe for concurrent use, except those that
// say that only the manager's step calls them.
type Store struct {
	cfg Config

	// mu guards which generation is in use. It is read-held while the files of that generation are
	// worked on, which may take as long as a disk takes: a raft shard must never wait for it.
	mu      sync.RWMutex
	current *Generation       // nil before Open and after Close
	free    []segment.OldFile // see Free

	// unusedMu guards the generations that are not in use. No other lock is taken while it is held,
	// except in Install.
	unusedMu sync.Mutex
	staged   *Generation // complete and durable, waits for Install
	stagedAt time.Time
	retired  []*Generation // replaced or given up, to be closed and removed

	namesDurable bool // the names of the directories above the generations are durable; the manager's step alone uses it
}

// New returns a store without an open generation.
func New(cfg Config) *Store { return &Store{cfg: cfg} }

// Dir returns the partition's directory.
func (s *Store) Dir() string { return s.cfg.Dir }

// Path returns the directory of a generation.
func (s *Store) Path(number uint64) string {
	return filepath.Join(s.cfg.Dir, fmt.Sprintf("%016x", number))
}

// OpenLog opens the segments of a generation, whose directory must exist. start is the log start;
// the records below durable had been flushed, and missing ones count as damage.
func (s *Store) OpenLog(number uint64, cfg segment.Config, start, durable int64) (*Generation, error) {
	l, err := segment.Open(s.cfg.Files, s.cfg.Clock, s.Path(number), cfg, start, durable, s.cfg.Logger)
	if err != nil {
		return nil, err
	}
	return &Generation{Log: l, Number: number}, nil
}

// Use puts the first generation into use.
func (s *Store) Use(g *Generation) {
	s.mu.Lock()
	defer s.mu.Unlock()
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

// Flush makes the log durable, and then the names of the directories that hold it. It fails if the
// log does not reach end. Only the manager's step calls it, with the generation acquired.
func (s *Store) Flush(g *Generation, end int64) error {
	flushed, err := g.Flush()
	if err != nil {
		return err
	}
	if flushed < end {
		return fmt.Errorf("flushed up to offset %d, %d is applied", flushed, end)
	}
	if !s.namesDurable {
		return s.syncTopic() // flushing has synced the partition's own directory
	}
	return nil
}

// SyncNames makes the names of the partition's directories durable. This is put off until there is
// something in them, so that creating thousands of partitions costs nothing. Only the manager's
// step calls it.
func (s *Store) SyncNames() error {
	if err := s.cfg.FS.SyncDir(s.cfg.Dir); err != nil {
		return err
	}
	if s.namesDurable {
		return nil
	}
	return s.syncTopic()
}

// syncTopic makes the name of the partition's directory durable, and that of its topic's.
func (s *Store) syncTopic() error {
	topicDir := filepath.Dir(s.cfg.Dir)
	if err := s.cfg.FS.SyncDir(topicDir); err != nil {
		return err
	}
	if err := s.cfg.FS.SyncDir(filepath.Dir(topicDir)); err != nil {
		return err
	}
	s.namesDurable = true
	return nil
}

// ParseName returns the number of the generation whose directory has this name. ok is false for
// any other name.
func ParseName(name string) (number uint64, ok bool) {
	number, err := strconv.ParseUint(name, 16, 64)
	return number, err == nil && name == fmt.Sprintf("%016x", number)
}

// Numbers lists the generations on disk, ascending. It passes over foreign names.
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

// RemoveExcept removes every generation from the disk but those to keep, durably.
func (s *Store) RemoveExcept(keep ...uint64) error {
	numbers, err := s.Numbers()
	if err != nil {
		return err
	}
	removed := false
	for _, n := range numbers {
		if !slices.Contains(keep, n) {
			if err := s.cfg.FS.RemoveAll(s.Path(n)); err != nil {
				return err
			}
			removed = true
		}
	}
	if !removed {
		return nil
	}
	return s.cfg.FS.SyncDir(s.cfg.Dir)
}
