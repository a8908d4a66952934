// Package spool keeps the requests and responses of slow clients in a temporary file while they are on the network, so
// that they hold no memory which other clients need.
//
// All of them share one file, which has no name and exists only while it is in use. It is never synced, and most of its
// bytes never leave the page cache. They are verified against checksums in memory, because the disk may corrupt them.
package spool

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
)

// ErrFull says that the spool has no room, so the caller must use memory.
var ErrFull = errors.New("the spool is full")

// Config configures a Spool. All fields are required.
type Config struct {
	// Dir is where the file is created.
	Dir string
	// MaxBytes bounds the size of the file.
	MaxBytes int64
	// CheckDisk returns an error unless the disk has room for so many more bytes.
	CheckDisk func(bytes int64) error
}

// Spool divides the file into regions. It is safe for concurrent use. A nil Spool is always full.
type Spool struct {
	cfg   Config
	total atomic.Int64

	mu      sync.Mutex
	file    *os.File // nil while there are no regions
	size    int64    // the highest end that a region of this file has had
	regions []place  // in the order of their offsets
}

// place is where a region is in the file. Its end is exclusive.
type place struct{ start, end int64 }

// New returns a Spool. It holds no resources once all its regions are closed.
func New(cfg Config) *Spool { return &Spool{cfg: cfg} }

// Total returns the bytes of all regions so far.
func (s *Spool) Total() int64 {
	if s == nil {
		return 0
	}
	return s.total.Load()
}

// Reserve returns an empty region of size bytes, which the caller must close. It never waits for room.
func (s *Spool) Reserve(size int) (*Region, error) {
	if s == nil {
		return nil, ErrFull
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	index, start := s.firstGapLocked(int64(size))
	end := start + int64(size)
	if err := s.extendLocked(end); err != nil {
		return nil, err
	}

	r := &Region{spool: s, file: s.file, place: place{start, end}, read: start, written: start}
	s.regions = slices.Insert(s.regions, index, r.place)
	s.total.Add(int64(size))
	return r, nil
}

// Store returns a region with a copy of b, which the caller must close.
func (s *Spool) Store(b []byte) (*Region, error) {
	r, err := s.Reserve(len(b))
	if err != nil {
		return nil, err
	}

	if _, err := r.Write(b); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// firstGapLocked returns where a region of size bytes fits first: its index among the regions, and its offset.
func (s *Spool) firstGapLocked(size int64) (index int, start int64) {
	for i, r := range s.regions {
		if r.start-start >= size {
			return i, start
		}
		start = r.end
	}
	return len(s.regions), start
}

// extendLocked makes sure that there is a file which may be written up to end.
func (s *Spool) extendLocked(end int64) error {
	if end > s.cfg.MaxBytes {
		return ErrFull
	}
	if end > s.size {
		// Earlier regions may be unwritten yet, so the whole file counts.
		if err := s.cfg.CheckDisk(end); err != nil {
			return fmt.Errorf("%w: %w", ErrFull, err)
		}
	}

	if s.file == nil {
		file, err := createNameless(s.cfg.Dir)
		if err != nil {
			return err
		}
		s.file = file
	}
	s.size = max(s.size, end)
	return nil
}

func createNameless(dir string) (*os.File, error) {
	file, err := os.CreateTemp(dir, ".spool-*")
	if err != nil {
		return nil, err
	}

	if err := os.Remove(file.Name()); err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
}

// remove frees a region, and reports whether it was the last one of its file.
func (s *Spool) remove(r *Region) (last bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	at := slices.Index(s.regions, r.place)
	s.regions = slices.Delete(s.regions, at, at+1)
	if len(s.regions) > 0 {
		return false
	}
	s.file = nil
	s.size = 0
	return true
}
