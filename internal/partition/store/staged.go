package store

import (
	"errors"
	"time"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// Stage keeps a generation that is complete and durable until Install asks for it.
func (s *Store) Stage(g *Generation, now time.Time) {
	s.unusedMu.Lock()
	defer s.unusedMu.Unlock()
	s.staged, s.stagedAt = g, now
}

// Staged returns the number of the generation that waits for Install, and since when it does.
func (s *Store) Staged() (number uint64, since time.Time, ok bool) {
	s.unusedMu.Lock()
	defer s.unusedMu.Unlock()
	if s.staged == nil {
		return 0, time.Time{}, false
	}
	return s.staged.Number, s.stagedAt, true
}

// RaiseStagedHorizon raises the horizon (the offset below which tombstones may be missing) of the generation that waits
// for Install, if there is one. Only the manager's step calls it, with the generation in use acquired.
func (s *Store) RaiseStagedHorizon(horizon int64) {
	s.unusedMu.Lock()
	g := s.staged
	s.unusedMu.Unlock()
	if g != nil {
		g.AllowHoles(0, horizon)
	}
}

// ManifestFor returns the latest manifest of the generation that Install will return for a
// snapshot's index. It waits for no disk.
func (s *Store) ManifestFor(index uint64) []byte {
	s.unusedMu.Lock()
	defer s.unusedMu.Unlock()
	switch {
	case s.staged != nil && s.staged.Number == index:
		return s.staged.flushed
	case s.current != nil:
		return s.current.flushed
	}
	return nil
}

// Install returns the generation to use for an installed snapshot, nil if the store is closed. If a
// generation is staged under the snapshot's index, it replaces the one in use. replaced is called
// then, before any other goroutine can use the new one.
func (s *Store) Install(index uint64, replaced func(g *Generation)) *Generation {
	s.lock()
	defer s.mu.Unlock()
	if s.current == nil {
		return nil
	}
	s.unusedMu.Lock()
	g := s.staged
	if g != nil && g.Number == index {
		s.retired = append(s.retired, s.current)
		s.current, s.staged = g, nil
	}
	s.unusedMu.Unlock()
	if g == s.current {
		replaced(g)
	}
	return s.current
}

// Unstage gives up the staged generation, because raft does not need it or a newer one follows.
// RemoveRetired removes it.
func (s *Store) Unstage() {
	s.unusedMu.Lock()
	defer s.unusedMu.Unlock()
	if s.staged != nil {
		s.retired = append(s.retired, s.staged)
		s.staged = nil
	}
}

// Retire has a generation closed and removed by the next RemoveRetired.
func (s *Store) Retire(g *Generation) {
	s.unusedMu.Lock()
	defer s.unusedMu.Unlock()
	s.retired = append(s.retired, g)
}

// HasUnused reports whether a generation is staged or retired.
func (s *Store) HasUnused() bool {
	s.unusedMu.Lock()
	defer s.unusedMu.Unlock()
	return s.staged != nil || len(s.retired) > 0
}

// RemoveRetired closes and removes the generations that are no longer needed.
func (s *Store) RemoveRetired() error {
	s.unusedMu.Lock()
	old := s.retired
	s.retired = nil
	s.unusedMu.Unlock()
	var errs []error
	for _, g := range old {
		g.Close()
		remove := func() error { return s.cfg.FS.RemoveAll(s.Path(g.Number)) }
		errs = append(errs, s.cfg.Env.IO.Do(iosched.Housekeeping, 0, remove))
	}
	return errors.Join(errs...)
}

// Free returns the files that may be written over if the partition is deleted. It must not be
// called before Close has returned.
func (s *Store) Free() []segment.OldFile { return s.free }

// Close waits until the files are not in use, calls before, and closes all generations. It syncs nothing: the next
// start discards all data that the checkpoint does not list.
func (s *Store) Close(before func()) {
	s.lock()
	defer s.mu.Unlock()
	before()
	s.unusedMu.Lock()
	all := append(s.retired, s.current, s.staged)
	s.retired, s.current, s.staged = nil, nil, nil
	s.unusedMu.Unlock()
	for _, g := range all {
		if g != nil {
			s.free = append(s.free, g.Close()...)
		}
	}
}
