package files

import (
	"errors"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// ErrPins says that half of the files that may be open are pinned already.
var ErrPins = errors.New("files: too many files are being sent to clients")

// Pin is like Acquire for a file of which a part will be sent to a client, which may be slow. The file stays open until
// Unpin, also if its segment is deleted meanwhile. Any number of pins of one file count as one. Errors are ErrPins and
// those of Acquire.
func (s *Slot) Pin(now time.Time) (vfs.File, error) {
	file, err := s.Acquire(false)
	if err != nil {
		return nil, err
	}

	admitted := s.addPin()
	if !admitted {
		s.Release()
		return nil, ErrPins
	}
	s.NoteSent(now)
	return file, nil
}

func (s *Slot) addPin() bool {
	f := s.files
	f.mu.Lock()
	defer f.mu.Unlock()

	if s.pins == 0 {
		if f.pinned >= f.maxOpen/2 {
			return false
		}
		f.pinned++
	}
	s.pins++
	return true
}

// Unpin ends the use that Pin began.
func (s *Slot) Unpin(now time.Time) {
	s.NoteSent(now) // Only now has the kernel taken the last part.

	f := s.files
	f.mu.Lock()
	s.pins--
	if s.pins == 0 {
		f.pinned--
	}
	f.mu.Unlock()

	s.Release()
}
